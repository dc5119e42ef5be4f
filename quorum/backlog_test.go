package quorum

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
)

// slowDisk is the state of a simulated disk whose writes may take long.
type slowDisk struct {
	until int64  // time before which no write ends
	job   func() // write that runs in the background
}

// runWrite implements environment.runWrite. The files change when the write ends.
func (n *simNode) runWrite(job func()) bool {
	if n.slow.until <= n.s.now {
		job()
		return true
	}
	n.slow.job = job
	n.endWriteLater(n.v.disk)
	return false
}

func (n *simNode) endWriteLater(d *disk) {
	n.s.after(1, func() {
		switch {
		case n.v == nil || n.v.disk != d || n.slow.job == nil:
		case n.slow.until > n.s.now || n.busy > n.s.now:
			n.endWriteLater(d)
		default:
			n.turn(func() {
				if n.slow.job != nil {
					n.awaitWrite()
					n.v.written()
				}
			})
		}
	})
}

func (n *simNode) awaitWrite() {
	job := n.slow.job
	n.slow.job = nil
	job()
}

// stallDisks lets random disks stand still, until the faults end.
func (s *sim) stallDisks() {
	if !s.faults {
		return
	}
	n := s.nodes[s.rand.IntN(len(s.nodes))]
	if leader := s.leader(); leader != nil && s.rand.IntN(3) == 0 {
		n = leader
	}
	n.slow.until = s.now + s.rand.Int64N([]int64{30, 300, 2000}[s.rand.IntN(3)])
	s.note("the disk of node %d stands still until %d", n.id, n.slow.until)
	s.after(s.rand.Int64N(400), s.stallDisks)
}

// The properties of TestSimulatedQuorums also hold while voters continue without their disks.
func TestSimulatedQuorumsWithSlowDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	ahead := 0
	for seed := uint64(1); seed <= uint64(*simSeeds) && !t.Failed(); seed++ {
		s := newSim(t, seed, 3+2*int(seed/3%2))
		for _, n := range s.nodes {
			s.after(s.rand.Int64N(50), n.start)
		}
		s.faults = true
		s.after(1000, s.fault)
		s.after(700, s.stallDisks)
		s.after(100, func() { s.client(20) })
		if seed%2 == 0 {
			s.after(500, s.operate)
		}
		for range effort.Pick(100, 300) {
			s.run(100)
			for _, n := range s.nodes {
				if n.v != nil && n.v.applied > n.v.disk.flushed() {
					ahead++
				}
			}
		}
		s.heal()
		s.run(7000)
		s.settleDown()
	}
	if ahead == 0 && !t.Failed() {
		t.Error("that was no test: no voter has applied an entry before its disk had it")
	}
}

const never = 1 << 40

func (s *sim) follower() *simNode {
	for _, n := range s.nodes {
		if n != s.leader() {
			return n
		}
	}
	return nil
}

func TestAFollowerWithAStuckDiskAppliesDecisions(t *testing.T) {
	s := calm(t, 3)
	s.run(2000)
	sick := s.follower()
	sick.slow.until = never
	durable := sick.v.disk.flushed()
	for range 20 {
		s.decided()
	}
	end := s.leader().v.applied
	s.until("the follower has applied the decisions", func() bool { return sick.v.applied == end })
	if flushed := sick.v.disk.flushed(); flushed != durable {
		t.Errorf("the stuck disk has come from entry %d to %d", durable, flushed)
	}
	if acknowledged := s.leader().v.contacts[sick.v.id].end; acknowledged > durable {
		t.Errorf("the follower has acknowledged entry %d, but its disk ends at %d", acknowledged, durable)
	}
	sick.slow.until = 0
	s.until("the follower acknowledges the decisions", func() bool { return s.leader().v.contacts[sick.v.id].end == end })
	if sick.v.disk.flushed() != end {
		t.Errorf("its disk ends at entry %d, not %d", sick.v.disk.flushed(), end)
	}
}

