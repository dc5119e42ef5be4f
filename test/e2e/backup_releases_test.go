package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/meta"
)

// lossyTopics are the topics of damageLossyTopics. Each has the records 0 to 3.
var lossyTopics = []string{"first", "removed", "compacted"}

func createLossyTopics(t *testing.T, cluster *brokertest.Cluster) {
	t.Helper()
	client := cluster.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for _, topic := range lossyTopics {
		createCompactedSegments(t, client, 1, topic)
	}
	for _, topic := range lossyTopics[:2] {
		commands(t, "-b", cluster.At.Clients[0]).Must(0, "config set topic/"+topic+" cleanup.policy=delete")
	}
}

// damageLossyTopics removes a first segment, a directory and a segment in the middle, wherever they are.
func damageLossyTopics(t *testing.T, cluster *brokertest.Cluster) {
	t.Helper()
	brokertest.StopAll(cluster.Nodes...)
	for _, node := range cluster.Nodes {
		for _, name := range []string{"first-0/00000000000000000000.log", "removed-0", "compacted-0/00000000000000000001.log"} {
			noError(t, os.RemoveAll(filepath.Join(node.Dir, name)))
		}
	}
	brokertest.StartAll(cluster.Nodes...)
	tool := commands(t, "-b", cluster.At.Clients[0])
	tool.Until(0, "cluster accept-loss compacted --yes", "accepted the loss")
	for _, node := range cluster.Nodes {
		if _, err := os.Stat(filepath.Join(node.Dir, "compacted-0", "millrace-given-up")); err == nil && len(cluster.Nodes) > 1 {
			t.Error("the cluster records the loss as below level 9")
		}
	}
}

// wantLostRecords restores a backup with a program, which must serve the lost records of each topic.
func wantLostRecords(t *testing.T, program, backup string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	brokertest.Tool{T: t, Program: program}.Must(0, "restore "+backup+" --data-dir "+dir)
	node := brokertest.NewNode(t, program, "--port", "0", "--data-dir", dir).StartAndAwait()
	for _, topic := range lossyTopics {
		if got := commands(t, "-b", node.Kafka).Must(0, "consume "+topic+" -e -f %k,"); !strings.HasPrefix(got, "a,b,c,d,") {
			t.Errorf("the backup of %s has the keys %s", topic, got)
		}
	}
	node.Stop()
}

// A cluster of three is at the newest level, where only fillers record a loss. Release 0.6.0 refuses it.
func TestBackupsOfBothReleasesKeepWhatEitherReleaseHasLost(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		nodes     int
		isOldNode bool
	}{"single node": {1, false}, "three nodes": {3, false}, "node of 0.6.0": {1, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			oldProgram, cluster := releaseBinary(t, "0.6.0"), newLinkCluster(t, test.nodes)
			if test.isOldNode {
				cluster.Nodes[0].Command[0] = oldProgram
			}
			brokertest.StartAll(cluster.Nodes...)
			createLossyTopics(t, cluster)
			now, brokers := commands(t, "-b", cluster.At.Clients[0]), " -b "+cluster.At.Clients[0]
			old, byOld := brokertest.Tool{T: t, Program: oldProgram}, t.TempDir()
			byNew, oldRuns := t.TempDir(), test.nodes == 1
			now.Must(0, "backup "+byNew)
			if oldRuns {
				old.Must(0, "backup "+byOld+brokers)
				byNew = copyOfDir(t, byOld)
			} else {
				old.Expect(1, "backup "+byOld+brokers, fmt.Sprint("the cluster has level ", meta.NewestLevel))
			}

			// The client id of a file must not hide the fillers from the command.
			properties := filepath.Join(t.TempDir(), "client.properties")
			noError(t, os.WriteFile(properties, []byte("client.id=other\n"), 0o600))
			damageLossyTopics(t, cluster)
			for round := range 2 {
				for _, topic := range lossyTopics {
					produceValues(t, cluster.Client(), topic, "new")
				}
				now.Expect(3, "backup "+byNew+" --command-config "+properties, "first-0: the cluster has lost", "removed-0", "compacted-0")
				if oldRuns {
					old.Expect(3, "backup "+byOld+brokers, "first-0: the cluster has lost the records below", "removed-0", "compacted-0")
				}
				if round == 0 {
					now.Must(0, "cluster accept-loss --yes first removed")
				}
			}
			wantLostRecords(t, binary.Path(t), byNew)
			if oldRuns {
				wantLostRecords(t, binary.Path(t), byOld)
				// Release 0.6.0 stops the copies that this build has continued.
				old.Expect(3, "backup "+byNew+brokers, "first-0", "removed-0", "compacted-0")
				wantLostRecords(t, oldProgram, byNew)
			}
		})
	}
}

