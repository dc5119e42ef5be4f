package quorum

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

const (
	// overtakenBeats is the age of a write, in heartbeats, from which a leader hands over, if the other
	// voters have committed entries without it.
	overtakenBeats = 4
	// resignTimeouts is the number of election timeouts between two attempts of a sick leader to hand
	// over. A failed attempt delays decisions for one such timeout.
	resignTimeouts = 5
)

// resign hands the leadership to the active voter with the longest log. A demoted voter gets it only
// if there is no other.
func (v *voter) resign() {
	defer v.recoverRaftPanic()
	if !v.leads || v.dead != nil || v.diskIsFull() {
		return
	}
	next, _ := v.successor(false)
	if next == raft.None {
		next, _ = v.successor(true)
	}
	if next != raft.None {
		v.resigning = true
		v.raft.TransferLeader(next)
	}
}

// successor returns the active voter with the longest log among those that are demoted or are not,
// and the end of that log. The result is raft.None if there is none.
func (v *voter) successor(demoted bool) (next, match uint64) {
	v.raft.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		if id != v.id && kind == raft.ProgressTypePeer && pr.RecentActive && pr.Match >= match && v.isDemoted(id) == demoted {
			next, match = id, pr.Match
		}
	})
	return next, match
}

// handOverIfSick hands the leadership to a well voter, if this leader is demoted or its disk has
// fallen behind those of the others. It reports whether a handover has begun.
func (v *voter) handOverIfSick() bool {
	if !v.leads || v.sole || v.now < v.resignAt || v.applied < v.termStart || v.handingOver() {
		return false
	}
	b := v.disk.backlog
	overtaken := b != nil && v.applied > v.disk.flushed() && v.now-b.began >= overtakenBeats*v.heartbeat
	if !overtaken && !v.isDemoted(v.id) {
		return false
	}
	next, match := v.successor(false)
	if next == raft.None || match < v.applied {
		return false
	}
	v.resigning = true
	v.resignAt = v.now + resignTimeouts*v.election()
	v.raft.TransferLeader(next)
	if match == v.last || b != nil {
		// Raft sends this message with its next work, and the caller may block before that. The entries
		// that the successor has not acknowledged yet are on their way.
		v.sendMessage(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(v.id), To: new(next), Term: new(v.term)})
	}
	return true
}

// handingOver reports whether this leader waits for another voter to take over. Raft gives up after
// the time of an election.
func (v *voter) handingOver() bool {
	v.resigning = v.resigning && v.leads && v.raft.BasicStatus().LeadTransferee != raft.None
	return v.resigning
}

// electionDue returns the time at which this voter calls an election. A demoted voter waits until
// the well ones have had their turn. It must lead if only its log is complete, and then hands over.
func (v *voter) electionDue() int64 {
	if v.isDemoted(v.id) && slices.ContainsFunc(v.voterIDs(), func(id uint64) bool { return !v.isDemoted(id) }) {
		return v.due + v.backoff
	}
	return v.due
}

// isDemoted reports whether the member with that Raft id is demoted in the image of this voter.
func (v *voter) isDemoted(id uint64) bool { return v.image.Demotion(nodeID(id)).Active() }
