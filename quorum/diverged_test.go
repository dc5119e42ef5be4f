package quorum

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"go.etcd.io/raft/v3/raftpb"
)

// forkedHistory describes three voters of which one was down while the other two decided. Then one
// of those two returns from a snapshot of its volume, together with the voter that was down.
type forkedHistory struct {
	leaderWasDown bool // both histories then begin with an election, and so use the same term
	lost, later   int  // the numbers of decisions in the first and in the second history
	stopsCleanly  bool // the last voter of the first history stores its commit index
	electsAgain   bool // the second history has another election before that voter returns
}

// run returns the voter that has the first history. It is halted.
func (h forkedHistory) run(t *testing.T) (s *sim, survivor *simNode) {
	s = calm(t, 3)
	s.run(100)
	down, restored, survivor := s.roles()
	if !h.leaderWasDown {
		down, restored = restored, down
	}
	if err := survivor.v.remember(); err != nil {
		t.Fatal(err)
	}
	backup := restored.backup()
	down.halt()
	for range h.lost {
		s.decided()
	}
	s.run(200)
	firstTerm := survivor.v.term
	if h.stopsCleanly {
		survivor.v.noteLastCommit()
	}
	survivor.halt()
	survivor.diverged = true
	restored.halt()
	restored.restore(backup, false)
	clear(s.committed)
	clear(s.hashes)
	clear(s.leaders)
	clear(s.votes)
	s.run(500)
	restored.start()
	down.start()
	s.until("a leader", func() bool { return s.leader() != nil })
	if sameTerm := s.leader().v.term == firstTerm; sameTerm != h.leaderWasDown {
		t.Fatalf("that was no test: the histories have the terms %d and %d", firstTerm, s.leader().v.term)
	}
	for range h.later {
		s.decided()
	}
	if h.electsAgain {
		leader := s.leader()
		leader.halt()
		leader.start()
		s.decided()
	}
	return s, survivor
}

// expectRefusal starts a voter twice. It must stop each time, and keep its log.
func expectRefusal(t *testing.T, s *sim, n *simNode) {
	t.Helper()
	before := ReadCopy(n.fs, dataDir)
	for range 2 {
		n.refusal = nil
		n.start()
		s.run(500)
		s.decided()
		s.run(500)
		if n.refusal == nil || !strings.Contains(n.refusal.Error(), "restored from older copies") {
			t.Fatalf("the voter with the first history: %v", n.refusal)
		}
		n.halt()
	}
	if after := ReadCopy(n.fs, dataDir); after.End != before.End || after.Image.Hash() != before.Image.Hash() {
		t.Errorf("the log of the voter ended at %d, and ends at %d", before.End, after.End)
	}
}

func TestAVoterRefusesAnotherHistoryOfTheSameTerm(t *testing.T) {
	for _, later := range []int{0, 2, 3, 6} {
		for variant := range 4 {
			h := forkedHistory{leaderWasDown: true, lost: 3, later: later, stopsCleanly: variant&1 != 0, electsAgain: variant&2 != 0}
			t.Run(fmt.Sprintf("%+v", h), func(t *testing.T) {
				s, survivor := h.run(t)
				expectRefusal(t, s, survivor)
			})
		}
	}
}

// The voter has crashed, so its commit index on disk is older than the decisions that it has
// applied.
func TestAVoterRefusesALeaderWithoutItsLastDecisionsAfterACrash(t *testing.T) {
	for _, h := range []forkedHistory{{lost: 1}, {lost: 3, later: 6}, {lost: 1, later: 2, electsAgain: true}} {
		t.Run(fmt.Sprintf("%+v", h), func(t *testing.T) {
			s, survivor := h.run(t)
			expectRefusal(t, s, survivor)
		})
	}
}

// Voters that note their applied entries crash among all other faults, and none refuses a leader.
func TestNoVoterRefusesALeaderWithoutARestore(t *testing.T) {
	effort.Costly(t)
	for seed := uint64(1); seed <= uint64(*simSeeds) && !t.Failed(); seed++ {
		s := newSim(t, seed, 3+2*int(seed%2))
		var register func()
		register = func() {
			for _, n := range s.nodes {
				n.turn(func() { n.v.remembered = true })
			}
			s.after(100, register)
		}
		for _, n := range s.nodes {
			n.start()
		}
		register()
		s.faults = true
		s.after(1000, s.fault)
		s.after(100, func() { s.client(20) })
		s.run(15_000)
		s.heal()
		s.run(5000)
		s.settleDown()
	}
}

// A ballot without a later applied entry has the bytes of earlier releases.
func TestABallotWithAndWithoutAnAppliedEntry(t *testing.T) {
	for _, origin := range []uint64{0, 9} {
		b := ballot{term: 2, commit: 5, origin: origin, voters: []voterID{{id: 1}}}
		old := b.append(nil, 1)
		for _, row := range []struct{ stored, read entryID }{{}, {stored: entryID{2, 5}}, {entryID{2, 6}, entryID{2, 6}}} {
			b.applied = row.stored
			page := b.append(nil, 1)
			_, back, ok := parseBallot(page)
			if !ok || back.applied != row.read || back.origin != origin || bytes.Equal(page, old) != (row.read == entryID{}) {
				t.Errorf("%+v comes back as %+v", b, back)
			}
		}
	}
}

// A leader of an earlier release sends no checksums, but its entries can be compared.
func TestAVoterRefusesAnotherHistoryWithoutChecksums(t *testing.T) {
	s, survivor := forkedHistory{leaderWasDown: true, lost: 3, later: 6}.run(t)
	leader := s.leader()
	leader.v.send = func(to int32, message []byte) {
		r, err := parseMessage(message)
		if err == nil && r.message.GetType() == raftpb.MsgApp {
			r.message.Context = nil
			message, err = appendMessage(nil, r.from, r.to, r.message)
		}
		if err != nil {
			t.Fatal(err)
		}
		leader.Send(to, message)
	}
	expectRefusal(t, s, survivor)
}
