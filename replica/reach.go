package replica

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/internal/cluster/reach"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/wire"
)

// This file connects the partitions with package reach. Each Tick finds the brokers with which
// replication has stalled, and isolates the partitions that another broker may have taken over.

type (
	// ReachState says which nodes a broker reaches.
	ReachState = reach.State
	// Isolation says how far a broker is cut off from its cluster.
	Isolation = reach.Isolation
)

// reachability is the part of a Table that knows the state of the network.
type reachability struct {
	state atomic.Pointer[reach.State] // nil before the first SetReach
	found atomic.Pointer[reachFindings]
}

// reachFindings is the result of one Tick.
type reachFindings struct {
	stalled  []int32
	isolated int // number of partitions
}

func (f *reachFindings) addStalled(id int32) {
	if !slices.Contains(f.stalled, id) {
		f.stalled = append(f.stalled, id)
	}
}

// SetReach tells the table which nodes this broker reaches. The next Tick applies that.
func (t *Table) SetReach(s reach.State) { t.reach.state.Store(&s) }

// Reach returns the argument of the last SetReach.
func (t *Table) Reach() reach.State {
	if s := t.reach.state.Load(); s != nil {
		return *s
	}
	return reach.State{}
}

func (t *Table) cannotReach(id int32) bool { return slices.Contains(t.Reach().Unreachable, id) }

// StalledPeers returns the brokers with which a partition had no stream at the last Tick, or had made no
// progress since the Tick before. The caller must not change the list.
func (t *Table) StalledPeers() []int32 {
	if f := t.reach.found.Load(); f != nil {
		return f.stalled
	}
	return nil
}

// IsolatedPartitions returns the number of partitions that were isolated at the last Tick.
func (t *Table) IsolatedPartitions() int {
	if f := t.reach.found.Load(); f != nil {
		return f.isolated
	}
	return 0
}

// Isolated reports whether this replica is cut off from the controller and from a replica that it needs.
// Another broker may then lead without its knowledge, so it refuses producers. Its committed records stay
// readable, but a consumer that has read them all should look for the leader elsewhere.
func (p *Partition) Isolated() bool { return p.role.Load()&roleIsolated != 0 }

// tickReach must run before tick, which replaces leading.endAtTick.
func (p *Partition) tickReach(found *reachFindings) {
	var wake woken
	var refused *AckWaiter
	p.mu.Lock()
	c := p.Topic.Config()
	p.findStalledLocked(c, found)
	isolated := p.isCutOffLocked(c)
	if isolated != p.Isolated() {
		p.role.Store(p.role.Load() ^ roleIsolated)
		p.wakeAllLocked(&wake)
	}
	if isolated {
		found.isolated++
	}
	if isolated && !p.Topic.Internal { // see isolationError
		refused = p.mu.acks.takeAll(wire.NotLeaderOrFollower, p.table.o.Flush.o.Clock())
	}
	p.mu.Unlock()
	refused.finish()
	wake.fire()
}

func (p *Partition) findStalledLocked(c *config.TopicConfig, found *reachFindings) {
	if f := p.mu.following; f != nil && f.state != streaming {
		found.addStalled(f.receiver.Leader)
	}
	l := p.mu.leading
	for i := 0; l != nil && i < len(l.followers); i++ {
		f := &l.followers[i]
		has := f.progress(c)
		if f.sub == nil || (has == f.progressAtTick && has < l.endAtTick) {
			found.addStalled(f.id)
		}
		f.progressAtTick = has
	}
}

func (p *Partition) isCutOffLocked(c *config.TopicConfig) bool {
	isolation, m := p.table.Reach().Isolation, p.mu.state
	switch {
	case isolation == reach.Connected || len(m.Replicas) < 2:
		return false
	case p.Follows():
		return isolation != reach.NoController || p.table.cannotReach(m.Leader)
	case !p.leads():
		return false
	case isolation == reach.NoController:
		return slices.ContainsFunc(m.ISR, p.table.cannotReach)
	}
	// The only candidate keeps serving, because no election can replace it.
	return len(m.ISR)+len(m.ELR) > 1 || c.UncleanElection || p.mu.leading.change != nil
}

// isolationError returns the error for an append to an isolated partition. A client gets the one that
// makes it refresh its metadata. The coordinators get another one, because they must keep their
// state: the isolation may end without a new leader epoch.
func (p *Partition) isolationError() wire.Code {
	if p.Topic.Internal {
		return wire.NotEnoughReplicas
	}
	return wire.NotLeaderOrFollower
}

// holdOut keeps unreachable followers out of the ISR until the next Tick. The controller would refuse
// them, and the high watermark would wait for them until then.
func (l *leading) holdOut(unreachable []int32) {
	for _, id := range unreachable {
		if f := l.follower(id); f != nil {
			f.refused = true
		}
	}
}
