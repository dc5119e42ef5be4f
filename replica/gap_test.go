package replica

import (
	"math"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// newPairWithGaps gives the leader a record at each offset, and connects the follower.
func newPairWithGaps(t *testing.T, level int16, offsets ...int64) *pair {
	x := newPair(t, "cleanup.policy", "compact")
	x.apply(meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: level})
	for _, offset := range offsets {
		x.putAt(batchAt(offset))
	}
	x.connect()
	return x
}

func (x *pair) putAt(b record.Batch) {
	x.t.Helper()
	log := x.partition(1).Log()
	if engine.NeedsSkip(log.LogEnd(), b) {
		x.must(engine.SkipTo(log, b.BaseOffset()))
	}
	err := log.AppendFollower(b, 1000)
	for ; err == ErrWait; err = log.AppendFollower(b, 1000) {
		x.work()
	}
	x.must(err)
}

func (x *pair) expectAtFollower(offsets ...int64) {
	x.t.Helper()
	log := x.partition(2).Log()
	from := int64(0)
	for _, want := range offsets {
		s, err := log.Read(from, math.MaxInt64, 0, true, true)
		x.must(err)
		_, base, end, err := wholeBatches(s, from)
		s.Release()
		if err != nil || base != want || end == 0 {
			x.t.Fatalf("after offset %d the follower has %d, want %d: %v; %s", from, base, want, err, &x.logged[2])
		}
		from = end
	}
}

func TestAFollowerCopiesGapsOfAnySize(t *testing.T) {
	for _, offsets := range [][]int64{
		{0, 2_999_999_999, 3_000_000_000},
		{0, math.MaxInt32 - 1}, {0, math.MaxInt32}, {0, math.MaxInt32 + 1}, {0, 1<<32 + 1},
		{math.MaxInt32}, {math.MaxInt32 + 1, 1 << 40, 1 << 62},
	} {
		x := newPairWithGaps(t, meta.GapLevel, offsets...)
		x.settle()
		done := x.append(1)
		x.settle()
		x.expectAtFollower(offsets...)
		if end := offsets[len(offsets)-1] + 2; !*done || x.partition(2).HighWatermark() != end || x.logged[1].Len()+x.logged[2].Len() > 0 {
			t.Errorf("%v: acknowledged: %v, high watermark %d; %s%s", offsets, *done, x.partition(2).HighWatermark(), &x.logged[1], &x.logged[2])
		}
	}
}

func TestAFollowerReachesALeaderWhoseLogEndsWithAGap(t *testing.T) {
	x := newPairWithGaps(t, meta.GapLevel, 0)
	x.must(engine.SkipTo(x.partition(1).Log(), 1<<40))
	x.settle()
	if got := x.partition(1).HighWatermark(); got != 1<<40 || x.partition(2).HighWatermark() != got {
		t.Errorf("the high watermarks are %d and %d", got, x.partition(2).HighWatermark())
	}
}

// The stream ends between a Gap and the batch behind it, whose leader epoch has begun inside the gap.
func TestAFollowerTruncatesASkippedGapWithoutHalting(t *testing.T) {
	x := newPairWithGaps(t, meta.GapLevel, 0, 1<<40)
	x.partition(1).highWatermark.Store(1<<40 + 1)
	for x.partition(2).Log().LogEnd() < 1<<40 {
		x.toLeader()
		for _, f := range x.fromLeader() {
			if f.h.Kind != peer.Data || f.h.BaseOffset == 0 {
				x.toFollower([]frame{f})
			}
		}
	}
	f := x.partition(2).mu.following
	f.receiveHighWatermark(&peer.Entry{Handle: f.handle, LeaderEpoch: f.leaderEpoch, End: 1<<40 + 1})
	x.toFollower([]frame{{h: peer.Header{Kind: peer.Refused, Handle: f.handle}}})
	x.receiver.Tick()
	x.toFollower([]frame{{h: peer.Header{Kind: peer.Diverge, Handle: f.handle, LeaderEpoch: f.leaderEpoch, BaseOffset: 1000}}})
	if _, halted := x.partition(2).HaltedAt(); halted || x.partition(2).Log().LogEnd() != 1000 {
		t.Fatalf("the follower ends at %d; %s", x.partition(2).Log().LogEnd(), &x.logged[2])
	}
	x.settle()
	x.expectAtFollower(0, 1<<40)
}

