package quorum

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/cluster/quorumfile"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// recovery is the state of a voter whose directory may be an older copy of itself. Such a voter has
// forgotten votes and acknowledgements on which others rely. It notices that in two ways: the
// ballot is in another file than the one that it was written to, or a leader counts on entries that
// the log lacks. A recovery has these steps:
//
//  1. The voter asks all other voters for their terms and the ends of their logs. It does not vote
//     until all have responded.
//  2. It enters a term above all responses. Each of its forgotten votes went to one of these
//     voters, so it has never voted in that term. The leader steps down, and its successor does not
//     count on the forgotten acknowledgements.
//  3. It votes only for a candidate whose log is as complete as those of all other voters.
//  4. The recovery ends when it has applied an entry of a term above the responses. Its log then
//     has all committed entries again.
//
// The question is a pre-vote for term 1, which changes nothing in its receiver. Older releases
// refuse it with their term, and tell the end of their log in their own pre-votes.
type recovery struct {
	began, asked int64
	warned       bool
	why          string             // the reason for the recovery, for the log
	fence        uint64             // the highest term in which this voter may have taken part
	heard        map[uint64]bool    // Raft ids of the members whose term is known
	ends         map[uint64]entryID // last entry of each member's log, by Raft id
}

// recoveryContext marks the question of a recovery and its response.
var recoveryContext = []byte("recovery")

// aheadContext marks the leader's reply to a member that has committed more entries than the leader
// has. Older releases ignore it, as each response to a pre-vote that they have not asked for.
var aheadContext = []byte("ahead")

// entryID identifies an entry of the log.
type entryID struct{ term, index uint64 }

func (e entryID) before(other entryID) bool {
	return e.term < other.term || (e.term == other.term && e.index < other.index)
}

// lastEntry returns the last entry of this voter's log. A disk error stops the voter.
func (v *voter) lastEntry() entryID {
	term, err := v.disk.Term(v.disk.known)
	if err != nil {
		panic(&storageError{err})
	}
	return entryID{term, v.disk.known}
}

// startAsCopy notes which part of the log is from the runs of this directory. In a copy it then stores
// the mark, before any entry of the leader arrives, and begins the recovery.
func (v *voter) startAsCopy() error {
	b := &v.disk.ballot
	b.ownEnd = v.image.Index() + 1
	if v.sole {
		b.ownEnd = math.MaxInt64 // no other node adds entries
	} else if origin := b.ballot.origin; origin&copyMark != 0 {
		b.ownEnd = min(b.ownEnd, int64(origin&^copyMark))
	}
	v.status.ownEnd = b.ownEnd
	switch {
	case v.sole:
		return nil
	case v.refetches:
		v.beginRecovery("its metadata log was damaged or lost")
	case b.copied && b.ballot.origin&copyMark != 0:
		v.beginRecovery("the recovery after damage or a restore has not ended yet")
	case b.copied:
		v.beginRecovery("this directory may be an older copy: " + ballotName + " is not the file that this node has written")
	case (b.slotDamaged || v.o.Dir.JournalWasDamaged()) && !v.o.TrustCopy:
		v.beginRecovery("its latest votes or entries may have been in a damaged part of " + ballotName + " or of the journal")
	case v.missedVoters():
		v.beginRecovery("another node knows voters that this log lacks")
	default:
		return nil
	}
	return b.save(b.ballot)
}

// missedVoters reports whether this voter is the only one in its log, although others vote by now. It
// would elect itself at once, in a term that it may have used before, and write a second history.
func (v *voter) missedVoters() bool {
	cluster := v.image.ClusterID()
	return len(v.voterIDs()) == 1 && v.votes() && cluster != "" && v.o.OthersVote != nil && v.o.OthersVote(cluster)
}

// beginRecovery starts a recovery. The ballot keeps a mark, so that a restart repeats it.
func (v *voter) beginRecovery(why string) {
	v.recovery = &recovery{why: why, began: -1, fence: v.term, heard: map[uint64]bool{}, ends: map[uint64]entryID{}}
	v.disk.ballot.copied = true
	v.status.restored.Store(true)
	v.o.Log.Warn("this node may have lost votes or metadata entries; it does not vote until all other voters have responded", "dir", v.o.Path, "why", why)
}

// witnesses returns the members that a recovery must hear. These are the other voters. Without a
// leader the image may be outdated, so members that act as voters count, too.
func (v *voter) witnesses() []uint64 {
	ids := v.voterIDs()
	if v.presentVoters != nil && !v.remembered {
		ids = slices.Clone(v.presentVoters) // The image is from a part of the log.
	}
	if v.leader == raft.None {
		ids = slices.AppendSeq(ids, maps.Keys(v.recovery.heard))
		slices.Sort(ids)
	}
	return slices.DeleteFunc(slices.Compact(ids), func(id uint64) bool { return id == v.id })
}

