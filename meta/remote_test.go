package meta

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/wire"
)

// tiered is a single node with the tiered topic t, which has two partitions.
type tiered struct {
	t  *testing.T
	im *Image
	id wire.UUID
}

func newTiered(t *testing.T) *tiered {
	x := &tiered{t: t, im: mustApply(t, cluster(t, 1), RaiseLevelAlone(Empty()))}
	rs, results := CreateTopics(x.im, []NewTopic{tieredTopic("t")}, &Rules{}, rand.New(rand.NewPCG(1, 1)).Uint64)
	x.im, x.id = mustApply(t, x.im, rs), results[0].ID
	return x
}

func tieredTopic(name string) NewTopic {
	return NewTopic{Name: name, Partitions: 2, ReplicationFactor: 1, Configs: []ConfigValue{{Name: tieredSetting, Value: " True"}}}
}

func (x *tiered) list() *RemoteList { return x.im.RemoteList(x.id, 0) }

// change applies a decision.
func (x *tiered) change(c RemoteChange) error {
	x.t.Helper()
	rs, err := ChangeRemote(x.im, &c)
	x.im = mustApply(x.t, x.im, rs)
	return err
}

func (x *tiered) checkSnapshot() {
	x.t.Helper()
	back, err := DecodeSnapshot(x.im.AppendSnapshot(nil))
	if err != nil || back.Hash() != x.im.Hash() || back.RemoteSegments() != x.im.RemoteSegments() || back.RemoteDrops() != x.im.RemoteDrops() {
		x.t.Fatalf("the snapshot of\n%s\ngives %v, %v", x.im, back, err)
	}
}

func (x *tiered) addition(base, end int64, epochs ...RemoteEpoch) *RemoteAddition {
	a := &RemoteAddition{RemoteSegmentRecord: RemoteSegmentRecord{x.id, 0, RemoteSegment{Base: base, End: end, Bytes: end - base, Name: uint64(end)}, epochs}}
	if l := x.list(); l != nil {
		a.Generation = l.Generation
	}
	return a
}

func (x *tiered) must(c RemoteChange) {
	x.t.Helper()
	if err := x.change(c); err != nil {
		x.t.Fatal(err)
	}
}

func (x *tiered) trim(start int64) {
	x.t.Helper()
	x.must(RemoteChange{Trim: &RemoteTrim{RemoteStartRecord: RemoteStartRecord{x.id, 0, start}}})
}

func (x *tiered) set(pairs ...string) ResourceResult {
	c := ResourceChange{Resource: Resource{TopicResource, "t"}}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		c.Changes = append(c.Changes, ConfigChange{Name: name, Value: value})
	}
	rs, results := AlterConfigs(x.im, []ResourceChange{c}, 1, &Rules{})
	x.im = mustApply(x.t, x.im, rs)
	return results[0]
}

// The packed list agrees with a plain slice, and earlier images do not change.
func TestRemoteListAgainstASlice(t *testing.T) {
	x, r := newTiered(t), rand.New(rand.NewPCG(effort.Seed(t), 1))
	var model []RemoteSegment
	start, end := int64(0), int64(0)
	for step := range effort.Pick(1500, 10_000) {
		before := x.list()
		segments := segmentsOf(before)
		if step < 600 || r.IntN(100) > 0 {
			a := x.addition(end, end+1+r.Int64N(5), RemoteEpoch{int32(step / 100), end})
			x.must(RemoteChange{Add: a})
			model, end = append(model, a.Segment), a.Segment.End
		} else {
			start += r.Int64N(2 + (end-start)*int64(1+r.IntN(4))/3)
			x.trim(start)
			model, end = slices.DeleteFunc(model, func(s RemoteSegment) bool { return s.End <= start }), max(end, start)
		}
		if !slices.Equal(segmentsOf(before), segments) {
			t.Fatalf("step %d has changed an earlier list", step)
		}
		if step%20 > 0 {
			continue
		}
		l, bytes := x.list(), int64(0)
		for _, s := range model {
			bytes += s.Bytes
		}
		if !slices.Equal(segmentsOf(l), model) || l.Start != start || l.End() != end || l.Bytes() != bytes || x.im.RemoteSegments() != len(model) {
			t.Fatalf("step %d: %s, want [%d,%d) with %d segments of %d bytes", step, l, start, end, len(model), bytes)
		}
		x.checkSnapshot()
	}
}

func segmentsOf(l *RemoteList) (all []RemoteSegment) {
	for i := range l.Len() {
		all = append(all, l.At(i))
	}
	return all
}

func TestOnlyTheLeaderContinuesAList(t *testing.T) {
	x := newTiered(t)
	first := x.addition(5, 10)
	x.must(RemoteChange{Add: first})
	stale := x.addition(10, 20)
	otherBucket := x.addition(10, 20)
	rival := x.addition(5, 10)
	stale.LeaderEpoch = 1
	otherBucket.Mark = "test/mark-1"
	rival.Segment.Name = 99
	for name, c := range map[string]struct {
		a    *RemoteAddition
		want error
	}{
		"a repetition": {first, nil}, "another epoch": {stale, wire.FencedLeaderEpoch}, "another bucket": {otherBucket, wire.InvalidUpdateVersion},
		"the same offsets": {rival, wire.InvalidUpdateVersion}, "a gap": {x.addition(11, 20), wire.InvalidUpdateVersion},
		"an overlap": {x.addition(9, 20), wire.InvalidUpdateVersion}, "no offsets": {x.addition(10, 10), wire.InvalidUpdateVersion},
	} {
		if err := x.change(RemoteChange{Add: c.a}); !errors.Is(err, c.want) || x.list().Len() != 1 || x.list().Start != 5 {
			t.Errorf("%s: %v, want %v; %s", name, err, c.want, x.list())
		}
	}
	x.im.remote.segments = MaxRemoteSegments
	if err := x.change(RemoteChange{Add: x.addition(10, 20)}); !errors.Is(err, wire.PolicyViolation) {
		t.Errorf("at the limit: %v", err)
	}
}