func TestAWideGapWaitsForItsLevelAndEndsOnlyItsSubscription(t *testing.T) {
	// The second and third record are in one segment, and need a frame each.
	offsets := []int64{0, math.MaxInt32 - 5, math.MaxInt32, 1 << 40}
	x := newPairWithGaps(t, meta.GapLevel-1, offsets...)
	for now := int64(1000); now < 30_000; now += 500 {
		x.settle() // it fails for a frame that would end the stream
		x.receiver.Tick()
		x.tables[1].Tick(now)
		if list := x.tables[1].Unsendable(10); now > 1000 && (len(list) != 1 || list[0].Offset != offsets[2]+1 || !strings.Contains(list[0].Reason, "level 13")) {
			t.Fatalf("at %d ms the leader reports %+v", now, list)
		}
	}
	x.expectAtFollower(offsets[:3]...)
	if n := strings.Count(x.logged[1].String(), "cannot send"); n != 1 {
		t.Errorf("the leader has logged it %d times", n)
	}
	x.apply(meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.GapLevel})
	for now := int64(30_000); now < 50_000; now += 500 {
		x.tables[1].Tick(now)
		x.receiver.Tick()
		x.settle()
	}
	x.expectAtFollower(offsets...)
	if list := x.tables[1].Unsendable(10); list != nil {
		t.Errorf("the leader still reports %+v", list)
	}
}

func TestNoFrameIsMadeThatAFollowerWouldReject(t *testing.T) {
	sub := &subscription{p: newPairWithGaps(t, meta.GapLevel).partition(1)}
	for name, c := range map[string]struct {
		length int
		next   int64
	}{"too large": {peer.MaxData + 1, 11}, "too many offsets": {100, 10 + math.MaxInt32 + 1}, "no offsets": {100, 10}} {
		h := peer.Header{Kind: peer.Data, BaseOffset: 10}
		if _, refused := sub.fitFrame(&h, c.length, 10, c.next).(unsendableError); !refused {
			t.Errorf("%s: the frame is %+v", name, h)
		}
	}
}

// newCopyWithNewFollower returns a linked pair whose follower is outside the ISR. The log of the leader
// starts at start, and has one record at offset.
func newCopyWithNewFollower(t *testing.T, start, offset int64) *pair {
	x := newLinkedPair(t, meta.Partition{})
	x.apply(meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.GapLevel},
		meta.PartitionChangeRecord{TopicID: pairTopic, Leader: meta.LeaderUnchanged, ISR: []int32{1}})
	x.must(x.partition(1).resetTo(start))
	x.putAt(batchAt(offset))
	return x
}

// expectToCatchUp fails if the follower subscribes again and again, where settle would not return.
func (x *pair) expectToCatchUp() {
	x.t.Helper()
	x.connect()
	for range 20 {
		x.work()
		x.toLeader()
		x.toFollower(x.fromLeader())
	}
	leader, follower := x.partition(1).Log(), x.partition(2).Log()
	if follower.LogStart() != leader.LogStart() || follower.LogEnd() != leader.LogEnd() || follower.Size() != leader.Size() {
		x.t.Fatalf("the follower has [%d,%d), want [%d,%d); %s",
			follower.LogStart(), follower.LogEnd(), leader.LogStart(), leader.LogEnd(), &x.logged[2])
	}
}

func TestAFollowerOfACopyContinuesAfterItHasOnlySkippedAGap(t *testing.T) {
	x := newCopyWithNewFollower(t, 0, 1<<40)
	x.must(engine.SkipTo(x.partition(2).Log(), 1<<40))
	x.expectToCatchUp()
}

func TestANewFollowerCopiesALinkedLogThatStartsWithAGap(t *testing.T) {
	for name, offset := range map[string]int64{"narrow": 305, "wide": 1 << 40} {
		t.Run(name, func(t *testing.T) { newCopyWithNewFollower(t, 300, offset).expectToCatchUp() })
	}
}