// listening reports whether the recovery is younger than two election timeouts. A leader that has
// been replaced steps down within that time.
func (v *voter) listening() bool {
	return v.recovery.began < 0 || v.now-v.recovery.began < 2*v.election()
}

// heardAll reports whether the terms of all witnesses are known. A voter that knows no other voters
// listens first, because some may have joined since the copy was made.
func (v *voter) heardAll() bool {
	ids := v.witnesses()
	if len(v.voterIDs()) == 1 && v.votes() && v.listening() {
		return false
	}
	return !slices.ContainsFunc(ids, func(id uint64) bool { return !v.recovery.heard[id] })
}

// mayElect reports whether this voter may vote for a candidate whose log ends with that entry.
func (v *voter) mayElect(last entryID) bool {
	if v.recovery == nil {
		return true
	}
	if v.majorityForgot() {
		return false
	}
	return v.heardAll() && v.raft.BasicStatus().GetTerm() > v.recovery.fence && !slices.ContainsFunc(v.witnesses(), func(id uint64) bool {
		end, known := v.recovery.ends[id]
		return !known || last.before(end)
	})
}

// tickRecovery repeats the questions of a recovery and takes its next step.
func (v *voter) tickRecovery() {
	r := v.recovery
	if r.began < 0 {
		r.began, r.asked = v.now, v.now-v.heartbeat
	}
	if v.now-r.asked >= v.heartbeat {
		r.asked = v.now
		var silent []int32
		for _, id := range v.witnesses() {
			if _, known := r.ends[id]; !known {
				v.sendMessage(&raftpb.Message{Type: raftpb.MsgPreVote.Enum(), From: new(v.id), To: new(id), Term: new(uint64(1)), Context: recoveryContext})
			}
			if !r.heard[id] {
				silent = append(silent, nodeID(id))
			}
		}
		v.status.awaited.Store(&silent)
		if silent != nil && !r.warned && v.now-r.began >= 4*v.election() {
			r.warned = true
			v.o.Log.Warn("this node does not vote until these voters have responded", "voters", silent, "why", r.why)
		}
	}
	v.advanceRecovery()
}

// advanceRecovery enters the new term, or ends the recovery, when all witnesses have responded.
func (v *voter) advanceRecovery() {
	if !v.heardAll() {
		return
	}
	v.leaveTerm(v.recovery.fence)
	if term, err := v.disk.Term(v.applied); err == nil && term > v.recovery.fence {
		v.recovery = nil
		v.status.awaited.Store(nil)
		v.o.Log.Info("the metadata log of this node is complete again", "offset", v.applied)
		v.removeCopyMark()
	}
}

// leaveTerm makes this voter a follower in a term above the given one, unless it is above already.
func (v *voter) leaveTerm(term uint64) {
	if v.raft.BasicStatus().GetTerm() > term {
		return
	}
	if err := v.raft.Step(&raftpb.Message{Type: raftpb.MsgForgetLeader.Enum(), Term: new(term + 1)}); err != nil {
		v.die(fmt.Errorf("recovery: %w", err))
	}
	v.campaignAfter(v.leaderTimeout)
}

// remember implements Quorum.Remember.
func (v *voter) remember() error {
	v.remembered = true
	v.disk.ballot.ownEnd = v.image.Index() + 1
	v.removeCopyMark()
	if v.disk.ballot.copied {
		return v.saveCommit()
	}
	return v.noteCommit()
}

// removeCopyMark removes the mark from the ballot after the recovery and after Quorum.Remember. So a
// start that ends before the broker has registered leaves the mark for the next one.
func (v *voter) removeCopyMark() {
	if b := &v.disk.ballot; b.copied && v.recovery == nil && v.remembered {
		b.copied = false
		_ = v.saveCommit() // on a full disk the mark stays until the next vote
	}
}

