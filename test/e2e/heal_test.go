package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// healing is a cluster whose topic t has the records of fillSegments.
type healing struct {
	*three
	tool brokertest.Tool
}

func newHealing(t *testing.T, c *three, replicas ...int32) healing {
	c.withoutDemotion().Set("log.segment.bytes=1048576")
	c.Start(0, 1, 2)
	client := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	c.topic(client, "t", replicas...)
	c.AwaitPartitions(kadm.NewClient(client), "t", "all replicas in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == len(replicas) })
	fillSegments(t, client)
	return healing{c, commands(t, "-b", strings.Join(c.At.Clients, ","))}
}

func (c healing) segment(node int, base int64) string {
	return segment.Path(filepath.Join(c.dirs[node], "t-0"), base, ".log")
}

// spoil changes a byte in the first record of a segment.
func (c healing) spoil(node int, base int64) {
	f, err := os.OpenFile(c.segment(node, base), os.O_WRONLY, 0)
	noError(c.T, err)
	defer f.Close()
	_, err = f.WriteAt([]byte{0xff}, 1000)
	noError(c.T, err)
}

// awaitRecords waits until the files of some nodes have the given offsets, in which - is a lost one.
func (c healing) awaitRecords(want string, nodes ...int) {
	c.T.Helper()
	wait.ForNoError(c.T, "the records", func() error {
		for _, node := range nodes {
			got := ""
			names, _ := filepath.Glob(filepath.Join(c.dirs[node], "t-0", "*.log"))
			for _, name := range names {
				rest, _ := os.ReadFile(name)
				for b, rest, err := record.Next(rest); err == nil && b.CheckSum() == nil; b, rest, err = record.Next(rest) {
					if b.Count() == 0 || b.MarksLoss() {
						got += strings.Repeat("-", int(b.LastOffsetDelta())+1)
					} else {
						got += fmt.Sprint(b.BaseOffset())
					}
				}
			}
			if got != want {
				return fmt.Errorf("node %d has %s, want %s", node+1, got, want)
			}
		}
		return nil
	})
}

// loseEverywhere removes a segment from the first two nodes, and accepts the loss. It returns a copy
// of the log directory of the second node from before that.
func (c healing) loseEverywhere(base int64) (older string) {
	older = filepath.Join(c.T.TempDir(), "older")
	brokertest.StopAll(c.Nodes...)
	noError(c.T, os.CopyFS(older, os.DirFS(c.dirs[1])))
	for node := range 2 {
		noError(c.T, os.Remove(c.segment(node, base)))
	}
	c.Start(0, 1, 2)
	c.tool.Until(0, "cluster accept-loss --yes", "accepted the loss of 1 partition")
	c.tool.Until(0, "cluster health")
	return older
}

func (c healing) restore(node int, older string) {
	c.Nodes[node].Stop()
	noError(c.T, os.RemoveAll(c.dirs[node]))
	noError(c.T, os.CopyFS(c.dirs[node], os.DirFS(older)))
	c.Start(node)
}

// Each replica in turn gives up a record offline. In the end only one replica has it, and it is no leader.
func TestReplicasGetBackWhatAnOfflineRepairGaveUp(t *testing.T) {
	t.Parallel()
	c := newHealing(t, prepareThree(t), 1, 2, 3)
	repair := func(node int, base int64) {
		c.spoil(node, base)
		commands(t).Must(0, "log repair --yes "+filepath.Join(c.dirs[node], "t-0"))
	}
	c.Nodes[1].Stop()
	repair(1, 2)
	c.awaitRecords("01-34567", 1)
	c.Start(1)
	c.awaitRecords("01234567", 1)
	c.tool.Until(0, "cluster health")

	brokertest.StopAll(c.Nodes...)
	for node := range 3 { // whichever node leads, a record has to pass through it
		repair((node+1)%3, int64(2*node))
		repair((node+2)%3, int64(2*node))
	}
	c.Start(0, 1, 2)
	c.awaitRecords("01234567", 0, 1, 2)
	c.tool.Until(0, "cluster verify")
	c.tool.Must(0, "cluster losses", "no loss is recorded")
}

func TestANodeFromBeforeTheLossHealsTheOthers(t *testing.T) {
	t.Parallel()
	c := newHealing(t, prepareThree(t), 1, 2)
	older := c.loseEverywhere(2)
	c.awaitRecords("01--4567", 0, 1)
	c.tool.Must(0, "cluster move t --to 1,2,3")
	c.Nodes[0].Restart()
	c.tool.Until(0, "cluster losses", "t-0 on broker 1 has lost offsets 2 to 3 (accepted)", "t-0 on broker 3 has lost offsets 2 to 3 (accepted)")
	var listed bytes.Buffer
	for _, field := range strings.Fields(c.tool.Must(0, "cluster losses t:0 -o json")) {
		listed.WriteString(field)
	}
	if n := strings.Count(listed.String(), `"accepted":[{"from":2,"to":4}]`); n != 3 {
		t.Errorf("%d replicas list the loss: %s", n, &listed)
	}
	c.restore(1, older)
	c.awaitRecords("01234567", 0, 1, 2)
	c.tool.Until(0, "cluster verify")
	c.tool.Must(0, "cluster losses", "no loss is recorded")
}

func TestHealthReportsRecordsThatCannotReturn(t *testing.T) {
	t.Parallel()
	c := newHealing(t, prepareThree(t), 1, 2)
	producer := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.TransactionalID("x"))
	for _, count := range []int{2, 1} { // the records have the offsets 8, 9 and 11, and each begins a segment
		noError(t, producer.BeginTransaction())
		for range count {
			brokertest.Produce(t, producer, &kgo.Record{Topic: "t", Value: make([]byte, 600_000)})
		}
		noError(t, producer.EndTransaction(bounded(t), true))
	}
	producer.Close()
	c.awaitRecords("0123456789101112", 0, 1)
	c.restore(1, c.loseEverywhere(9))
	c.tool.Until(3, "cluster health", "broker 1 has given up records", "broker 2 has the records", "transactions were aborted")
	c.tool.Until(3, "cluster verify", "t-0 at offset", "given up, but broker 2 has the records")
	c.tool.Must(0, "cluster losses", "offsets 9 to 10 (accepted, with markers for lost transactions)")
	c.tool.Must(0, "cluster move t --to 2")
	c.tool.Must(0, "cluster move t --to 1,2")
	c.tool.Until(0, "cluster health")
	c.awaitRecords("0123456789101112", 0, 1)
}