// The node recognises the command by its client id, and sends it fillers and reports of losses.
func TestTheBackupOfRelease0_7_0LearnsOfLosses(t *testing.T) {
	t.Parallel()
	old, cluster := brokertest.Tool{T: t, Program: releaseBinary(t, "0.7.0")}, newLinkCluster(t, 1)
	brokertest.StartAll(cluster.Nodes...)
	createLossyTopics(t, cluster)
	dir := t.TempDir()
	backup := "backup " + dir + " -b " + cluster.At.Clients[0]
	old.Must(0, backup)
	damageLossyTopics(t, cluster)
	old.Expect(3, backup, "first-0: the cluster has lost", "removed-0", "compacted-0")
	wantLostRecords(t, binary.Path(t), dir)
}

// The last records were only in the journal, so the node reuses their offsets.
func TestCopiesThatAreAheadOfADamagedJournalStop(t *testing.T) {
	t.Parallel()
	node := newLinkCluster(t, 1).Nodes[0].StartAndAwait()
	createTopic(t, kadm.NewClient(node.Client()), 1, 1, nil, "t")
	produceValues(t, node.Client(), "t", "a")
	node.Stop()
	synced := copyOfDir(t, node.Dir)
	node.StartAndAwait()
	produceValues(t, node.Client(), "t", "b")
	tool := commands(t, "-b", node.Kafka)
	backup, mirror := "backup "+t.TempDir(), "log mirror --exit --topic t --data-dir "+t.TempDir()
	tool.Must(0, backup)
	tool.Must(0, mirror)

	node.Kill()
	for _, name := range []string{"t-0", "millrace-logs", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		noError(t, os.RemoveAll(filepath.Join(node.Dir, name)))
		noError(t, os.Rename(filepath.Join(synced, name), filepath.Join(node.Dir, name)))
	}
	journals, _ := filepath.Glob(filepath.Join(node.Dir, journalFiles))
	for _, path := range journals {
		noError(t, os.RemoveAll(path))
	}
	// A node with little load may not use its journal, so this stands for a start that has found the damage.
	noError(t, os.WriteFile(filepath.Join(node.Dir, "millrace-lost-journal"), nil, 0o600))
	node.StartAndAwait()
	for range 2 {
		tool.Expect(3, backup, "t-0: the cluster has lost")
		tool.Expect(1, mirror, "the source has lost the records of t-0 from offset 1 on")
		produceValues(t, node.Client(), "t", "c")
	}
	tool.Must(0, "cluster accept-loss --yes")
	tool.Expect(3, backup, "t-0: the cluster has lost")
	tool.Must(0, mirror, "removed from the copy")
}

// Each release has made a backup of its own broker. The way back stays open, also from a history
// with a pinned state.
func TestBackupsOfAllReleasesAreRestoredAndContinued(t *testing.T) {
	t.Parallel()
	for release, flags := range map[string]string{"0.3.0": "", "0.4.0": "", "0.5.0": "", "0.6.0": "", "0.7.0": " --keep 7d", "0.8.0": " --keep 7d", "0.9.0": " --keep 7d", "0.10.0": " --keep 7d"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			program, dir := releaseBinary(t, release), t.TempDir()
			node := brokertest.NewNode(t, program, "--port", "0", "--data-dir", t.TempDir()).Set("millrace.admin.listener=off").StartAndAwait()
			old, now := brokertest.Tool{T: t, Program: program}, commands(t)
			backup := "backup " + dir + flags + " -b " + node.Kafka
			restores := func(flags, want string) {
				t.Helper()
				data := t.TempDir()
				now.Must(0, "restore "+dir+" --data-dir "+data+flags)
				wantValues(t, start(t, data, 0, "millrace.admin.listener=off").Kafka, "t", want)
			}
			now.Must(0, "topic create t deleted -b "+node.Kafka)
			produceValues(t, node.Client(), "t", "a")
			old.Must(0, backup)
			old.Must(0, backup)
			restores(" --at @"+momentsOf(t, dir)[0], "a")

			produceValues(t, node.Client(), "t", "b")
			now.Must(0, "topic delete deleted --yes -b "+node.Kafka)
			now.Must(0, backup)
			restores("", "a b")
			old.Must(0, "backup verify "+dir)
			old.Must(0, backup)
			now.Must(0, "backup verify "+dir)
		})
	}
}
