package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/internal/testing/linktest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

func TestLinkCopiesThroughKills(t *testing.T) {
	t.Parallel()
	source := newLinkCluster(t, effort.Pick(1, 3))
	brokertest.StartAll(source.Nodes...)
	linktest.CopyThroughKills(t, binary.Path(t), source.Nodes)
}

func threeCopies(l *meta.ClusterLink) { l.ReplicationFactor = 3 }

func (p *linkPair) awaitSameBatches(topics ...string) {
	p.t.Helper()
	source, target := p.Source.Client(), p.Target.Client()
	for _, topic := range topics {
		linktest.AwaitSameBatches(p.t, source, target, topic)
	}
}

func trimPartition(t *testing.T, admin *kadm.Client, topic string, offset int64) {
	t.Helper()
	wait.ForNoError(t, "the deletion of records", func() error {
		results, err := admin.DeleteRecords(bounded(t), kadm.Offsets{topic: {0: {Topic: topic, At: offset}}})
		if err != nil {
			return err
		}
		return results.Error()
	})
}

// plantSegment gives partition 0 of a stopped node a segment.
func plantSegment(t *testing.T, n *brokertest.Node, topic string, base int64, batches []byte) {
	t.Helper()
	folder := filepath.Join(n.Dir, topic+"-0")
	if err := os.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	testfile.Write(t, filepath.Join(folder, fmt.Sprintf("%020d.log", base)), batches)
}

// batchOfTen returns a batch with ten records from an offset on.
func batchOfTen(t *testing.T, offset int64) record.Batch {
	var b record.Builder
	b.Reset(record.BuildOptions{})
	for i := range 10 {
		b.Add(time.Now().UnixMilli(), nil, fmt.Append(nil, i))
	}
	_, batch, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	batch.Stamp(offset, 0)
	return batch
}

func TestLinkKeepsTheOffsetsOfUnusualLogs(t *testing.T) {
	t.Parallel()
	source, target := newLinkCluster(t, 1), newLinkCluster(t, 3)
	for _, c := range []*brokertest.Cluster{source, target} {
		c.Set("millrace.bucket=file://"+t.TempDir(), "log.retention.check.interval.ms=200", "log.initial.task.delay.ms=0")
	}
	p := startLinkPair(t, source, target)
	topics := []string{"inside", "high", "empty", "formats", "overtaken"}
	for _, topic := range topics {
		createTopic(t, p.SourceAdmin, 1, 1, map[string]*string{"retention.ms": new("-1")}, topic)
	}
	var old []byte
	for i, set := range []legacytest.Set{{}, {Codec: 1}, {Magic: 1}, {Magic: 1, Codec: 2}} {
		old = legacytest.Append(old, set, legacytest.Record{Offset: int64(2 * i), Value: []byte("a")}, legacytest.Record{Offset: int64(2*i + 1)})
	}
	node := source.Nodes[0]
	node.Stop()
	plantSegment(t, node, "inside", 0, slices.Concat(batchOfTen(t, 0), batchOfTen(t, 10), batchOfTen(t, 20)))
	plantSegment(t, node, "high", 5<<30, batchOfTen(t, 5<<30))
	plantSegment(t, node, "formats", 0, old)
	node.StartAndAwait()
	p.Produce(source, "empty", 0, 300)
	p.Produce(source, "overtaken", 0, 10)
	trimPartition(t, p.SourceAdmin, "empty", 300)
	trimPartition(t, p.SourceAdmin, "inside", 15)
	createTopic(t, p.SourceAdmin, 1, 1,
		map[string]*string{"remote.storage.enable": new("true"), "segment.bytes": new("1048576"), "local.retention.bytes": new("1")}, "tiered")
	produceSegments(t, node, "tiered", 6)
	awaitLocalStart(t, source.Client(), "tiered", 5)
	trimPartition(t, p.SourceAdmin, "tiered", 1)

	p.Create(threeCopies, func(l *meta.ClusterLink) { l.Topics = topics })
	p.Tool().Must(0, "link create cold --topic tiered -r 3 -c remote.storage.enable=true -c local.retention.bytes=1 --from "+p.From())
	p.AwaitRound()
	awaitLocalStart(t, target.Client(), "tiered", 5)
	topics = append(topics, "tiered")
	p.awaitSameBatches(topics...)

	// The starts of idle partitions follow.
	trimPartition(t, p.SourceAdmin, "inside", 25)
	trimPartition(t, p.SourceAdmin, "tiered", 3)
	p.awaitSameBatches("inside", "tiered")

	// The source deletes records that the target has not seen.
	for _, n := range target.Nodes {
		n.Kill()
	}
	for _, topic := range []string{"overtaken", "tiered"} {
		p.Produce(source, topic, 0, 20)
		p.Produce(source, topic, 0, 20)
		trimPartition(t, p.SourceAdmin, topic, 35)
	}
	p.Produce(source, "formats", 0, 3)
	brokertest.StartAll(target.Nodes...)
	p.awaitSameBatches(topics...)
	if missed := linkedTopic(p.Status(), "overtaken").Missed; missed != 25 {
		t.Errorf("the status counts %d missed offsets, want 25", missed)
	}

	p.Tool().Must(0, "link promote old empty --yes")
	target.Nodes[target.AwaitInSync(p.TargetAdmin, "empty")[0].Leader-1].Stop()
	first := &kgo.Record{Topic: "empty"}
	brokertest.Produce(t, target.Client(), first)
	if first.Offset != 300 {
		t.Errorf("the first record of the empty partition has the offset %d, want 300", first.Offset)
	}
}

