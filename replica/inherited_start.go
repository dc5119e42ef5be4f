package replica

import (
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Release 0.4.0 has left the replicas with different starts when it turned tiering off. So the
// start that a log of such a topic has inherited may be no deletion. The leader doubts it until each
// follower has reported its own. Meanwhile no follower deletes records, and nothing is uploaded. If
// a follower has more records, the leader's log is damaged, and it gets them as after any loss.

// doubtsStart reports whether the local start may lie above records that another replica has.
func (p *Partition) doubtsStart(l *meta.RemoteList, local int64) bool {
	if l == nil || l.Generation == 0 || l.Len() > 0 || local <= l.End() {
		return false
	}
	inherited, known := engine.HasInheritedStart(p.Log())
	return inherited || !known
}

// startForFollowers returns the offset below which the records were deleted on purpose.
func (p *Partition) startForFollowers(local int64) int64 {
	l := p.RemoteList()
	if p.doubtsStart(l, local) {
		return l.End()
	}
	return logStartOf(l, local)
}

// UnconfirmedStart returns the followers that may have records below the start of this log.
func UnconfirmedStart(p *Partition) (followers []int32) {
	if !p.doubtsStart(p.RemoteList(), p.Log().LogStart()) {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.mu.state.Replicas), func(id int32) bool {
		return id == p.table.o.NodeID || slices.Contains(p.remote.Load().sameStart, id)
	})
}

// compareStart handles the start in the subscription of a follower. It may block.
func (p *Partition) compareStart(follower int32, at *peer.Position) error {
	l, local := p.RemoteList(), p.Log().LogStart()
	if !p.doubtsStart(l, local) || !at.HasLogStart {
		return nil
	}
	defer p.noteLogStart(p.LogStart())
	if start := max(at.LogStart, l.End()); start < local && at.LogEnd >= local {
		if err := engine.SettleInheritedStart(p.Log(), start); err != nil || p.Log().LogStart() < local {
			return err
		}
	}
	p.mu.Lock()
	if r := p.remote.Load(); !slices.Contains(r.sameStart, follower) {
		r.sameStart = append(r.sameStart, follower)
	}
	p.mu.Unlock()
	if len(UnconfirmedStart(p)) > 0 {
		return nil
	}
	return engine.SettleInheritedStart(p.Log(), local)
}

// awaitStart returns an error while a running follower may still report records below the start.
// A consumer would skip them.
func (p *Partition) awaitStart() error {
	if !p.doubtsStart(p.RemoteList(), p.Log().LogStart()) {
		return nil
	}
	if _, err := p.Log().LatestEpoch(); err != nil { // it opens the log
		return err
	}
	unconfirmed, im := UnconfirmedStart(p), p.table.image.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range unconfirmed {
		if p.mu.leading == nil {
			return wire.NotLeaderOrFollower
		}
		if f, b := p.mu.leading.follower(id), im.Broker(id); f != nil && !f.subscribed && b != nil && !b.Fenced {
			return wire.ReplicaNotAvailable
		}
	}
	return nil
}
