package replica

import (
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
	giveUp(200)
	expect(200)

	x.powerCut(2)
	x.whenReady(x.partition(2).Open)
	expect(200)

	x.check(x.partition(2).resetTo(0))
	giveUp(150)
	expect(200)
}
