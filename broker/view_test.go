package broker

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// api returns the counts of one API.
func (v View) api(name string) APIStats {
	for _, a := range v.APIs() {
		if a.Name == name {
			return a
		}
	}
	return APIStats{}
}

func (v View) topic(name string) (found TopicStats) {
	v.Topics(true, func(t *TopicStats) {
		if t.Name == name {
			found = *t
			found.Partitions = append([]PartitionStats(nil), t.Partitions...)
		}
	})
	return found
}

// A request is counted once, and once for each partition that it names.
func TestViewCountsWhatRequestsComeTo(t *testing.T) {
	t.Parallel()
	n := startNode(t, "millrace.durability=os")
	id := createTopic(t, n, "t", 2)
	c, v := dial(t, n), n.View()
	batch := batchOf(t, record.None, "one", "two", "three")
	for range 2 {
		ask[*kmsg.ProduceResponse](c, produceRequest(9, -1, "t", id, 1, batch))
	}
	corrupt := append([]byte(nil), batch...)
	corrupt[len(corrupt)-1] ^= 1
	ask[*kmsg.ProduceResponse](c, produceRequest(9, -1, "t", id, 1, corrupt))
	ask[*kmsg.ProduceResponse](c, produceRequest(9, -1, "t", id, 7, batch))
	ask[*kmsg.FetchResponse](c, fetchRequest(12, "t", id, 1, 0))
	ask[*kmsg.FetchResponse](c, fetchRequest(12, "t", id, 1, 99))
	ask[*kmsg.FetchResponse](c, fetchRequest(12, "missing", id, 0, 0))
	unknown := dial(t, n)
	unknown.write([]byte{0, 0, 0, 4, 0x7f, 0xff, 0, 0})
	unknown.mustClose()
	bad := dial(t, n)
	// This fetch ends in its header.
	bad.write([]byte{0, 0, 0, 11, 0, 1, 0, 12, 0, 0, 0, 1, 0xff, 0xff, 0})
	bad.mustClose()
	// The earlier requests on the connection are counted when this response comes.
	last := ask[*kmsg.FetchResponse](c, fetchRequest(12, "t", id, 0, 0))
	if last.ErrorCode != 0 {
		t.Fatal(last.ErrorCode)
	}

	topic := v.topic("t")
	size := int64(2 * len(batch))
	if got, want := topic.Partitions[1].Counts, (Counts{BytesIn: size, RecordsIn: 6, BytesOut: size, Produces: 3, Fetches: 2}); got != want {
		t.Errorf("partition 1: %+v, want %+v", got, want)
	}
	if topic.Led != 2 || topic.Sum.Visible != 6 || topic.Sum.Size != size || topic.Sum.Replicas != 2 || topic.Sum.AtMinISR != 2 || topic.Sum.UnderMinISR != 0 || topic.Sum.Preferred != 1 {
		t.Errorf("%+v", topic)
	}
	if got, want := v.UnknownPartitionCounts(), (Counts{Produces: 1, Fetches: 1}); got != want {
		t.Errorf("beside: %+v, want %+v", got, want)
	}
	produce, fetch := v.api("Produce"), v.api("Fetch")
	if got := produce.Errors; produce.Took.Count() != 4 || len(got) != 2 || got["CORRUPT_MESSAGE"] != 1 || got["UNKNOWN_TOPIC_OR_PARTITION"] != 1 {
		t.Errorf("Produce: %d answered, errors %v", produce.Took.Count(), got)
	}
	if got := fetch.Errors; fetch.Took.Count() < 3 || len(got) != 2 || got["OFFSET_OUT_OF_RANGE"] != 1 || got["UNKNOWN_TOPIC_OR_PARTITION"] != 1 || fetch.Closed != 1 {
		t.Errorf("Fetch: %d answered, errors %v, %d closed", fetch.Took.Count(), got, fetch.Closed)
	}
	if got := v.api("").Closed; got != 1 {
		t.Errorf("%d requests of no API", got)
	}

	// The total does not decrease when a topic is deleted.
	deleteTopic(t, n, "t")
	if got, want := v.UnknownPartitionCounts(), (Counts{BytesIn: size, RecordsIn: 6, BytesOut: size, Produces: 4, Fetches: 4}); got != want {
		t.Errorf("beside, with the topic gone: %+v, want %+v", got, want)
	}
}

