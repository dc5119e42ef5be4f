package group

import (
	"slices"

	"github.com/millrace/millrace/wire"
)

// plan is a run of an assignor.
type plan struct {
	// compute returns the target of each member, in the order of epochGroup.order. It may run on a
	// worker, so it reads only immutable data. nil: the group cannot be assigned now.
	compute func() []slots
	slots   int // number of slots in all targets of the result
	work    int // the approximate number of steps of compute
}

const (
	// maxInlineWork is the largest run of an assignor inside a heartbeat, which may run on an event
	// loop. It takes less than a millisecond.
	maxInlineWork = 4096
	// obstacleRetryMs is the pause after a target that could not be stored.
	obstacleRetryMs = 1000
)

// assign gives the members targets for the group epoch, at once or by a worker.
func (g *epochGroup[D]) assign(now int64) {
	if g.targetEpoch >= g.epoch || g.assigning || now < g.assignedAt+g.assignmentInterval() || (g.obstacle.Code != wire.None && now < g.retryAt) {
		return
	}
	s, p := g.shard, g.rules.plan()
	if p.compute == nil {
		return
	}
	if !s.admitsGrowth(g.id, (p.slots-g.targeted)*(targetSlotBytes+heldSlotBytes)) {
		g.obstruct(now, noMemory)
		return
	}
	epoch, members := g.epoch, slices.Clone(g.order)
	if p.work <= maxInlineWork {
		g.writeTargets(now, epoch, members, p.compute())
		return
	}
	var targets []slots
	g.assigning = true
	s.inBackground(now, func() { targets = p.compute() }, func(now int64) {
		g.assigning = false
		if !g.released && epoch > g.targetEpoch {
			g.writeTargets(now, epoch, members, targets)
		}
	})
}

// inBackground runs work on a worker, and then done like a method of the shard. Without workers
// both run at once.
func (s *Shard) inBackground(now int64, work func(), done func(now int64)) {
	if s.options.Background != nil {
		s.options.Background(work, done)
		return
	}
	work()
	done(now)
}

func (g *epochGroup[D]) obstruct(now int64, why Refusal) {
	g.obstacle, g.retryAt = why, now+obstacleRetryMs
}

// starved returns the obstacle of the group if it leaves a member without any slot. The client gets
// it as an error, so that it does not wait in silence.
func (g *epochGroup[D]) starved(m *epochMember[D]) Refusal {
	if len(m.assigned)+len(m.revoked)+len(m.target) > 0 {
		return Refusal{}
	}
	return g.obstacle
}

// writeTargets stores the result of an assignor. The group may have changed since its start.
func (g *epochGroup[D]) writeTargets(now int64, epoch int32, members []*epochMember[D], targets []slots) {
	s := g.shard
	for i, m := range members {
		if g.members[m.id] != m && g.epoch == epoch {
			return // a static member has a new id, and no further run would give it a target
		}
		if size := len(g.id) + len(m.id) + targets[i].recordBytes() + 64; size > s.options.MaxRecordBytes {
			g.obstruct(now, refuse(wire.UnknownServerError, "The %d partitions of member %s take %d bytes in its record, more than the limit of %d. "+
				"Use more members, or subscribe to fewer topics.", len(targets[i]), m.id, size, s.options.MaxRecordBytes))
			return
		}
	}
	for i, m := range members {
		if g.members[m.id] == m && (!m.hasTarget || !m.target.same(targets[i])) {
			g.write(g.types.target, m.id, g.rules.targetValue(targets[i]))
		}
	}
	g.writeTargetEpoch(now, epoch)
	g.assignedAt, g.obstacle = now, Refusal{}
	s.options.Counters.kinds[g.types.kind].assignments.Add(1)
}