// The transaction has the offsets 8 and 9, and its marker ends the segment that begins at 9.
func TestATransactionStaysCommittedAfterOfflineRepairs(t *testing.T) {
	t.Parallel()
	c := newHealing(t, prepareThree(t), 1, 2)
	producer := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.TransactionalID("x"))
	noError(t, producer.BeginTransaction())
	for range 2 {
		brokertest.Produce(t, producer, &kgo.Record{Topic: "t", Value: make([]byte, 600_000)})
	}
	noError(t, producer.EndTransaction(bounded(t), true))
	producer.Close()
	c.awaitRecords("012345678910", 0, 1)
	producer = c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	brokertest.Produce(t, producer, &kgo.Record{Topic: "t", Value: make([]byte, 600_000)})
	producer.Close()
	repair := func(nodes ...int) {
		brokertest.StopAll(c.Nodes...)
		for _, node := range nodes {
			noError(t, os.Truncate(c.segment(node, 9), 0))
			commands(t).Must(0, "log repair --yes "+filepath.Join(c.dirs[node], "t-0"))
		}
		c.awaitRecords("012345678--11", nodes...)
		c.Start(0, 1, 2)
	}
	repair(0)
	c.awaitRecords("01234567891011", 0, 1)

	repair(0, 1)
	c.tool.Until(0, "cluster health")
	c.tool.Must(0, "cluster move t --to 3") // the new replica gets only batches
	c.tool.Until(0, "cluster losses", "on broker 3 has lost offsets 9 to 10 (accepted, with markers for lost transactions)")
	client := c.Client()
	defer client.Close()
	wait.ForNoError(t, "the end of the transaction", func() error {
		stable, err := kadm.NewClient(client).ListCommittedOffsets(bounded(t), "t")
		if end, _ := stable.Lookup("t", 0); err == nil && end.Offset != 12 {
			return fmt.Errorf("the last stable offset is %d", end.Offset)
		}
		return err
	})
	if n := committed(t, kgo.SeedBrokers(c.At.Clients...), kadm.NewClient(client), "t"); n != 10 {
		t.Errorf("a consumer gets %d committed records, want 10", n)
	}
}

