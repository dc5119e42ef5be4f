package replica

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// listedProducer is the only producer in the indexes of fakeBucket.
const listedProducer = 7

// fakeBucket has the producers at the end of each segment, and no records.
type fakeBucket struct {
	Remote
	err       error // the result of Producers
	copiesAll bool
}

func (b *fakeBucket) Producers(_ *Partition, l *meta.RemoteList, i int) ([]byte, error) {
	return logstate.AppendProducers(nil, l.At(i).End, []logstate.Producer{*logstate.NewProducer(listedProducer, 0)}), b.err
}

func (b *fakeBucket) CopiesOnlyTail() bool { return !b.copiesAll }

// tieredPair is a pair whose topic is tiered, and keeps no record on a disk that it need not keep.
type tieredPair struct {
	*pair
	bucket fakeBucket
}

func newTieredPair(t *testing.T) *tieredPair {
	x := &tieredPair{pair: newPair(t, "min.insync.replicas", "1", "remote.storage.enable", "true", "local.retention.bytes", "0")}
	x.tables[1].o.Remote, x.tables[2].o.Remote = &x.bucket, &x.bucket
	x.apply(meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.BucketLevel})
	return x
}

// elect begins a leader epoch. The pair keeps the receiver of broker 2.
func (x *tieredPair) elect(leader int32, isr ...int32) {
	receiver := x.receiver
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: leader, ISR: isr})
	x.receiver = receiver
	x.work()
}

// fill appends batches of one record, and closes the segment.
func (x *tieredPair) fill(leader int32, records int) {
	x.t.Helper()
	for range records {
		x.appendAt(leader, 10)
	}
	x.work()
	if err := x.partition(leader).Log().Roll(); err != nil {
		x.t.Fatal(err)
	}
}

// list adds a segment to the list.
func (x *tieredPair) list(base, end int64, epochs ...meta.RemoteEpoch) {
	x.apply(meta.RemoteSegmentRecord{TopicID: pairTopic, Segment: meta.RemoteSegment{Base: base, End: end, Bytes: 1}, Epochs: epochs})
}

func from(start int64, epoch int32) meta.RemoteEpoch {
	return meta.RemoteEpoch{Epoch: epoch, Start: start}
}

func (x *tieredPair) retain(id int32) {
	x.t.Helper()
	if _, err := x.partition(id).Retain(1000); err != nil {
		x.t.Fatal(err)
	}
	x.work()
}

// retry lets the follower subscribe again.
func (x *tieredPair) retry() {
	x.receiver.Tick()
	x.settle()
}

func (x *tieredPair) wantLog(id int32, start, end int64) {
	x.t.Helper()
	if log := x.partition(id).Log(); log.LogStart() != start || log.LogEnd() != end {
		x.t.Fatalf("broker %d has [%d,%d), want [%d,%d); it says %q", id, log.LogStart(), log.LogEnd(), start, end, x.logged[id].String())
	}
}

func (x *tieredPair) knowsListedProducer(id int32) bool {
	list, err := x.partition(id).Log().Producers()
	return err == nil && len(list) == 1 && list[0].ID == listedProducer
}

func TestPlaceInList(t *testing.T) {
	x := newTieredPair(t)
	x.list(0, 10, from(0, 1))
	x.list(10, 20, from(15, 3))
	x.list(20, 30)
	const empty = -1
	for _, c := range []struct {
		name          string
		epoch         int32 // epoch of the follower's last batch
		logEnd, start int64
		copiesAll     bool
		verdict       placement
		to            int64
	}{
		{"a new follower", empty, 0, 0, false, mustReset, 30},
		{"a new follower that copies the whole disk", empty, 0, 0, true, undecided, 0},
		{"a new follower that copies a part", empty, 0, 12, true, mustReset, 20},
		{"the same, at a boundary", empty, 0, 10, true, mustReset, 10},
		{"empty at a boundary", empty, 20, 12, false, isPrefix, 0},
		{"empty at a boundary below the disk", empty, 10, 12, false, mustReset, 30},
		{"empty inside a segment", empty, 25, 12, false, mustReset, 30},
		{"empty above the list", empty, 31, 12, false, undecided, 0},
		{"above the local start", 1, 13, 12, false, undecided, 0},
		{"at the local start", 1, 12, 12, false, isPrefix, 0},
		{"at the local start, with other records", 2, 12, 12, false, mustReset, 30},
		{"below the local start", 1, 11, 12, false, mustReset, 30},
		{"a gap between the list and the disk", 3, 30, 31, false, undecided, 0},
	} {
		x.bucket.copiesAll = c.copiesAll
		if verdict, to := x.partition(1).placeInList(&peer.Position{LastFetchedEpoch: c.epoch, LogEnd: c.logEnd}, c.start); verdict != c.verdict || to != c.to {
			t.Errorf("%s: verdict %d at %d, want %d at %d", c.name, verdict, to, c.verdict, c.to)
		}
	}
}

