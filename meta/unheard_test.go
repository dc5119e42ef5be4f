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

func TestARunningFollowerLetsItsRunningLeaderReportFirst(t *testing.T) {
	c := newCompared(t, NewestLevel, 1)
	c.crash(3)
	c.sessions = NewSessions(1<<40, 0)
	c.logs = map[int32]LogEnd{2: logOf(0, 5)}
	c.fenceUnheard(3)
	c.pass(0)
	if p := c.partition(); p.Leader != NoLeader {
		t.Fatalf("the records with acks=1 are given up: %v", p)
	}
	c.beat(1, logOf(0, 6))
	c.expect(1)
}

func TestANewControllerAwaitsFirstHeartbeatsForPartOfASession(t *testing.T) {
	c := newCompared(t, NewestLevel, 1)
	s := NewSessions(900, 0)
	s.Forget(2)
	s.Forget(3)
	for now := int64(0); now < 900; now += 100 {
		if got := s.AwaitsFirstHeartbeat(c.im, now); got != (now < 600) {
			t.Errorf("after %d ms the result is %t", now, got)
		}
	}
	s = NewSessions(900, 0)
	s.Forget(2)
	s.Forget(3)
	s.Touch(c.im, &Heartbeat{Broker: 1, Epoch: c.im.Broker(1).Epoch}, 0)
	if s.AwaitsFirstHeartbeat(c.im, 0) {
		t.Error("the controller waits, although each broker was heard or has ended")
	}
}
