package quorum

import (
	"testing"
	"time"
)

func withLongTimeouts(t *testing.T) *sim {
	s := newSim(t, 1, 3)
	for _, n := range s.nodes {
		n.o.LeaderTimeout = 5 * time.Second
		n.o.ElectionTimeout = 2 * time.Second
		n.o.ElectionBackoff = 300 * time.Millisecond
		n.start()
	}
	s.decided()
	s.run(500)
	return s
}

func (s *sim) isolate(n *simNode) {
	for _, other := range s.nodes {
		s.cut[[2]int{n.at, other.at}] = true
		s.cut[[2]int{other.at, n.at}] = true
	}
}

func TestASilentLeaderStaysForTheConfiguredTime(t *testing.T) {
	s := withLongTimeouts(t)
	old := s.leader()
	s.isolate(old)
	s.run(4800)
	if s.leader() != old {
		t.Fatal("the leader has changed before its timeout")
	}
	s.run(700)
	if s.leader() == old || s.leader() == nil {
		t.Fatal("no other voter leads after the timeout and the backoff")
	}
}

func TestACandidateWaitsForTheConfiguredTime(t *testing.T) {
	s := withLongTimeouts(t)
	n := s.follower()
	s.isolate(n)
	s.run(6000)
	if wait := n.v.due - n.v.heard; wait < 2000 || wait >= 2300 {
		t.Fatalf("the next election follows after %d ms", wait)
	}
}
