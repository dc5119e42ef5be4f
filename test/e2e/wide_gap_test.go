package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// wideGaps has the offset of the one record in each segment, by base offset, as Kafka's cleaner leaves
// them. The second segment is empty.
var wideGaps = [][2]int64{{0, 0}, {1000, -1}, {2_000_000_000, 2_999_999_999}, {3_000_000_000, 3_000_000_000}, {1 << 60, 1 << 60}}

// plantWideGaps creates the compacted topic "gaps" on a node, and puts the segments into its directory.
func plantWideGaps(t *testing.T, n *brokertest.Node) {
	tool := commands(t, "-b", n.Kafka)
	tool.Until(0, "topic create gaps -p 1 -r 1 -c cleanup.policy=compact -c retention.ms=-1")
	tool.Until(0, "cluster move gaps --to 1")
	n.Stop()
	dir := filepath.Join(n.Dir, "gaps-0")
	noError(t, os.MkdirAll(dir, 0o755))
	for _, s := range wideGaps {
		var content record.Batch
		if s[1] >= 0 {
			var b record.Builder
			b.Reset(record.BuildOptions{})
			b.Add(1_700_000_000_000, fmt.Append(nil, s[1]), []byte("v"))
			_, content, _ = b.Build(nil)
			content.Stamp(s[1], 0)
		}
		noError(t, os.WriteFile(segment.Path(dir, s[0], ".log"), content, 0o644))
	}
	n.StartAndAwait()
}

func expectWideGaps(t *testing.T, n *brokertest.Node) {
	t.Helper()
	want := fmt.Sprint("0,2999999999,3000000000,", int64(1<<60), ",")
	wait.ForNoError(t, "the records", func() error {
		got, said, _ := commands(t, "-b", n.Kafka).Run("", "consume", "gaps", "-e", "-f", "%o,")
		return errorUnless(got == want, "the offsets are %s; %s", got, said)
	})
}

func TestToolsCopyWideGaps(t *testing.T) {
	t.Parallel()
	bucket := "millrace.bucket=file://" + t.TempDir()
	source := startAtFixedAddress(t, bucket, "log.retention.check.interval.ms=1000")
	plantWideGaps(t, source)
	expectWideGaps(t, source)
	tool, work := commands(t, "-b", source.Kafka), t.TempDir()
	tool.Must(0, "log mirror --exit --data-dir "+work+"/mirrored")
	tool.Must(0, "backup "+work+"/backup")
	commands(t).Must(0, "restore "+work+"/backup --data-dir "+work+"/restored")
	commands(t).Must(0, "log export "+work+"/kafka --data-dir "+work+"/mirrored")
	commands(t).Must(0, "log import "+work+"/kafka --data-dir "+work+"/imported")
	for _, name := range []string{"mirrored", "restored", "imported"} {
		dir, other := filepath.Join(work, name), t.TempDir()
		commands(t).Must(0, "log verify "+dir)
		n := newBroker(t, "--port", "0").Set("log.dirs=" + dir + "," + other).StartAndAwait()
		expectWideGaps(t, n)
		_, err := kadm.NewClient(n.Client()).AlterAllReplicaLogDirs(t.Context(), kadm.AlterReplicaLogDirsReq{other: {"gaps": {0: {}}}})
		noError(t, err)
		wait.ForNoError(t, "the move to another disk", func() error {
			_, err := os.Stat(filepath.Join(other, "gaps-0"))
			return err
		})
		expectWideGaps(t, n)
		n.Stop()
	}

	tool.Must(0, "config set topic/gaps cleanup.policy=delete remote.storage.enable=true local.retention.bytes=1")
	wait.For(t, "the first records to be only in the bucket", func() bool {
		_, err := os.Stat(segment.Path(filepath.Join(source.Dir, "gaps-0"), 2_000_000_000, ".log"))
		return err != nil
	})
	expectWideGaps(t, source)
	tool.Must(0, "backup "+work+"/tiered")
	commands(t).Must(0, "restore "+work+"/tiered --data-dir "+work+"/untiered")
	expectWideGaps(t, start(t, work+"/untiered", 0, bucket))
}

func TestALinkAndItsFollowersCopyWideGaps(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 3, "default.replication.factor=3")
	plantWideGaps(t, p.Source.Nodes[0])
	p.Create()
	expectWideGaps(t, p.Target.Nodes[0])
	leader := p.Target.AwaitInSync(p.TargetAdmin, "gaps")[0].Leader
	p.Target.Nodes[leader-1].Stop()
	expectWideGaps(t, p.Target.Nodes[leader%3])
}

func TestAWideGapWaitsForTheUpgradeAndStallsNoOtherPartition(t *testing.T) {
	t.Parallel()
	c := newLinkCluster(t, 3)
	for _, n := range c.Nodes { // a cluster that a new node founds would refuse the old one
		n.Command[0] = binary.Release(t, "0.10.0")
	}
	brokertest.StartAll(c.Nodes...)
	upgrade := func(i int) {
		c.Nodes[i].Stop()
		c.Nodes[i].Command[0] = binary.Path(t)
		c.Start(i)
	}
	upgrade(0)
	upgrade(1)
	plantWideGaps(t, c.Nodes[0])
	tool := commands(t, "-b", c.At.Clients[0])
	tool.Until(0, "topic create other -p 1 -r 3 -c min.insync.replicas=3")
	tool.Until(0, "cluster move other --to 1,2,3")
	admin := kadm.NewClient(c.Client())
	_, err := admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"gaps": {0: {1, 2, 3}}})
	noError(t, err)
	tool.Until(3, "cluster health", "broker 1 cannot send a log to a follower (gaps-0 from offset 1: ", "finish the upgrade")
	tool.Succeed("record", "produce", "other")
	if log := c.Nodes[2].Log(); strings.Contains(log, "bad frame") {
		t.Errorf("the stream has ended:\n%s", log)
	}

	upgrade(2)
	c.AwaitPartitions(admin, "gaps", "three replicas in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 3 })

	// A repair brings back the segment between two gaps.
	c.Nodes[2].Stop()
	noError(t, os.Remove(segment.Path(filepath.Join(c.Nodes[2].Dir, "gaps-0"), 2_999_999_999, ".log")))
	c.Start(2)
	tool.Until(0, "cluster verify --throttle off")
	tool.Until(0, "cluster move gaps --to 3")
	expectWideGaps(t, c.Nodes[2])
}
