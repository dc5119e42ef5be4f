package meta

import (
	"slices"
	"testing"
)

func (c *compared) fenceUnheard(id int32) {
	c.apply(c.sessions.Fence(c.im, []*Broker{c.im.Broker(id)}, &c.rules), nil)
}

func TestTwoOfThreeGoOnWithAMinimumOfOne(t *testing.T) {
	for _, fencedFirst := range [][]int32{nil, {3}, {1, 2, 3}} {
		c := newCompared(t, NewestLevel, 1)
		c.crash(1, 2, 3)
		for _, id := range fencedFirst {
			c.fenceUnheard(id)
		}
		c.start(1, logOf(0, 4))
		c.start(2, logOf(0, 5))
		c.fenceUnheard(3)
		c.pass(leadWait)
		c.expect(2, 3)
	}
}

func TestOnlyTheLastMemberLeadsAloneWithAMinimumOfOne(t *testing.T) {
	for id, leader := range map[int32]int32{1: NoLeader, 2: NoLeader, 3: 3} {
		c := newCompared(t, NewestLevel, 1)
		c.crash(1, 2, 3)
		for _, fenced := range []int32{1, 2, 3} {
			c.fenceUnheard(fenced)
		}
		c.start(id, logOf(0, 5))
		c.pass(longWait)
		if got := c.partition(); got.Leader != leader {
			t.Errorf("broker %d has returned: %v", id, got)
		}
		if waits := c.ends.Waits(); leader == NoLeader && (len(waits) != 1 || waits[0].Reason != NoEligibleReplica) {
			t.Errorf("broker %d has returned, and the waits are %v", id, waits)
		}
	}
}

func TestAMemberThatWasHeardMayHaveCommittedAlone(t *testing.T) {
	c := newCompared(t, NewestLevel, 1)
	for id := int32(1); id <= 3; id++ {
		c.crash(id)
		c.fenceUnheard(id)
		if p := c.partition(); id < 3 && (p.Leader != id+1 || p.Comparison != nil) {
			t.Fatalf("the failover of broker %d is not immediate: %v", id, p)
		}
	}
	c.start(1, logOf(0, 5))
	c.start(2, logOf(0, 5))
	c.pass(longWait)
	c.expect(NoLeader)
}

func TestUnheardMembersThatRunLeadAtOnce(t *testing.T) {
	c := newCompared(t, NewestLevel, 1)
	c.crash(1)
	c.sessions = NewSessions(1<<40, 0)
	c.fenceUnheard(1)
	c.pass(0)
	c.expect(2)
}

func TestAReplicaIsOutdatedUntilItHasCaughtUpWithAnUncleanLeader(t *testing.T) {
	for level, want := range map[int16][]int32{outdatedLevel - 1: nil, outdatedLevel: {1, 3}} {
		c := newCompared(t, level, 1)
		c.stop(3, 2, 1)
		c.start(1, LogEnd{LostEnd: true, CommittedTo: 9})
		c.start(2, logOf(0, 5))
		c.start(3, logOf(0, 4))
		p := c.partition()
		if p.Leader != 2 || !slices.Equal(p.comparison().Outdated, want) || (want != nil && p.EpochBeforeLoss(1) != p.LeaderEpoch-1) {
			t.Errorf("level %d: %v", level, p)
		}
		c.join(1)
		if p := c.partition(); p.EpochBeforeLoss(1) != p.LeaderEpoch {
			t.Errorf("level %d: %v", level, p)
		}
	}
}
