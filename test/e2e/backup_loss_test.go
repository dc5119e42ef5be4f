package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The gaps look like those of compaction, after which a backup copies a partition again.
func TestBackupKeepsCompactedRecordsThatWereGivenUp(t *testing.T) {
	t.Parallel()
	cluster := newLinkCluster(t, 1)
	node := cluster.Nodes[0].StartAndAwait()
	client := cluster.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	topics := []string{"accepted", "repaired"}
	for _, topic := range topics {
		createCompactedSegments(t, client, 1, topic)
	}
	tool, backup := commands(t, "-b", node.Kafka), "backup "+t.TempDir()
	tool.Must(0, backup)

	node.Stop()
	for _, topic := range topics {
		removeSecondSegment(t, node, topic)
	}
	commands(t).Succeed("", "log", "repair", "--yes", filepath.Join(node.Dir, "repaired-0"))
	node.StartAndAwait()
	tool.Must(0, "cluster accept-loss accepted --yes")
	tool.Must(0, "config set topic/accepted cleanup.policy=delete")
	for range 2 {
		tool.Expect(3, backup, "accepted-0", "repaired-0", "has given up records")
		restartWithout(t, node, "accepted-0/millrace-given-up")
	}
	tool.Must(0, backup+" --accept-loss")
	tool.Must(0, backup)

	// Two repaired replicas lead in turns. Each one raises the alarm once.
	for i, status := range []int{3, 3, 0, 0} {
		testfile.Write(t, filepath.Join(node.Dir, "repaired-0", "millrace-given-up"), fmt.Sprintln(100+i%2))
		restartWithout(t, node)
		tool.Must(status, backup)
		tool.Must(0, backup+" --accept-loss")
	}
}

// The second replica gets the gap by a repair, and the third one by a whole copy.
func TestEachLeaderTellsABackupOfAnAcceptedLoss(t *testing.T) {
	t.Parallel()
	cluster := newLinkCluster(t, 3)
	brokertest.StartAll(cluster.Nodes...)
	client := cluster.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	admin := kadm.NewClient(client)
	createCompactedSegments(t, client, 2, "t")
	tool, backup := commands(t, "-b", strings.Join(cluster.At.Clients, ",")), t.TempDir()
	tool.Must(0, "backup "+backup)

	inSync := func(p kadm.PartitionDetail) bool { return p.Leader >= 0 && len(p.ISR) == 2 }
	replicas := cluster.AwaitPartitions(admin, "t", "two replicas in sync", inSync)[0].Replicas
	brokertest.StopAll(cluster.Nodes...)
	for _, id := range replicas {
		removeSecondSegment(t, cluster.Nodes[id-1], "t")
	}
	brokertest.StartAll(cluster.Nodes...)
	tool.Until(0, "cluster accept-loss t --yes", "accepted the loss")
	tool.Until(0, "cluster health")

	first := cluster.AwaitPartitions(admin, "t", "two replicas in sync", inSync)[0].Leader
	second := replicas[0] + replicas[1] - first
	for _, id := range []int32{second, 6 - first - second} {
		if _, err := admin.AlterPartitionAssignments(bounded(t), kadm.AlterPartitionAssignmentsReq{"t": {0: {id}}}); err != nil {
			t.Fatal(err)
		}
		cluster.AwaitPartitions(admin, "t", "another leader", func(p kadm.PartitionDetail) bool { return p.Leader == id })
		tool.Expect(3, "backup "+copyOfDir(t, backup), "t-0", "has given up records")
	}
}

// createCompactedSegments creates a compacted topic with four segments of one record each.
func createCompactedSegments(t *testing.T, client *kgo.Client, replicas int16, topic string) {
	t.Helper()
	settings := map[string]*string{"cleanup.policy": new("compact"), "segment.bytes": new("1048576"), "min.compaction.lag.ms": new("3600000")}
	createTopic(t, kadm.NewClient(client), 1, replicas, settings, topic)
	for _, key := range []string{"a", "b", "c", "d"} {
		brokertest.Produce(t, client, &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(strings.Repeat("x", 600_000))})
	}
}

func removeSecondSegment(t *testing.T, node *brokertest.Node, topic string) {
	t.Helper()
	if err := os.Remove(filepath.Join(node.Dir, topic+"-0", "00000000000000000001.log")); err != nil {
		t.Fatal(err)
	}
}