// Node 2 has one of the records that node 1 has given up, and damage in place of the other one. With a
// wrong leader epoch in its last batch, it also needs a whole copy.
func TestADamagedFollowerKeepsItsRecordsBehindALeaderWithAFiller(t *testing.T) {
	t.Parallel()
	for _, needsCopy := range []bool{false, true} {
		t.Run(fmt.Sprint("whole copy ", needsCopy), func(t *testing.T) {
			t.Parallel()
			c := newHealing(t, prepareThree(t), 1, 2)
			c.Nodes[1].Stop()
			c.spoil(1, 2)
			if needsCopy {
				b, err := os.ReadFile(c.segment(1, 6))
				noError(t, err)
				record.Batch(b[len(b)/2:]).Stamp(7, 9)
				noError(t, os.WriteFile(c.segment(1, 6), b, 0o644))
			}
			c.Nodes[0].Stop()
			noError(t, os.Remove(c.segment(0, 2)))
			c.Start(0)
			c.tool.Until(1, "cluster losses", "offsets 2 to 3", "(not accepted)", "broker 2 does not respond")
			c.tool.Until(0, "cluster accept-loss --yes --force", "accepted the loss of 1 partition")
			c.Start(1)
			c.awaitRecords("01-34567", 0, 1)
			c.tool.Until(0, "cluster verify")
			if kept, _ := filepath.Glob(filepath.Join(c.dirs[1], "t-0.*-stray")); (len(kept) > 0) != needsCopy {
				t.Errorf("the kept directories are %v", kept)
			}
		})
	}
}

// The follower cannot join the ISR behind the damage. It leads instead, because it has all committed records.
func TestALeaderGivesWayWhenOnlyItHadTheDamagedRecord(t *testing.T) {
	t.Parallel()
	c := newHealing(t, prepareThree(t), 1, 2)
	follower := c.Nodes[1].Cmd.Process // a restart would put its log in doubt
	noError(t, follower.Signal(syscall.SIGSTOP))
	t.Cleanup(func() { _ = follower.Signal(syscall.SIGCONT) })
	producer := c.Nodes[0].Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
		kgo.RequestTimeoutOverhead(time.Second)) // it may ask the suspended broker
	c.AwaitPartitions(kadm.NewClient(producer), "t", "an ISR of one", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 1 })
	for range 3 {
		brokertest.Produce(t, producer, &kgo.Record{Topic: "t", Value: make([]byte, 400_000)})
	}
	c.Nodes[0].Stop() // followers join the ISR only at the start of the new leader epoch
	c.spoil(0, segmentsOfRecords)
	c.Start(0)
	c.AwaitPartitions(kadm.NewClient(producer), "t", "a new leader epoch", func(p kadm.PartitionDetail) bool { return p.Leader == 1 && p.LeaderEpoch > 0 })
	noError(t, follower.Signal(syscall.SIGCONT))
	c.tool.Until(0, "cluster verify")
	c.awaitRecords("01234567", 0, 1)
	c.tool.Until(0, "cluster health")
}

