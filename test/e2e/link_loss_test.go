package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
)

func (p *linkPair) awaitStopped(topic, reason string) {
	p.t.Helper()
	if got := p.AwaitState(topic, meta.Stopped).Copy.Reason; !strings.Contains(got, reason) {
		p.t.Errorf("%s has stopped with %q, want %q", topic, got, reason)
	}
}

// restartWithout restarts a node without some files of its log directory.
func restartWithout(t *testing.T, n *brokertest.Node, names ...string) {
	t.Helper()
	n.Stop()
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(n.Dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	n.StartAndAwait()
}

// The source returns with an older disk, so it repeats its leader epochs.
func TestLinkStopsTopicsWhoseSourceHasLostRecords(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 3)
	node, client := p.Source.Nodes[0], p.Source.Client(kgo.DisableIdempotentWrite())
	lost := map[string]string{"shorter": "its log ends at offset 1", "replaced": "another batch at offset 1", "recreated": ""}
	for _, topic := range []string{"shorter", "replaced", "recreated", "whole"} {
		createTopic(t, p.SourceAdmin, 1, 1, nil, topic)
		produceValues(t, client, topic, "a")
	}
	node.Stop()
	older := copyOfDir(t, node.Dir)
	node.StartAndAwait()
	produceValues(t, client, "replaced", "x", "y")
	if _, err := p.SourceAdmin.DeleteTopic(bounded(t), "recreated"); err != nil {
		t.Fatal(err)
	}
	createTopic(t, p.SourceAdmin, 1, 1, nil, "recreated")
	p.Produce(p.Source, "recreated", 0, 10)
	trimPartition(t, p.SourceAdmin, "recreated", 5) // the copy must not follow this start
	node.Stop()
	otherHistory := copyOfDir(t, node.Dir)

	restoreDir(t, older, node.Dir)
	node.StartAndAwait()
	for topic := range lost {
		produceValues(t, p.Source.Client(), topic, "b")
	}
	p.Create(threeCopies)
	p.AwaitRound()
	node.Kill()
	restoreDir(t, otherHistory, node.Dir)
	node.StartAndAwait()
	for topic, reason := range lost {
		p.awaitStopped(topic, reason)
		wantValues(t, p.Target.At.Clients[0], topic, "a b")
	}
	p.Produce(p.Source, "whole", 0, 1)
	p.awaitSameBatches("whole")
	p.AwaitState("whole", meta.Following)
	p.Tool().Until(3, "cluster health", "shorter")
}

// A single replica of that release continues behind its lost files, so its start moves as after a deletion.
func TestLinkStopsAtAStartThatRelease0_6_0HasMoved(t *testing.T) {
	t.Parallel()
	source := newLinkCluster(t, 1)
	node := source.Nodes[0]
	node.Command[0] = releaseBinary(t, "0.6.0")
	p := startLinkPair(t, source, newLinkCluster(t, 1))
	p.createWithSegments(2, "removed", "first", "trimmed")
	p.Create()
	p.AwaitRound()

	// The link sees only the state after all of this.
	p.Target.Nodes[0].Stop()
	restartWithout(t, node, "removed-0", segmentFile("first", 0))
	p.sourceTool().Must(0, "cluster accept-loss first --yes")
	trimPartition(t, p.SourceAdmin, "trimmed", 2)
	restartWithout(t, node)
	p.Target.Nodes[0].StartAndAwait()
	p.awaitStopped("first", "its files below offset 1 are gone")
	p.awaitStopped("removed", "its files below offset 2 are gone")
	awaitKeys(p.Tool(), "first", "0,1")
	awaitKeys(p.Tool(), "removed", "0,1")
	p.Produce(p.Source, "trimmed", 0, 1)
	p.awaitSameBatches("trimmed")
}

func TestLinkKeepsRecordsThatANewReplicaOfTheSourceLacks(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 3, 1)
	source := brokertest.Tool{T: t, Program: millrace}.With("-b", p.Source.At.Clients[1])
	createTopic(t, p.SourceAdmin, 1, 1, map[string]*string{"min.insync.replicas": new("1")}, "moved")
	source.Must(0, "cluster move moved --to 1")
	produceValues(t, p.Source.Client(), "moved", "a", "b")
	p.Create()
	p.AwaitRound()
	p.Target.Nodes[0].Stop()
	p.Source.Nodes[0].Stop()
	if err := os.RemoveAll(filepath.Join(p.Source.Nodes[0].Dir, "moved-0")); err != nil {
		t.Fatal(err)
	}
	p.Source.Nodes[0].StartAndAwait()
	produceValues(t, p.Source.Client(), "moved", "c")
	source.Must(0, "cluster move moved --to 2")
	p.Target.Nodes[0].StartAndAwait()
	p.AwaitRound()
	p.Tool().Until(0, "link status", "The source has lost records of moved-0")
	wantValues(t, p.Target.At.Clients[0], "moved", "a b c")
}