// A view opens no log. For a log that was not used since the start, it shows the state of the last
// run.
func TestViewOfALogThatIsClosed(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	id := createTopic(t, n, "t", 1)
	ask[*kmsg.ProduceResponse](dial(t, n), produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "one", "two")))
	stopNode(t, n)
	n = startNodeIn(t, dir)
	p := n.broker.table.Lookup("t", 0)
	if got := n.View().topic("t").Partitions[0]; got.Visible != 2 || got.LogStart != 0 || got.Size == 0 || got.Counts != (Counts{}) {
		t.Errorf("%+v", got)
	}
	if p.HighWatermark() != 0 {
		t.Error("the look has opened the log")
	}
}

func TestUnreadyWhenOfflineOrStopping(t *testing.T) {
	t.Parallel()
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	fatal, _ := gaveUp()
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs, Fatal: fatal})
	id := createTopic(t, n, "t", 1)
	c, v := dial(t, n), n.View()
	fill(c, "t", 0, "first")
	if why := v.Unready(); why != "" || v.Node().Offline() > 0 {
		t.Fatalf("unready: %s", why)
	}
	fs.failSync.Store(true)
	wantCode(t, c.produce(produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "lost"))).ErrorCode, wire.KafkaStorageError)
	if why := v.Unready(); !strings.Contains(why, "offline") || !strings.Contains(why, "injected: EIO") || v.Node().Offline() != 1 {
		t.Errorf("unready: %s", why)
	}
	n.Kill() // a clean stop could not flush
	if why := v.Unready(); why != "stopping" {
		t.Errorf("unready: %s", why)
	}
}

// While one coordinator does not respond, the view has the groups of the others, and reports that
// some are missing.
func TestGroupsOfASilentCoordinatorAreMissed(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startNode(t, "offsets.topic.num.partitions=2")
	createTopic(t, n, "t", 1)
	c := coordinated(t, n)
	at := map[int32]string{} // one group for each partition of __consumer_offsets
	for i := 0; len(at) < 2; i++ {
		name := fmt.Sprint("g", i)
		at[coord.Partition(name, 2)] = name
	}
	for _, name := range at {
		wantCode(t, ask[*kmsg.OffsetCommitResponse](c, commitRequest(8, name, "t", 0)).Topics[0].Partitions[0].ErrorCode, wire.None)
	}
	if l := n.View().ListGroups(true, 100); len(l.Groups) != 2 || l.Silent != 0 || l.Exceeded {
		t.Fatalf("both coordinators respond: %+v", l)
	}
	busy, free := make(chan struct{}), make(chan struct{})
	n.broker.groups.SubmitTo(1, coord.NewTask(0, func(*group.Shard, int64) { close(busy); <-free }, func(wire.Code) {}))
	<-busy
	var l GroupList
	wait.For(t, "the free coordinator to respond before the time-out", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		l = n.broker.lags.list(ctx, nil, true, 100)
		return l.Silent < 2
	})
	if len(l.Groups) != 1 || l.Groups[0].Name != at[0] || l.Silent != 1 {
		t.Errorf("one coordinator is silent: %+v", l)
	}
	close(free)
	if _, _, whole := n.View().Groups(true, 100); !whole {
		t.Error("groups are still missing")
	}
}

// The shards are ranked in turn, so their waits for a slow disk would add up.
func TestRankingOfGroupsWaitsForNoCommit(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	fs := &faultyFS{FS: vfs.OS, word: "/__consumer_offsets-"}
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs}, "offsets.topic.num.partitions=1")
	createTopic(t, n, "t", 1)
	c := coordinated(t, n)
	wantCode(t, ask[*kmsg.OffsetCommitResponse](c, commitRequest(8, "g", "t", 0)).Topics[0].Partitions[0].ErrorCode, wire.None)
	gate := make(chan struct{})
	defer close(gate)
	fs.gate.Store(&gate)
	c.send(commitRequest(8, "g", "t", 0))
	wait.For(t, "the fsync of the commit", func() bool { return fs.heldSyncs.Load() > 0 })
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	if l := n.broker.lags.list(ctx, []string{"unknown"}, true, 100); l.Silent != 0 {
		t.Errorf("the shard counts as silent: %+v", l)
	}
}

