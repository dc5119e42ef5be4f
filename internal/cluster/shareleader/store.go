package shareleader

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/cluster/barrier"
	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// Times in ms for the repetitions of a step that cannot succeed yet, for example during an
// election.
const (
	firstPause = 10
	maxPause   = 500
	patience   = 10_000 // time after which the partition is dropped
)

// verifyInterval is the time in ms after which a fetch verifies its partition again. It is below
// the session time-out, after which the group of a hung member may be deleted.
const verifyInterval = 30_000

// retry has the times of one step.
type retry struct{ began, pause int64 }

// again calls f after a pause. It returns false if the step has taken too long.
func (p *partition) again(r *retry, f func()) bool {
	now := p.l.o.Now()
	if r.pause == 0 {
		r.began = now
	}
	if now-r.began >= patience || p.dropped.Load() || p.l.stopping.Load() {
		return false
	}
	r.pause = min(max(2*r.pause, firstPause), maxPause)
	p.l.after(r.pause, f)
	return true
}

// ask repeats a request until the share coordinator decides it, and passes the result to then. If
// the coordinator refuses it or is not found, the partition is dropped.
func (p *partition) ask(op share.Op, arg share.State, then func(share.State)) {
	arg.LeaderEpoch = p.leaderEpoch
	a := &attempt{p: p, op: op, then: then, call: sharelink.Call{TopicPartition: p.key.TopicPartition, Arg: arg}}
	a.calls[0] = &a.call
	a.send()
}

// attempt is the state of a call of ask.
type attempt struct {
	retry
	p     *partition
	op    share.Op
	call  sharelink.Call
	calls [1]*sharelink.Call
	then  func(share.State)
}

func (a *attempt) send() { a.p.l.o.Ask(a.op, a.p.key.Group, a.calls[:], a.onResponse) }

func (a *attempt) onResponse() {
	p, c := a.p, &a.call
	if c.Code == wire.None {
		a.then(c.Result)
		return
	}
	// The coordinator may not know a new topic yet.
	if (c.Retriable() || c.Code == wire.UnknownTopicOrPartition) && p.leads() {
		if p.again(&a.retry, a.send) {
			return
		}
		if !p.l.stopping.Load() && !p.dropped.Load() {
			p.l.o.Log.Warn("the share coordinator is not available, so the locks of a share partition are dropped", "group", p.key.Group,
				"topic", p.log.Topic.Name, "partition", p.key.Index, "err", c.Message)
		}
	}
	// Java's consumer fails on the codes of a coordinator. After this one it fetches again.
	err := wire.NotLeaderOrFollower
	if a.op == share.OpRead && c.Code == wire.InvalidRequest {
		// The group coordinator has not assigned the partition, or the state is lost.
		err = wire.UnknownServerError // as in Kafka
		if p.l.mayWarn(&p.l.warnedOfState) {
			p.l.o.Log.Warn("a member fetches a partition in which its share group has no state; if this lasts, stop the members and run millrace group seek",
				"group", p.key.Group, "topic", p.log.Topic.Name, "partition", p.key.Index)
		}
	}
	p.mu.Lock()
	p.writing = p.writing && a.op != share.OpWrite
	p.obsolete = p.obsolete || !c.Retriable()
	p.dropLocked(err)
	p.unlock()
}

// leads reports whether this broker still leads the partition in the same leader epoch.
func (p *partition) leads() bool {
	epoch, leads := p.log.Leads()
	return leads && epoch == p.leaderEpoch
}

// load gets the state from the share coordinator. summary is the state without its ranges. A
// truncation precedes the read, because the read replaces the stored leader epoch.
func (p *partition) load(summary share.State) {
	if summary.Start >= 0 && summary.LeaderEpoch < p.leaderEpoch {
		p.truncate(summary, new(retry), p.compareWithLogEnd)
	} else {
		p.read(p.compareWithLogEnd)
	}
}

// read reads the state, which fences earlier leaders.
func (p *partition) read(then func(stored share.State)) {
	if !p.l.leaving.Load() && !p.dropped.Load() {
		p.ask(share.OpRead, share.State{}, then)
	}
}

// begin ends the load with a stored state.
func (p *partition) begin(stored share.State) {
	if stored.Start >= 0 {
		p.loaded(stored, 0)
	} else {
		p.reset(stored, new(retry))
	}
}

// reset finds the start of a share partition that has none, by share.auto.offset.reset.
func (p *partition) reset(stored share.State, r *retry) {
	p.mu.Lock()
	timestamp := p.settings.Reset
	p.mu.Unlock()
	if timestamp >= 0 {
		timestamp = max(p.l.o.Wall()-timestamp, 0)
	}
	find := func() {
		at, err := p.log.OffsetFor(timestamp, p.leaderEpoch, false, true)
		if err == nil && at.Offset < 0 { // all records are older
			at, err = p.log.OffsetFor(replica.LatestTimestamp, p.leaderEpoch, false, true)
		}
		switch {
		case err == nil:
			p.loaded(stored, at.Offset)
		case !isWait(err) && !errors.Is(err, replica.ErrRemote) && !errors.Is(err, wire.OffsetNotAvailable) && p.leads():
			p.drop(p.log.Lost(err))
		case !p.leads() || !p.again(r, func() { p.reset(stored, r) }):
			p.drop(wire.NotLeaderOrFollower)
		}
	}
	flush := new(barrier.Barrier)
	_ = flush.Add(p.log) // OffsetFor returns the same error
	flush.Wait(p.l.timers, p.l.o.Now(), func() { p.l.o.Cold(find) })
}

func (p *partition) loaded(stored share.State, reset int64) {
	p.mu.Lock()
	if p.err == nil {
		p.state, p.storedStart = share.Load(stored, reset, p.settings.Settings), stored.Start
	}
	p.unlock()
}

// verify drops the partition if its offsets were set or deleted since it was loaded. That happens
// only while the group is empty, but a session may outlive its member. So each new session
// verifies, and an old one from time to time. With the coordinator of release 0.3.0, a group that
// was created again may have the same state epoch, but a start that this partition has never had.
func (p *partition) verify() {
	p.mu.Lock()
	state, start := p.state, p.storedStart
	p.mu.Unlock()
	if state == nil {
		return
	}
	p.ask(share.OpRead, share.State{}, func(stored share.State) {
		p.mu.Lock()
		if stored.StateEpoch != state.StateEpoch() || stored.Start < start || stored.Start > state.Start() {
			p.obsolete = true
			p.dropLocked(wire.NotLeaderOrFollower)
		}
		p.unlock()
	})
}

// writeLocked starts a write if there are changes and none is in progress.
func (p *partition) writeLocked() {
	if change, ok := p.state.TakeWrite(); ok {
		p.writing = true
		p.later.add(func() {
			p.ask(share.OpWrite, change, func(share.State) { p.written(change.Start) })
		})
	}
}

// written sends the responses that have waited for a write.
func (p *partition) written(start int64) {
	p.mu.Lock()
	p.state.Written()
	p.storedStart, p.writing = start, false
	p.unwritten = slices.DeleteFunc(p.unwritten, func(part *Part) bool {
		if part.version > p.state.Durable() {
			return false
		}
		p.later.add(part.r.written)
		return true
	})
	p.unlock()
}