// firstBatchOffset returns the base offset of the first batch on broker 1, or -1.
func firstBatchOffset(t *testing.T, client *kgo.Client, topic string) int64 {
	topics, err := kadm.NewClient(client).ListTopics(bounded(t), topic)
	if err != nil {
		return -1
	}
	response, err := fetch.One(fetch.Position{Topic: topic, TopicID: topics[topic].ID}, 1, false).RequestWith(bounded(t), client.Broker(1))
	if err != nil {
		return -1
	}
	if b, _ := fetch.FirstBatch(fetch.Only(response).RecordBatches, 0); b != nil {
		return b.BaseOffset()
	}
	return -1
}

func TestLinkStopsOnlyForAMissedTombstone(t *testing.T) {
	t.Parallel()
	source, target := newLinkCluster(t, 1), newLinkCluster(t, 3)
	source.Set("log.cleaner.backoff.ms=20")
	target.Set("log.cleaner.backoff.ms=20")
	p := startLinkPair(t, source, target)
	client := source.Client(kgo.DisableIdempotentWrite())
	write := func(topic, key string, value []byte) int64 {
		r := &kgo.Record{Topic: topic, Key: []byte(key), Value: value}
		brokertest.Produce(t, client, r)
		return r.Offset
	}
	// compact overwrites one key until a cluster has removed all records up to an offset.
	compact := func(c *brokertest.Cluster, topic string, offset int64) {
		reader := c.Client()
		wait.For(t, "the compaction of "+topic, func() bool {
			write(topic, "busy", []byte("again"))
			return firstBatchOffset(t, reader, topic) > offset
		})
	}
	for _, topic := range []string{"missed", "ordinary"} {
		createTopic(t, p.SourceAdmin, 1, 1, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("50"),
			"delete.retention.ms": new("100"), "min.cleanable.dirty.ratio": new("0")}, topic)
		write(topic, "deleted", []byte("precious"))
	}
	write("ordinary", "deleted", nil)
	p.Create(threeCopies)
	p.AwaitRound()
	compact(target, "ordinary", 1)

	for _, n := range target.Nodes {
		n.Kill()
	}
	compact(source, "missed", write("missed", "deleted", nil))
	compact(source, "ordinary", write("ordinary", "busy", []byte("unseen")))
	brokertest.StartAll(target.Nodes...)
	p.awaitStopped("missed", "the key of the record at offset 0 is live here")
	p.Tool().Until(0, "consume missed -e", "precious")
	p.Tool().Until(3, "cluster health", "missed")
	p.AwaitRound()
	if topic := p.AwaitState("ordinary", meta.Following); topic.Lag != 0 {
		t.Errorf("after ordinary compaction the topic is %+v", topic)
	}
}

// Release 0.5.0 does not tell why a start has moved, but only that the log is damaged.
func TestLinkAndBackupKeepWhatAnEarlierReleaseHasLost(t *testing.T) {
	t.Parallel()
	source := newLinkCluster(t, 1)
	node := source.Nodes[0]
	node.Command[0] = releaseBinary(t, "0.5.0")
	p := startLinkPair(t, source, newLinkCluster(t, 1))
	for _, topic := range []string{"removed", "first", "trimmed"} {
		createTopic(t, p.SourceAdmin, 1, 1, map[string]*string{"segment.bytes": new("1048576")}, topic)
		produceValues(t, source.Client(), topic, "a", "b")
	}
	produceSegments(t, node, "first", 2)
	p.Create()
	p.AwaitRound()
	tool, backup := commands(t, "-b", p.From()), "backup "+t.TempDir()
	tool.Must(0, backup)
	unaware := t.TempDir() // is updated only after the upgrade of the source
	tool.Must(0, "backup "+unaware)

	restartWithout(t, node, "removed-0", "first-0/00000000000000000000.log")
	p.awaitStopped("first", "its files below offset 3 are gone")
	p.awaitStopped("removed", "its files below offset 2 are gone")
	wantValues(t, p.Target.At.Clients[0], "removed", "a b")
	tool.Expect(3, backup, "lost the records below offset 2", "lost the records below offset 3")

	trimPartition(t, kadm.NewClient(source.Client()), "trimmed", 2)
	p.Produce(source, "trimmed", 0, 1)
	p.awaitSameBatches("trimmed")

	node.Command[0] = binary.Path(t)
	restartWithout(t, node)
	tool.Must(0, "cluster accept-loss first --yes")
	tool.Expect(3, "backup "+unaware, "lost the records below offset 3")
}