// A report of named groups does not pay for the offsets of the others.
func TestOnlyTheNamedGroupsAreCollected(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startNode(t, "offsets.topic.num.partitions=2")
	createTopic(t, n, "t", 1)
	c := coordinated(t, n)
	for _, name := range []string{"a", "b", "c", "d"} {
		wantCode(t, ask[*kmsg.OffsetCommitResponse](c, commitRequest(8, name, "t", 0)).Topics[0].Partitions[0].ErrorCode, wire.None)
	}
	const topicsAndPartitionsOfTwo = 4
	l, groups := n.broker.lags.withRates(t.Context(), []string{"d", "b", "unknown"}, true, topicsAndPartitionsOfTwo, 0)
	if l.Exceeded || len(groups) != 2 || groups[0].Name != "b" || groups[1].Name != "d" {
		t.Errorf("got %+v", l)
	}
}

// A lag is never negative. It is unknown for a partition that does not exist.
func TestLag(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := createTopic(t, n, "t", 1)
	ask[*kmsg.ProduceResponse](dial(t, n), produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "one", "two")))
	for _, c := range []struct {
		topic     string
		partition int32
		offset    int64
		want      int64
	}{{"t", 0, 0, 2}, {"t", 0, 2, 0}, {"t", 0, 9, 0}, {"t", 1, 0, -1}, {"gone", 0, 0, -1}} {
		groups := []GroupStats{{Topics: []GroupTopicStats{{Topic: c.topic, Partitions: []OffsetStats{{c.partition, c.offset, -1}}}}}}
		n.broker.lags.setLags(groups)
		if got := groups[0].Topics[0]; got.Partitions[0].Lag != c.want || got.Sum.Lag != c.want {
			t.Errorf("%s-%d at %d: %+v, want %d", c.topic, c.partition, c.offset, got, c.want)
		}
	}
}

func TestCodesAreCounted(t *testing.T) {
	t.Parallel()
	var c codeCounts
	for _, code := range []wire.Code{wire.None, wire.UnknownServerError, wire.OffsetOutOfRange, wire.OffsetOutOfRange, 12345} {
		c.add(code)
	}
	got := c.byName()
	if len(got) != 2 || got["OFFSET_OUT_OF_RANGE"] != 2 || got["UNKNOWN_SERVER_ERROR"] != 2 {
		t.Errorf("%v", got)
	}
}

// Only the leader counts a change of an ISR.
func TestChangesOfISRsAreCountedOnce(t *testing.T) {
	t.Parallel()
	state := func(epoch, leader int32, isr ...int32) *meta.Topic {
		return &meta.Topic{Partitions: []meta.Partition{{Replicas: []int32{1, 2, 3}, ISR: isr, Leader: leader, PartitionEpoch: epoch}}}
	}
	history := []*meta.Topic{state(0, 1, 1, 2, 3), state(1, 1, 1, 2), state(2, 2, 2), state(3, meta.NoLeader, 2), state(4, 3, 3), state(5, 3, 3, 1, 2)}
	for self, want := range map[int32]ReplicaChanges{1: {Left: 1}, 2: {Left: 1}, 3: {Left: 1, Joined: 2}} {
		m := newMetrics(nil)
		for i := range history[1:] {
			m.countChanges(history[i], history[i+1], self)
		}
		if got := (ReplicaChanges{Left: m.left.Load(), Joined: m.joined.Load()}); got != want {
			t.Errorf("broker %d: %+v, want %+v", self, got, want)
		}
	}
}

func TestExpiredOffsetsAreCounted(t *testing.T) {
	t.Parallel()
	n, clock := startWithClock(t, "offsets.retention.minutes=1", "offsets.retention.check.interval.ms=10")
	createTopic(t, n, "two", 2)
	var offsets kadm.Offsets
	offsets.AddOffset("two", 0, 0, -1)
	offsets.AddOffset("two", 1, 0, -1)
	admin := kadm.NewClient(newClient(t, n))
	wait.ForNoError(t, "the commit", func() error { return admin.CommitAllOffsets(testContext(t), "gone", offsets) })
	clock.set(time.Hour)
	wait.For(t, "two expired offsets", func() bool { return n.View().GroupActivity().ExpiredOffsets == 2 })
}
