package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// This file has the leader's part in millrace.fsync.replicas=all-but-one: the commit rule, its bound,
// and the requests for meta.Partition.AllowsLate. The file late.go of package meta explains the rule.

// MaxLate bounds the lateness of a disk. The committed records that it has not flushed were committed
// within this time. After that, commits wait for the disk.
const MaxLate = time.Second

// lateMarkEvery is the resolution of that bound, which errs on the safe side.
const lateMarkEvery = 100 * time.Millisecond

// lateState is the part of leading that lets one replica be late.
type lateState struct {
	inSync int // see meta.Partition.SettledISRSize
	// rackKeeper is the only member of the ISR in a second rack, or meta.NoLeader. It is never late.
	rackKeeper int32
	// asked is set when the leader has asked for a change of AllowsLate. A refused request is repeated
	// only after the next Tick or image.
	asked bool
	// spared is the replica whose flush the last attempt to commit has passed, if hasSpared is set.
	// NoFollower stands for the leader.
	spared    int32
	hasSpared bool
	// marks say when the records were committed that some replica has not flushed, oldest first.
	marks []lateMark
}

// lateMark says that the records from an offset on were committed at a time in ns, or later.
type lateMark struct{ from, at int64 }

func (s *lateState) update(m *meta.Partition, im *meta.Image) {
	s.inSync = m.SettledISRSize()
	s.asked, s.hasSpared = false, false
	s.rackKeeper = meta.NoLeader
	if !m.AllowsLate {
		return
	}
	if i := slices.IndexFunc(m.ISR, func(id int32) bool { return im.AddsSecondRack(m.ISR, id) }); i >= 0 {
		s.rackKeeper = m.ISR[i]
	}
}

// isWanted reports whether the settings and the ISR call for a late replica.
func (s *lateState) isWanted(c *config.TopicConfig) bool {
	return c.AllButOne && c.Durability == config.Fsync && meta.OneMayBeLate(s.inSync, int(c.MinInsyncReplicas))
}

// admit reports whether the high watermark may rise further ahead of flushedByAll, and notes that it does.
func (s *lateState) admit(flushedByAll, highWatermark, now int64) bool {
	if flushedByAll >= highWatermark {
		s.marks = s.marks[:0]
	}
	for len(s.marks) > 1 && s.marks[1].from <= flushedByAll {
		s.marks = slices.Delete(s.marks, 0, 1)
	}
	if len(s.marks) > 0 && now-s.marks[0].at > int64(MaxLate) {
		return false
	}
	if len(s.marks) == 0 || now-s.marks[len(s.marks)-1].at >= int64(lateMarkEvery) {
		s.marks = append(s.marks, lateMark{highWatermark, now})
	}
	return true
}

// givesLateBack reports whether the controller may have accepted a request that ends AllowsLate.
func (l *leading) givesLateBack() bool {
	ends := func(c *ISRChange) bool { return c != nil && c.AllowsLate != nil && !*c.AllowsLate }
	return ends(l.change) || slices.ContainsFunc(l.doubts, func(d doubt) bool { return ends(d.change) })
}

// commitsWithoutOneLocked reports whether this leader may commit without the flush of one replica.
func (p *Partition) commitsWithoutOneLocked(c *config.TopicConfig) bool {
	l := p.mu.leading
	return p.mu.state.AllowsLate && l != nil && l.late.isWanted(c) && !l.givesLateBack()
}

// committableLocked returns the offset below which the records may be committed, and the replica that
// holds back the next ones.
func (p *Partition) committableLocked(c *config.TopicConfig) (to int64, slowest int32) {
	l, own := p.mu.leading, p.ownLocked(c)
	flushedByAll, late := l.replicatedTo(own, c)
	// Records of earlier leaders are flushed first, because their time of commit is unknown here.
	if !p.commitsWithoutOneLocked(c) || flushedByAll < p.mu.epochStart || !p.mayBeLateLocked(late) {
		return flushedByAll, late
	}
	to, slowest = l.replicatedWithout(late, own, p.Log().LogEnd())
	highWatermark := p.highWatermark.Load()
	if to > max(highWatermark, flushedByAll) && !l.late.admit(flushedByAll, highWatermark, p.table.o.Flush.o.Clock()) {
		return flushedByAll, late
	}
	// The requests have waited for either of two flushes. The one that has ended counts, not the late one.
	if p.mu.acks.slowest == late && l.late.hasSpared {
		p.mu.acks.slowest = l.late.spared
	}
	l.late.spared, l.late.hasSpared = late, true
	return to, slowest
}

// mayBeLateLocked reports whether commits may pass the flush of a follower, or of this leader for NoFollower.
func (p *Partition) mayBeLateLocked(id int32) bool {
	if id == NoFollower {
		id = p.table.o.NodeID
	}
	return p.mu.leading.inSync(id) && id != p.mu.leading.late.rackKeeper
}

// replicatedWithout is replicatedTo if one replica needs the records only in its log. flushedTo and
// logEnd describe the log of the leader.
func (l *leading) replicatedWithout(late int32, flushedTo, logEnd int64) (to int64, slowest int32) {
	to, slowest = flushedTo, NoFollower
	if late == NoFollower {
		to = logEnd
	}
	for i := range l.followers {
		f := &l.followers[i]
		has := f.flushedTo
		if f.id == late {
			has = f.logEnd
		}
		if l.isAwaited(f) && has < to {
			to, slowest = has, f.id
		}
	}
	return to, slowest
}

// askForLateLocked asks the controller to allow a late replica, if the settings call for one.
func (p *Partition) askForLateLocked(c *config.TopicConfig, wake *woken) {
	if !p.mu.state.AllowsLate && p.mu.leading.late.isWanted(c) && p.table.image.Load().Level() >= meta.LateReplicaLevel {
		p.proposeLateLocked(true, wake)
	}
}

// giveLateBackLocked ends the permission for a late replica when it is not wanted any more, and all
// replicas have the committed records as the mode demands. That makes suspects of the members of the
// ELR, so it happens beside them only if a reassignment waits for it.
func (p *Partition) giveLateBackLocked(c *config.TopicConfig, wake *woken) {
	m := p.mu.state
	if !m.AllowsLate || p.mu.leading.late.isWanted(c) || (len(m.ELR) > 0 && m.Reassignment == nil) {
		return
	}
	if p.storedToLocked(c) >= max(p.highWatermark.Load(), p.mu.epochStart) {
		p.proposeLateLocked(false, wake)
	}
}

func (p *Partition) proposeLateLocked(allows bool, wake *woken) {
	l := p.mu.leading
	if l.change != nil || l.late.asked || p.mu.state.Handover != meta.NoHandover || p.table.o.AlterISR == nil {
		return
	}
	l.late.asked = true
	p.proposeLocked(slices.Clone(l.isr), wake)
	l.change.AllowsLate = new(allows)
}