func TestEpochsOfARemoteList(t *testing.T) {
	x := newTiered(t)
	x.must(RemoteChange{Add: x.addition(0, 10, RemoteEpoch{1, 0}, RemoteEpoch{3, 4})})
	x.must(RemoteChange{Add: x.addition(10, 20, RemoteEpoch{3, 10}, RemoteEpoch{6, 15})})
	x.trim(2)
	l := x.list()
	if got := fmt.Sprint(l.EpochAt(1), l.EpochAt(2), l.EpochAt(14), l.EpochAt(19), l.EpochAt(20)); got != "-1 1 3 6 -1" {
		t.Errorf("epochs at offsets: %s", got)
	}
	for epoch, want := range map[int32]string{0: "0 2 true", 2: "1 4 true", 5: "3 15 true", 6: "-1 -1 false"} {
		if got := fmt.Sprint(l.EpochEnd(epoch)); got != want {
			t.Errorf("end of epoch %d: %s, want %s", epoch, got, want)
		}
	}
	if cut := l.Until(19); cut.End() != 10 || cut.Start != 2 || len(cut.Epochs) != 2 || !cut.valid() || !l.Until(9).valid() {
		t.Errorf("until 19: %s; until 9: %s", cut, l.Until(9))
	}
}

func TestDropsWaitUntilTheyAreForgotten(t *testing.T) {
	x := newTiered(t)
	for base := int64(0); base < 40; base += 10 {
		x.must(RemoteChange{Add: x.addition(base, base+10)})
	}
	want := func(drops ...RemoteDrop) {
		t.Helper()
		x.checkSnapshot()
		if !slices.Equal(x.list().Drops, drops) {
			t.Fatalf("drops %v, want %v", x.list().Drops, drops)
		}
	}
	x.trim(9)
	want()
	x.trim(10)
	x.trim(25)
	x.must(RemoteChange{Time: &RemoteTimeRecord{7}})
	x.trim(30)
	want(RemoteDrop{0, 0, 20, 20, 7}, RemoteDrop{0, 20, 30, 10, 0})
	x.must(RemoteChange{Forget: &RemoteForgetRecord{x.id, 0, 0, 20}})

	late := x.addition(40, 50)
	if r := x.set(tieredSetting + "=false"); r.Code != wire.InvalidConfig || x.list().Len() != 1 {
		t.Fatalf("tiering ends without %s: %v", deleteOnDisableSetting, r)
	}
	x.set(tieredSetting+"=false", deleteOnDisableSetting+"=true")
	x.set(tieredSetting + "=true")
	if err := x.change(RemoteChange{Add: late}); !errors.Is(err, wire.InvalidUpdateVersion) {
		t.Errorf("an upload into the folder of the old generation: %v", err)
	}
	x.must(RemoteChange{Add: x.addition(35, 50)})
	x.im = mustApply(t, x.im, []Record{RemoveTopicRecord{x.id}})
	want(RemoteDrop{0, 0, math.MaxInt64, 20, 0}, RemoteDrop{1, 0, math.MaxInt64, 15, 0})
	for partition := range int32(2) { // the second one may have the objects of failed uploads
		for generation := range int32(2) {
			if x.im.RemoteList(x.id, partition) == nil {
				t.Fatalf("the list of partition %d is gone before generation %d is forgotten", partition, generation)
			}
			x.must(RemoteChange{Forget: &RemoteForgetRecord{x.id, partition, generation, math.MaxInt64}})
		}
	}
	if x.im.remote.lists.count+x.im.RemoteDrops()+x.im.RemoteSegments() != 0 {
		t.Errorf("left:\n%s", x.im)
	}
}

func TestMarkOfABucketWithSegmentsStays(t *testing.T) {
	x := newTiered(t)
	x.must(RemoteChange{Mark: &BucketMarkChange{"", "test/a"}})
	x.must(RemoteChange{Mark: &BucketMarkChange{"", "test/b"}})
	a := x.addition(0, 10)
	a.Mark = "test/a"
	x.must(RemoteChange{Add: a})
	x.must(RemoteChange{Mark: &BucketMarkChange{"test/a", "test/c"}})
	x.checkSnapshot()
	if x.im.BucketMark() != "test/a" {
		t.Errorf("mark %s", x.im.BucketMark())
	}
}

func TestTieringNeedsItsLevel(t *testing.T) {
	if level := newTiered(t).im.Level(); level != BucketLevel {
		t.Errorf("a single node with a tiered topic has level %d", level)
	}
	random := rand.New(rand.NewPCG(1, 1)).Uint64
	older := mustApply(t, cluster(t, 3), RaiseLevelAlone(Empty()))
	if rs, results := CreateTopics(older, []NewTopic{tieredTopic("t")}, &Rules{}, random); rs != nil || results[0].Message != bucketNeedsUpgrade {
		t.Errorf("at level 3: %v", results)
	}
	if rs, results := CreateTopics(cluster(t, 1), []NewTopic{tieredTopic(OffsetsTopic)}, &Rules{}, random); rs != nil || results[0].Code != wire.InvalidConfig {
		t.Errorf("an internal topic: %v", results)
	}
}