// A follower that has missed entries gets them from a new leader, although it acknowledges nothing.
func TestAFollowerWithAStuckDiskCatchesUp(t *testing.T) {
	s := calm(t, 3)
	s.run(2000)
	old, sick := s.leader(), s.follower()
	sick.slow.until = never
	s.decided()
	s.cut[[2]int{old.at, sick.at}] = true
	s.decided()
	old.turn(old.v.resign)
	s.until("another leader", func() bool { return s.leader() != nil && s.leader() != old })
	s.decided()
	end := s.leader().v.applied
	s.until("the follower has applied the decisions", func() bool { return sick.v.applied == end })
}

func TestALeaderWithAStuckDiskCommitsAndHandsOver(t *testing.T) {
	s := calm(t, 3)
	s.run(2000)
	sick, began := s.leader(), s.now
	sick.slow.until = never
	s.decided()
	if s.leader() != sick || s.now-began > 20 {
		t.Errorf("the decision has taken %d ms, and node %d leads in place of %d", s.now-began, s.leader().id, sick.id)
	}
	s.until("another leader", func() bool { return s.leader() != nil && s.leader() != sick })
	if took := s.now - began; took >= sick.v.election() {
		t.Errorf("the handover has taken %d ms, as long as an election", took)
	}
	for range 3 {
		s.decided()
		end := s.leader().v.applied
		s.until("the old leader has applied the decision", func() bool { return sick.v.applied == end })
	}
}

// One disk is no majority, whichever two others are stuck.
func TestTwoStuckDisksCommitNothing(t *testing.T) {
	for _, leaderIsStuck := range []bool{false, true} {
		s := calm(t, 3)
		s.run(2000)
		leader, well := s.leader(), s.leader()
		if leaderIsStuck {
			well = s.follower()
		}
		for _, n := range s.nodes {
			if n != well {
				n.slow.until = s.now + 3000
			}
		}
		answered := false
		s.propose(leader, func(err error) { answered = err == nil })
		s.run(2900)
		if answered || s.leader() != leader {
			t.Errorf("answered %v; node %d leads in place of %d", answered, s.leader().id, leader.id)
		}
		s.until("the answer", func() bool { return answered })
	}
}

// demote demotes nodes, and waits until all running voters know that.
func (s *sim) demote(nodes ...*simNode) {
	s.t.Helper()
	var records []meta.Record
	for _, n := range nodes {
		records = append(records, meta.Demotion{Node: n.id, Step: meta.DemotedFromISRs})
	}
	knows := func(im *meta.Image) bool { return im.Demotion(nodes[0].id).Active() }
	s.settled(knows, func(*meta.Image) ([]meta.Record, error) { return records, nil }, func() {})
	s.until("the demotion", func() bool {
		return !slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.v != nil && !knows(n.v.image) })
	})
}

func TestADemotedLeaderHandsOverToAWellVoter(t *testing.T) {
	s := calm(t, 5)
	s.run(500)
	old, began := s.leader(), s.now
	well := s.follower()
	s.demote(slices.DeleteFunc(slices.Clone(s.nodes), func(n *simNode) bool { return n == well })...)
	s.until("the well voter leads", func() bool { return s.leader() == well })
	if took := s.now - began; took >= old.v.election() {
		t.Errorf("the handover has taken %d ms, as long as an election", took)
	}
}

func TestALeaderStaysIfAllVotersAreDemoted(t *testing.T) {
	s := calm(t, 3)
	leader, term := s.leader(), s.leader().v.term
	s.demote(s.nodes...)
	s.run(5000)
	if s.leader() != leader || leader.v.term != term {
		t.Errorf("node %d leads in term %d, in place of node %d in term %d", s.leader().id, s.leader().v.term, leader.id, term)
	}
}

// A demoted voter lets a well one win, both after a timeout and after a known death.
func TestADemotedVoterIsNotElected(t *testing.T) {
	for seed := range uint64(8) {
		s := newSim(t, seed, 3)
		for _, n := range s.nodes {
			n.start()
		}
		s.decided()
		dead, sick := s.leader(), s.follower()
		s.demote(sick)
		s.run(200)
		dead.life++
		dead.v = nil
		for _, n := range s.nodes {
			if n != dead && seed%2 == 0 {
				n.turn(func() { n.v.died(dead.id) })
			}
		}
		s.until("another leader", func() bool { return s.leader() != nil })
		if s.leader() == sick {
			t.Errorf("seed %d: the demoted voter leads", seed)
		}
	}
}
