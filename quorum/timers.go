package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Defaults for voters that are near each other. A leader counts as lost after 6 heartbeats without a
// message. A voter then waits for a random time, at most twice as long in total, before it calls an
// election. That is less than the session of a broker, so it does not delay a failover. A shorter
// time would let voters on a busy machine elect one leader after the other. The end of a process is
// reported at once, see died. Heartbeats are most of the work of an idle cluster.
const (
	defaultHeartbeat = 75 // ms
	electionBeats    = 6  // heartbeats
	// Observers get one heartbeat in observerBeats. They call no election, and a large cluster has many.
	observerBeats = 2
	// snapshotBeats is the number of heartbeats until a snapshot without a response counts as lost.
	snapshotBeats = 20
	// successionDelay is the time in ms between the candidates that may follow a dead leader.
	successionDelay = 15
)

// timers holds the timers of a voter. Raft has its own timers, but draws their random times from
// the operating system, so a simulation could not repeat them. Raft therefore receives ticks only
// on a leader, where they need no random times. On other voters this code measures the time, and
// tells Raft to forget its leader or to campaign. Times are in ms.
type timers struct {
	heartbeat int64 // interval of heartbeats
	random    func() uint64
	now       int64
	ticked    int64            // time of the last tick of Raft on a leader
	heard     int64            // time of the leader's last message
	due       int64            // time at which this voter calls an election
	sentAt    map[uint64]int64 // time at which a snapshot was sent to each voter, by Raft id

	observersTicked int64 // value of ticked at the last heartbeat for the observers

	leaderTimeout, voteTimeout, backoff int64 // see Options.LeaderTimeout
	// startLimit shortens these times until the voter has seen its first leader, because the elections of
	// a start often fail only for voters that are not up yet. It doubles with each wait. 0: no limit.
	startLimit int64
}

func newTimers(o *Options) timers {
	t := timers{heartbeat: o.Heartbeat.Milliseconds(), random: o.Rand, sentAt: map[uint64]int64{}}
	usual := electionBeats * t.heartbeat
	t.leaderTimeout = max(cmp.Or(o.LeaderTimeout.Milliseconds(), usual), 2*t.heartbeat)
	t.voteTimeout = cmp.Or(o.ElectionTimeout.Milliseconds(), usual)
	t.backoff = cmp.Or(o.ElectionBackoff.Milliseconds(), usual)
	return t
}

// election returns the election timeout in Raft's sense: the silence after which a leader is lost.
func (t *timers) election() int64 { return t.leaderTimeout }

// resetElectionTimer begins a new wait for the leader, with a random length.
func (t *timers) resetElectionTimer() {
	t.startLimit = 0
	t.campaignAfter(t.leaderTimeout)
}

// awaitVotes begins the wait for the result of an election.
func (t *timers) awaitVotes() { t.campaignAfter(t.voteTimeout) }

// awaitFirstLeader begins the wait of a voter that starts. Long timeouts need not delay a start,
// because voters that have a leader reject the pre-vote.
func (t *timers) awaitFirstLeader() {
	t.startLimit = electionBeats * t.heartbeat
	t.campaignAfter(t.startLimit)
}

func (t *timers) campaignAfter(ms int64) {
	t.heard = t.now
	backoff := t.backoff
	if t.startLimit > 0 {
		ms, backoff = min(ms, t.startLimit), min(backoff, t.startLimit)
		t.startLimit = 2 * max(ms, backoff)
	}
	t.due = t.now + ms + int64(t.random()%uint64(backoff))
}

// tick tells the voter the time in ms, from a clock that never goes back. A leader makes up for
// missed ticks, for example after a long sync or a suspended process. It received no responses in
// that time. So a leader that was away for too long steps down before it does anything else.
func (v *voter) tick(now int64) {
	defer v.recoverRaftPanic()
	v.now = max(v.now, now)
	if v.sole || v.dead != nil || v.diskIsFull() { // on a full disk a voter does not take part
		return
	}
	if v.recovery != nil {
		v.tickRecovery()
	}
	switch {
	case v.leads:
		v.tickLeader()
	default:
		if v.leader != raft.None && v.now-v.heard >= v.election() {
			v.forgetLeader()
		}
		switch {
		case v.now < v.electionDue():
		case v.votes() && (v.recovery == nil || v.mayElect(v.lastEntry())):
			v.campaign()
		default:
			v.campaignAfter(v.leaderTimeout) // an observer or a restored voter continues to wait
		}
	}
}