func TestLocalRetentionStaysBelowTheList(t *testing.T) {
	x := newTieredPair(t)
	x.elect(1, 1)
	x.fill(1, 3)
	x.fill(1, 3)
	x.retain(1)
	x.wantLog(1, 0, 6)
	x.list(0, 5, from(0, 1))
	x.retain(1)
	x.wantLog(1, 3, 6)
	if start := x.partition(1).LogStart(); start != 0 {
		t.Errorf("the log begins at %d", start)
	}
}

// The follower waits for the first index that it has asked for, although the list grows.
func TestNewFollowerBeginsAtTheEndOfTheList(t *testing.T) {
	x := newTieredPair(t)
	x.elect(1, 1)
	x.fill(1, 8)
	x.list(0, 3, from(0, 1))
	x.bucket.err = ErrRemote
	x.connect()
	x.settle()
	x.list(3, 6)
	x.retry()
	x.wantLog(2, 0, 0)
	x.bucket.err = nil
	x.retry()
	x.wantLog(2, 3, 8)
	if !x.knowsListedProducer(2) || len(x.changes) != 1 || x.partition(2).LogStart() != 0 {
		t.Errorf("the follower lacks the producer, or is not asked into the ISR (%d changes), or begins at %d", len(x.changes), x.partition(2).LogStart())
	}
}

// The list begins anew while the follower waits for an index, and never gets as long as before.
func TestFollowerGivesUpTheEndOfARetiredList(t *testing.T) {
	x := newTieredPair(t)
	x.elect(1, 1)
	x.fill(1, 8)
	x.list(0, 6, from(0, 1))
	x.bucket.err = ErrRemote
	x.connect()
	x.settle()
	for _, on := range []string{"false", "true"} {
		x.apply(meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: "t"}, Name: "remote.storage.enable", Value: on})
	}
	x.list(0, 4, from(0, 1))
	x.bucket.err = nil
	x.retry()
	x.wantLog(2, 4, 8)
}

func TestLostIndexDoesNotStopAFollower(t *testing.T) {
	x := newTieredPair(t)
	x.elect(1, 1)
	x.fill(1, 5)
	x.list(0, 3, from(0, 1))
	x.bucket.err = wire.CorruptMessage
	x.connect()
	x.settle()
	x.wantLog(2, 3, 5)
	if said := x.logged[2].String(); x.knowsListedProducer(2) || !strings.Contains(said, "without the state of its producers") {
		t.Errorf("the follower says %q", said)
	}
}

// The leader has deleted all records, and the follower none.
func TestFollowerInSyncNeedsNoBucket(t *testing.T) {
	x := newTieredPair(t)
	x.connect()
	x.fill(1, 3)
	x.settle()
	x.list(0, 3, from(0, 0))
	x.retain(1)
	x.wantLog(1, 3, 3)
	x.bucket.err = ErrRemote
	x.elect(1, 1, 2)
	done := x.append(10)
	x.settle()
	x.wantLog(2, 0, 4)
	if !*done {
		t.Error("the record is not acknowledged")
	}
}

// The leader deletes its last records between the subscription and its first read. No append
// follows.
func TestFollowerOfAnIdleLeaderWithoutLocalRecords(t *testing.T) {
	x := newTieredPair(t)
	x.elect(1, 1)
	x.fill(1, 3)
	x.bucket.copiesAll = true
	x.connect()
	x.work()
	x.toLeader()
	x.list(0, 3, from(0, 1))
	x.retain(1)
	x.settle()
	x.retry()
	x.wantLog(2, 3, 3)
}