func TestLinkRateLimitsOnlyTheFirstCopy(t *testing.T) {
	t.Parallel()
	const rate, size = 3_000_000, 50_000
	seconds := effort.Pick(4, 20)
	p := newLinkPair(t, 1, 3)
	createTopic(t, p.SourceAdmin, 2, 1, nil, "t") // so one broker has nothing to copy
	client := p.Source.Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(4*size))
	produce := func() {
		records := make([]*kgo.Record, seconds*rate/size)
		for i := range records {
			records[i] = &kgo.Record{Topic: "t", Partition: int32(i % 2), Value: make([]byte, size)}
		}
		brokertest.Produce(t, client, records...)
	}
	produce()
	began := time.Now()
	p.Create(threeCopies, func(l *meta.ClusterLink) { l.Rate = rate })
	p.AwaitRound()
	// A busy machine may be slower, so only the full test has a lower limit.
	share := float64(seconds) / time.Since(began).Seconds()
	t.Logf("the throughput was %.2f of the rate", share)
	if share > 1.2 || (effort.Full() && share < 0.8) {
		t.Error("that is not within 20 %")
	}
	p.AwaitState("t", meta.Following)
	p.Tool().Must(0, "link alter old --rate 1KB/s")
	produce()
	p.awaitSameBatches("t")
}

// The long times leave a demotion as the only way past a follower that hangs.
func TestLinkedReplicasHealMoveAndAreDemoted(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 3, "broker.session.timeout.ms=600000", "replica.lag.time.max.ms=600000")
	createTopic(t, p.SourceAdmin, 1, 1, nil, "t")
	p.Produce(p.Source, "t", 0, 100)
	p.Create(threeCopies)
	p.awaitSameBatches("t")

	leader := p.Target.AwaitInSync(p.TargetAdmin, "t")[0].Leader
	other := leader%3 + 1
	for _, replicas := range [][]int32{{other}, {1, 2, 3}} {
		var move kadm.AlterPartitionAssignmentsReq
		move.Assign("t", 0, replicas)
		if results, err := p.TargetAdmin.AlterPartitionAssignments(bounded(t), move); err != nil || results.Error() != nil {
			t.Fatal(results, err)
		}
		p.Produce(p.Source, "t", 0, 100)
		p.Target.AwaitPartitions(p.TargetAdmin, "t", "the move", func(d kadm.PartitionDetail) bool {
			return slices.Equal(d.Replicas, replicas) && len(d.ISR) == len(replicas)
		})
		p.awaitSameBatches("t")
	}

	leader = p.Target.AwaitInSync(p.TargetAdmin, "t")[0].Leader
	file, err := os.OpenFile(filepath.Join(p.Target.Nodes[leader-1].Dir, "t-0", "00000000000000000000.log"), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteAt([]byte("XYZ"), 70); err != nil {
		t.Fatal(err)
	}
	p.Tool().Must(0, "cluster verify", "damaged, and repaired")
	p.Produce(p.Source, "t", 0, 100)
	p.awaitSameBatches("t")

	p.Tool().Must(0, "config set brokers millrace.demotion.enable=true")
	leader = p.Target.AwaitInSync(p.TargetAdmin, "t")[0].Leader
	controller, _ := p.Target.Controller(p.Target.Client())
	sick := int(leader) % 3
	if sick == controller {
		sick = (sick + 1) % 3
	}
	pid := p.Target.Nodes[sick].Pid()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the demotion", func() bool {
		p.Produce(p.Source, "t", 0, 1)
		return slices.ContainsFunc(p.Target.Nodes, func(n *brokertest.Node) bool {
			return strings.Contains(n.Log(), fmt.Sprintf("demoted=%d cause=replication", sick+1))
		})
	})
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	p.awaitSameBatches("t")
}

func TestLinkWaitsForRoomOnAFullDisk(t *testing.T) {
	t.Parallel()
	const size = 64 << 20
	disk := smallDisk(t, size>>20)
	p := startLinkPair(t, newLinkCluster(t, 1), brokertest.NewCluster(t, binary.Path(t), []string{filepath.Join(disk, "data")}))
	createTopic(t, p.SourceAdmin, 1, 1, nil, "t")
	p.Produce(p.Source, "t", 0, 10)
	p.Create()
	p.AwaitRound()
	fillDisk(t, disk, size*2/100)
	p.Tool().Until(3, "cluster health", "is full")
	// Health reads the free space itself, up to a second before the broker does.
	wait.For(t, "the broker to refuse records", func() bool { return strings.Contains(p.Target.Nodes[0].Log(), "the volume is nearly full") })
	p.Produce(p.Source, "t", 0, 10)
	p.Tool().Until(3, "link status", "the disk of broker 1 is full")
	p.Produce(p.Source, "t", 0, 10)
	wait.For(t, "the lag", func() bool { return linkedTopic(p.Status(), "t").Lag == 20 })
	trimPartition(t, p.SourceAdmin, "t", 5)
	wait.For(t, "the start to follow on the full disk", func() bool { return linkedTopic(p.Status("t"), "t").Partitions[0].LogStart == 5 })
	if err := os.Remove(filepath.Join(disk, "other")); err != nil {
		t.Fatal(err)
	}
	p.awaitSameBatches("t")
	p.Tool().Until(0, "link status")
}
