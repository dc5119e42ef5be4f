package meta

import (
	"testing"

	"github.com/millrace/millrace/wire"
)

func (c *compared) breakPaths(paths ...Path) {
	c.rules.Paths = paths
	c.apply(AvoidBrokenPaths(c.im, &c.rules), nil)
}

func TestPartitionsAvoidBrokenPaths(t *testing.T) {
	for _, x := range []struct {
		minISR int
		paths  BrokenPaths
		want   string
	}{
		{2, BrokenPaths{{2, 3}}, "1 [1 2 3] [1 2 3] none"},
		{2, BrokenPaths{{2, 1}}, "1 [1 2 3] [1 3] none"},
		{1, BrokenPaths{{1, 2}, {1, 3}}, "2 [1 2 3] [2 3] none"},
		{3, BrokenPaths{{1, 2}}, "3 [1 2 3] [1 2 3] none"},
		{2, BrokenPaths{{1, 2}, {1, 3}, {2, 3}}, "1 [1 2 3] [1 2 3] none"},
	} {
		c := newCompared(t, NewestLevel, x.minISR)
		c.breakPaths(x.paths...)
		c.expectHandover(x.want)
		c.electPreferred()
		c.expectHandover(x.want)
	}
}

func TestALeaderThatLosesItsPathsInTurnIsReplaced(t *testing.T) {
	c := newCompared(t, NewestLevel, 2)
	c.breakPaths(Path{1, 2})
	if code := c.askForISR(c.partition(), false, 1, 2, 3); code != wire.IneligibleReplica {
		t.Fatalf("the return of a replica over a broken path gets %v", code)
	}
	c.breakPaths(Path{1, 2}, Path{1, 3})
	c.askForISR(c.partition(), false, 2, 3)
	c.expectHandover("3 [1 2 3] [2 3] none")
}

func TestAPathCountsOnlyBetweenBrokersWithSteadyHeartbeats(t *testing.T) {
	c, s := newCompared(t, NewestLevel, 2), NewSessions(1000, 0)
	one, both := []int32{1}, []int32{1, 2}
	for _, step := range []struct {
		ms      int64
		senders []int32
		want    int
	}{{5000, one, 0}, {steadyAfter + gatherFor, both, 0}, {100, both, 1}, {1000, one, 0}, {1000, both, 0}} {
		var broken BrokenPaths
		for end := c.now + step.ms; c.now < end; c.now += 100 {
			for _, id := range step.senders {
				s.Touch(c.im, &Heartbeat{Broker: id, Epoch: c.im.Broker(id).Epoch, Unreachable: []int32{2}}, c.now)
			}
			broken = s.BrokenPaths(c.im, c.now)
		}
		if len(broken) != step.want {
			t.Fatalf("at %d ms the broken paths are %v, want %d", c.now, broken, step.want)
		}
	}
}
