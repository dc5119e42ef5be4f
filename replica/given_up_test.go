package replica

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
)

func TestAFollowerStoresTheTimeOfALossBeforeFurtherRecords(t *testing.T) {
	x := newTrio(t)
	expect := func(want int64) {
		t.Helper()
		if got := engine.GivenUp(x.partition(2).Log()); got != want {
			t.Fatalf("the follower has the time %d, want %d", got, want)
		}
	}
	giveUp := func(timeMs int64) {
		x.check(engine.InheritGivenUp(x.partition(1).Log(), timeMs))
		x.put(0, "k", "v")
		x.copy(2, everything)
		x.compare(2)
	}
	giveUp(100)
	expect(0) // an earlier release would close the stream

	x.apply(meta.FirstLevel(x.image, 3)...)
	x.copy(2, everything)
	expect(100)
	giveUp(200)
	expect(200)

	x.powerCut(2)
	x.whenReady(x.partition(2).Open)
	expect(200)

	x.check(x.partition(2).resetTo(0))
	giveUp(200)
	expect(200)
}

// An offline repair of the follower may have given up the records that the leader lacks.
func TestALeaderTakesTheTimeOfALossWithAPiece(t *testing.T) {
	x := newTrio(t)
	x.apply(meta.FirstLevel(x.image, 3)...)
	for range 12 {
		x.put(0, "k", "v")
	}
	x.copy(2, everything)

	x.disconnect(2)
	second := x.partition(1).Log().SegmentEnd(0)
	x.check(x.nodes[1].dir.Close(true))
	x.check(x.nodes[1].disk.Remove(fmt.Sprintf("/d/t-0/%020d.log", second)))
	x.start(1)
	x.copy(2, everything)
	x.check(engine.InheritGivenUp(x.partition(2).Log(), 100))
	x.partition(1).repairSoon()
	x.copy(2, everything)
	if log := x.partition(1).Log(); log.Damaged() || engine.GivenUp(log) != 100 {
		t.Errorf("the leader has the time %d; damaged: %v", engine.GivenUp(log), log.Damaged())
	}
}

func TestTheTimeOfALossSpreadsFromAFollower(t *testing.T) {
	x := newTrio(t)
	x.put(0, "k", "v")
	for i, event := range []func(){
		func() { x.apply(meta.FirstLevel(x.image, 3)...) },
		func() { x.disconnect(2) },
	} {
		x.copy(2, everything)
		x.copy(3, everything)
		want := int64(100 + i)
		x.check(engine.InheritGivenUp(x.partition(2).Log(), want))
		event()
		x.copy(2, everything)
		x.copy(3, everything)
		if got := engine.GivenUp(x.partition(3).Log()); got != want {
			t.Errorf("the other follower has the time %d, want %d", got, want)
		}
	}
}