func TestLeaderThatContradictsTheListWaitsForTheBucket(t *testing.T) {
	for name, own := range map[string]int{"a shorter log": 2, "other records": 5} {
		t.Run(name, func(t *testing.T) {
			x := newTieredPair(t)
			x.elect(2, 2)
			x.fill(2, own)
			x.elect(1, 1)
			x.fill(1, 3)
			x.list(0, 3, from(0, 2))
			x.bucket.err = ErrRemote
			x.elect(2, 2)
			p := x.partition(2)
			var r ReadResult
			if err := p.Read(&ReadOptions{LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 100, Block: true}, &r); !errors.Is(err, wire.NotLeaderOrFollower) {
				t.Fatalf("a read before the reset: %v", err)
			}
			x.work()
			x.wantLog(2, 0, int64(own))
			x.bucket.err = nil
			p.Downloaded()
			x.work()
			x.wantLog(2, 3, 3)
			done := x.appendAt(2, 10)
			x.work()
			if !*done || !x.knowsListedProducer(2) || p.HighWatermark() != 4 {
				t.Errorf("acknowledged %v, high watermark %d, knows the producer %v", *done, p.HighWatermark(), x.knowsListedProducer(2))
			}
		})
	}
}

// A new leader with a list opens its log again. That finds records for which no flush is queued,
// as after a full disk.
func TestNewLeaderWithAListFlushesItsTail(t *testing.T) {
	x := newTieredPair(t)
	x.connect()
	x.fill(1, 3)
	x.settle()
	x.list(0, 3, from(0, 0))
	x.append(10)
	x.work()
	for _, f := range x.fromLeader() {
		if f.h.Kind == peer.Data {
			if err := x.partition(2).Log().AppendFollower(f.body, 1000); err != nil {
				t.Fatal(err)
			}
		}
	}
	x.elect(2, 2)
	if p := x.partition(2); p.HighWatermark() != 4 {
		t.Errorf("the log ends at %d and is flushed to %d; the high watermark is %d", p.Log().LogEnd(), p.Log().FlushedTo(), p.HighWatermark())
	}
}

// The follower's segment still holds deleted records with a later epoch than the leader's next one.
func TestEmptyFollowerWithDeletedRecordsOfAnotherHistory(t *testing.T) {
	x := newTieredPair(t)
	x.elect(1, 1)
	x.fill(1, 4)
	x.elect(2, 2)
	x.appendAt(2, 10)
	x.appendAt(2, 10)
	x.work()
	x.elect(1, 1)
	x.apply(meta.RemoteStartRecord{TopicID: pairTopic, Start: 2})
	x.retain(1)
	if err := x.partition(2).Log().DeleteBefore(2); err != nil {
		t.Fatal(err)
	}
	x.connect()
	x.settle()
	x.wantLog(2, 2, 4)
}

func TestEpochsComeFromTheListAndTheLog(t *testing.T) {
	x := newTieredPair(t)
	for _, records := range []int{2, 0, 2, 0, 2} { // in the epochs 1 to 5
		x.elect(1, 1)
		x.fill(1, records)
	}
	x.elect(1, 1)
	x.list(0, 4, from(0, 1), from(2, 3))
	x.retain(1)
	x.wantLog(1, 4, 6)
	p := x.partition(1)
	for epoch, want := range []string{"0 0 <nil>", "1 2 <nil>", "1 2 <nil>", "3 4 <nil>", "3 4 <nil>", "5 6 <nil>", "6 6 <nil>", "-1 -1 <nil>"} {
		if got := fmt.Sprint(p.EpochEnd(int32(epoch), -1)); got != want {
			t.Errorf("end of epoch %d: %s, want %s", epoch, got, want)
		}
	}
	for timestamp, want := range map[int64]Located{
		EarliestTimestamp: {0, -1, 1}, EarliestLocalTimestamp: {4, -1, 5}, LatestTieredTimestamp: {3, -1, 3}, EarliestPendingUpload: {4, -1, 5},
	} {
		if got, err := p.OffsetFor(timestamp, -1, false, true); got != want || err != nil {
			t.Errorf("offset for %d: %+v, %v, want %+v", timestamp, got, err, want)
		}
	}
}