func TestTwoFullFillersSurviveRestartsAndReplication(t *testing.T) {
	t.Parallel()
	c := newHealing(t, prepareThree(t), 1)
	c.Nodes[0].Stop()
	const end = segmentsOfRecords + 2*record.MaxFillerOffsets
	for from := int64(segmentsOfRecords); from < end; from += record.MaxFillerOffsets {
		noError(t, filler.WriteSegment(vfs.OrOS(nil), filepath.Join(c.dirs[0], "t-0"), record.AppendFiller(nil, from, from+record.MaxFillerOffsets, 0)))
	}
	c.Start(0)
	c.write("t", "behind")
	c.tool.Must(0, "cluster move t --to 2,3")
	c.Nodes[1].KillAndRestart()
	lost := fmt.Sprintf("has lost offsets %d to %d (accepted)", segmentsOfRecords, int64(end-1))
	c.tool.Until(0, "cluster losses", "broker 2 "+lost, "broker 3 "+lost)
	consumer := c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(segmentsOfRecords)}}))
	if got := consumer.PollRecords(bounded(t), 1).Records(); len(got) != 1 || got[0].Offset != end {
		t.Errorf("behind the fillers the consumer gets %v", got)
	}
}

// Node 1 accepts the loss, and the other replica runs the other release.
func TestALossIsAcceptedInAClusterWithRelease0_6_0(t *testing.T) {
	t.Parallel()
	old := releaseBinary(t, "0.6.0")
	for oldNode := range 2 {
		t.Run(fmt.Sprint("node ", oldNode+1, " is old"), func(t *testing.T) {
			t.Parallel()
			mixed := prepareThree(t)
			current := mixed.Nodes[0].Command[0]
			for _, n := range mixed.Nodes {
				n.Command[0] = old
			}
			c := newHealing(t, mixed, 1, 2)
			c.Nodes[1].Stop()
			c.Nodes[0].Stop()
			for node := range 2 {
				noError(t, os.Remove(c.segment(node, 2)))
			}
			c.Nodes[2].Stop()
			c.Nodes[1-oldNode].Command[0], c.Nodes[2].Command[0] = current, current
			c.Start(0, 2)
			c.tool.Until(0, "cluster accept-loss --yes --force", "accepted the loss of 1 partition")
			c.Start(1)
			c.tool.Until(0, "cluster health")
			c.awaitRecords([]string{"014567", "01--4567"}[oldNode], 0, 1)
			c.tool.Must(1, "cluster losses", fmt.Sprintf("broker %d runs a release up to 0.6.0", oldNode+1))
			c.tool.Must(0, "cluster move t --to 2,3")
			c.tool.Until(0, "cluster verify")
			consumer, offsets := c.Client(kgo.ConsumeTopics("t")), ""
			for ctx := bounded(t); !strings.HasSuffix(offsets, "7") && ctx.Err() == nil; {
				consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { offsets += fmt.Sprint(r.Offset) })
			}
			if offsets != "014567" {
				t.Errorf("the consumer gets the offsets %s", offsets)
			}
		})
	}
}

// The leader needs the start of its missing range in one case, and the end in the other one.
func TestOnlyTheOffsetsThatAllReplicasLackAreGivenUp(t *testing.T) {
	t.Parallel()
	for first := range effort.Pick(1, 2) {
		t.Run(fmt.Sprint("node ", first+1, " lacks the first segment"), func(t *testing.T) {
			t.Parallel()
			c := newHealing(t, prepareThree(t), 1, 2)
			brokertest.StopAll(c.Nodes...)
			for _, name := range []string{c.segment(first, 0), c.segment(first, 2), c.segment(1-first, 2), c.segment(1-first, 4)} {
				noError(t, os.Remove(name))
			}
			c.Start(0, 1, 2)
			c.tool.Until(0, "cluster losses", "has lost offsets 2 to 3 (not accepted)")
			c.tool.Until(0, "cluster accept-loss --yes", "has lost offsets 2 to 3", "accepted the loss of 1 partition")
			c.awaitRecords("01--4567", 0, 1)
		})
	}
}
