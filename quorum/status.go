package quorum

import (
	"cmp"
	"sync/atomic"

	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"go.etcd.io/raft/v3/raftpb"
)

// Status is the state of the metadata log on this node.
type Status struct {
	Leader int32 // node id of the leader, or NoLeader
	Epoch  int32 // term of the leader
	// LogEnd is the next offset to be committed. All entries before it are durable on a majority of
	// the voters, and applied here.
	LogEnd int64
	// Commits counts the times of groups of decisions, from the first decision until all were
	// durable.
	Commits metric.Counts
}

// status is the part of the voter's state that other goroutines may read.
type status struct {
	leader, epoch atomic.Int32
	end           atomic.Int64
	image         atomic.Pointer[meta.Image]
	restored      atomic.Bool             // see Quorum.Restored
	awaited       atomic.Pointer[[]int32] // see Quorum.Awaited
	ownEnd        int64                   // see Quorum.OwnsEpoch; it is set once, by the start
}

func (s *status) set(v *voter) {
	leader := nodeID(v.leader)
	if v.sole {
		leader = v.o.NodeID // a single node becomes leader when a decision is due
	}
	s.leader.Store(leader)
	s.epoch.Store(int32(v.term))
	s.end.Store(int64(v.applied))
	s.image.Store(v.image)
}

// Status returns the state of the metadata log. Any goroutine may call it.
func (q *Quorum) Status() Status {
	s := Status{Leader: q.voter.status.leader.Load(), Epoch: q.voter.status.epoch.Load(), LogEnd: q.voter.status.end.Load()}
	q.voter.commitTime.AddTo(&s.Commits)
	return s
}

// Leader returns the leader that this node knows, or NoLeader. Any goroutine may call it.
func (q *Quorum) Leader() int32 { return q.voter.status.leader.Load() }

// Replica is the progress of a member, as the leader knows it.
type Replica struct {
	Node      int32
	Directory wire.UUID // zero if unknown
	Votes     bool
	LogEnd    int64
	Heard     int64 // time of its last message in this term, in ms since 1970; -1: none
	// CaughtUp is the last time at which it had the whole log of the leader, in ms since 1970. -1
	// means never.
	CaughtUp int64
}

// contact is a leader's knowledge of another member in its term.
type contact struct {
	end             uint64 // index of the last entry that the member has acknowledged
	firstEnd        uint64 // the first value of end in this term
	heard, caughtUp int64
}

// noteContact records a response to the leader.
func (v *voter) noteContact(m *raftpb.Message) {
	c := v.contacts[m.GetFrom()]
	if c == nil {
		c = &contact{caughtUp: -1}
		v.contacts[m.GetFrom()] = c
	}
	c.heard = v.o.Now()
	if m.GetType() == raftpb.MsgAppResp && !m.GetReject() {
		c.end = max(c.end, m.GetIndex())
		c.firstEnd = cmp.Or(c.firstEnd, c.end)
	}
	if c.end >= v.last {
		c.caughtUp = c.heard
	}
}

func (v *voter) replicas() ([]Replica, error) {
	if !v.leads && !v.sole {
		return nil, &NotLeaderError{nodeID(v.leader)}
	}
	now, wall := v.o.Now(), v.o.Wall()
	inWallTime := func(at int64) int64 {
		if at < 0 {
			return at
		}
		return wall - (now - at)
	}
	var list []Replica
	for _, m := range v.membersOf(v.image) {
		r := Replica{Node: m.ID, Directory: m.Directory, Votes: m.Votes, Heard: -1, CaughtUp: -1}
		if c := v.contacts[m.Raft]; c != nil {
			r.LogEnd = int64(c.end)
			r.Heard = inWallTime(c.heard)
			r.CaughtUp = inWallTime(c.caughtUp)
		}
		if m.ID == v.o.NodeID {
			r.LogEnd = int64(v.disk.last())
			r.Heard = wall
			r.CaughtUp = wall
		}
		list = append(list, r)
	}
	return list, nil
}