// screen inspects a message before Raft gets it. It returns false if Raft must not get it.
func (v *voter) screen(m *raftpb.Message) bool {
	kind, from := m.GetType(), m.GetFrom()
	marked := bytes.Equal(m.GetContext(), recoveryContext)
	if marked && kind == raftpb.MsgPreVote {
		last := v.lastEntry()
		v.sendMessage(&raftpb.Message{Type: raftpb.MsgPreVoteResp.Enum(), From: new(v.id), To: new(from), Term: new(v.raft.BasicStatus().GetTerm()),
			Reject: new(true), LogTerm: new(last.term), Index: new(last.index), Context: recoveryContext})
		return false
	}
	if kind == raftpb.MsgPreVoteResp && bytes.Equal(m.GetContext(), aheadContext) {
		if m.GetIndex() < v.applied {
			v.refuseLeader(from)
		}
		return false
	}
	end := entryID{m.GetLogTerm(), m.GetIndex()}
	asksForVote := kind == raftpb.MsgPreVote || kind == raftpb.MsgVote
	if r := v.recovery; r != nil {
		if !r.heard[from] {
			r.heard[from], r.fence = true, max(r.fence, m.GetTerm())
		}
		if marked || asksForVote {
			r.ends[from] = end
		}
		v.advanceRecovery()
	}
	switch {
	case marked:
		return false
	case asksForVote:
		return v.mayElect(end)
	case v.recovery != nil && (kind == raftpb.MsgTimeoutNow || (v.listening() && !v.heardAll())):
		return false
	case m.GetTerm() < v.raft.BasicStatus().GetTerm():
	case kind == raftpb.MsgHeartbeat && v.hasForgotten(m):
		if v.recovery == nil {
			v.beginRecovery(fmt.Sprintf("node %d counts on entries that this log lacks", nodeID(from)))
		}
		v.recovery.fence = max(v.recovery.fence, m.GetTerm())
		v.leaveTerm(m.GetTerm())
	case kind == raftpb.MsgApp && (v.contradictsApplied(m) || v.showsAnotherHistory(m)):
		v.refuseLeader(from)
		return false
	case kind == raftpb.MsgAppResp && v.isBeyondLog(m):
		v.sendMessage(&raftpb.Message{Type: raftpb.MsgPreVoteResp.Enum(), From: new(v.id), To: new(from), Term: new(v.term), Reject: new(true),
			Index: new(v.disk.known), Context: aheadContext})
		return false
	}
	return true
}

// refuseLeader stops a voter whose leader lacks committed entries.
func (v *voter) refuseLeader(leader uint64) {
	v.die(fmt.Errorf("node %d leads with a log that lacks committed entries of this node, so the voters were restored from older copies. "+
		"Do not empty or restore %s, which may have the only copy of newer records. Put the newest directories of the voters back, "+
		"or stop all nodes and run `%[3]s VOTER_DIR --from %[2]s`. To give up those entries instead, run `%[3]s %[2]s --discard`",
		nodeID(leader), v.o.Path, quorumfile.Command))
}

// isBeyondLog reports whether a member acknowledges entries that this leader has never had. Raft
// responds with its commit index to older entries. A member that has deleted those from its log
// cannot compare them, so only the leader can notice the difference.
func (v *voter) isBeyondLog(m *raftpb.Message) bool {
	return v.leads && m.GetTerm() == v.term && !m.GetReject() && m.GetIndex() > v.disk.known
}

// hasForgotten reports whether a heartbeat proves that this voter has lost an acknowledgement. The
// commit index in a heartbeat is at most the index that its receiver has acknowledged in that term.
func (v *voter) hasForgotten(m *raftpb.Message) bool {
	return m.GetCommit() > v.disk.last() || (m.GetCommit() > 0 && m.GetTerm() > v.raft.BasicStatus().GetTerm())
}

// contradictsApplied reports whether the leader has another entry than one that this voter has
// applied. Raft would acknowledge such a message without a look at the entries.
func (v *voter) contradictsApplied(m *raftpb.Message) bool {
	at, applied := entryID{m.GetLogTerm(), m.GetIndex()}, v.everApplied()
	for _, e := range m.GetEntries() {
		if e.GetIndex() <= applied {
			at = entryID{e.GetTerm(), e.GetIndex()}
		}
	}
	if at.index > applied {
		return false
	}
	term, err := v.disk.Term(at.index)
	return err == nil && term != at.term
}

// Restored reports whether the directory of this node is a copy, or has lost entries of its metadata
// log. The records of its partitions may then be older than the cluster thinks. Any goroutine may
// call it.
func (q *Quorum) Restored() bool { return q.voter.status.restored.Load() }

// OwnsEpoch reports whether a broker epoch in the first image may belong to a run of this directory.
// A copy may have fetched a later registration of its original, in a start that ended before Remember.
// The copy lacks the records of that run.
func (q *Quorum) OwnsEpoch(epoch int64) bool { return epoch < q.voter.status.ownEnd }

// Awaited returns the voters without whose responses this node does not vote, because it is
// Restored. Any goroutine may call it.
func (q *Quorum) Awaited() []int32 {
	if list := q.voter.status.awaited.Load(); list != nil {
		return *list
	}
	return nil
}