// next returns the latest time for the next call of tick.
func (v *voter) next() int64 {
	switch {
	case v.diskIsFull():
		return v.now + v.election()
	case v.leads:
		return v.ticked + v.heartbeat
	case v.recovery != nil:
		return min(v.electionDue(), v.recovery.asked+v.heartbeat)
	case v.leader != raft.None:
		return min(v.electionDue(), v.heard+v.election())
	}
	return v.electionDue()
}

func (v *voter) tickLeader() {
	v.startLimit = 0
	v.ticked = max(v.ticked, v.now-3*v.election())
	for v.ticked+v.heartbeat <= v.now && v.raft.BasicStatus().RaftState == raft.StateLeader {
		v.ticked += v.heartbeat
		v.raft.Tick()
	}
	if v.ticked-v.observersTicked >= observerBeats*v.heartbeat {
		v.observersTicked = v.ticked
	}
	if v.raft.BasicStatus().RaftState != raft.StateLeader {
		v.awaitVotes()
		return
	}
	v.checkSnapshots()
}

// skipsHeartbeat reports whether a message is a heartbeat that an observer does not need.
func (v *voter) skipsHeartbeat(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgHeartbeat || v.observersTicked == v.ticked {
		return false
	}
	to, known := v.members[m.GetTo()]
	return known && !to.Votes
}

// checkSnapshots reports old snapshots to Raft as failed. A lost snapshot causes no error message,
// and Raft sends nothing else to that voter until it has a result.
func (v *voter) checkSnapshots() {
	var lost []uint64
	v.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		at, sent := v.sentAt[id]
		switch {
		case pr.State != tracker.StateSnapshot:
			delete(v.sentAt, id)
		case !sent:
			v.sentAt[id] = v.now
		case v.now-at >= snapshotBeats*v.heartbeat:
			delete(v.sentAt, id)
			lost = append(lost, id)
		}
	})
	for _, id := range lost {
		v.raft.ReportSnapshot(id, raft.SnapshotFailure)
	}
}

func (v *voter) campaign() {
	v.awaitVotes()
	if err := v.raft.Campaign(); err != nil {
		v.die(fmt.Errorf("election: %w", err))
	}
}

// forgetLeader allows this voter to vote for another leader.
func (v *voter) forgetLeader() {
	if err := v.raft.ForgetLeader(); err != nil {
		v.die(fmt.Errorf("election: %w", err))
	}
}

// step passes a message from another voter to Raft.
func (v *voter) step(m *raftpb.Message) {
	defer v.recoverRaftPanic()
	if v.dead != nil || v.sole || v.diskIsFull() || !v.screen(m) {
		return
	}
	before := v.raft.BasicStatus()
	if v.disk.backlog != nil && m.GetType() == raftpb.MsgApp {
		skipCommitted(m, before.GetCommit())
	}
	if err := v.raft.Step(m); errors.Is(err, raft.ErrStepPeerNotFound) {
		return // the sender is no longer a member
	} else if err != nil {
		v.o.Log.Warn("a message of the metadata quorum was refused", "type", m.GetType().String(), "voter", nodeID(m.GetFrom()), "err", err)
		return
	}
	after := v.raft.BasicStatus()
	if v.leads && after.GetTerm() == v.term && m.GetTerm() == v.term {
		v.noteContact(m)
	}
	switch {
	case after.GetTerm() != before.GetTerm() && after.Lead == raft.None:
		v.awaitVotes()
	case after.GetTerm() != before.GetTerm():
		v.resetElectionTimer()
	case m.GetType() == raftpb.MsgVote && after.GetVote() == m.GetFrom() && before.GetVote() != m.GetFrom():
		v.awaitVotes()
	case after.Lead == m.GetFrom() && m.GetTerm() == after.GetTerm():
		switch m.GetType() {
		case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
			v.resetElectionTimer()
		}
	}
}

// died records that the process of a voter has ended, because its host refuses connections. If it
// was the leader, the other voters need not wait for a timeout. They campaign one after the other,
// so that they do not split their votes. A wrong report only costs an election, because a majority
// must agree.
func (v *voter) died(node int32) {
	defer v.recoverRaftPanic()
	if v.dead != nil || v.sole || v.diskIsFull() {
		return
	}
	if v.leads {
		for _, m := range v.membersOf(v.image) {
			if m.ID == node {
				v.raft.ReportUnreachable(m.Raft)
			}
		}
		return
	}
	dead := v.leader
	if nodeID(dead) != node {
		return
	}
	v.forgetLeader()
	if v.votes() {
		left := slices.DeleteFunc(v.voterIDs(), func(other uint64) bool { return other == dead || (other != v.id && v.isDemoted(other)) })
		v.due = min(v.due, v.now+successionDelay*int64(slices.Index(left, v.id)))
	}
}
