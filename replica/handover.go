package replica

import (
	"math"
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// handover is the leader's side of a planned leader change (see meta.Handover). It is guarded by
// Partition.mu, and has three phases:
//
//  1. Catching up. Appends continue until the replicas have the records that the log had when the mark
//     arrived. So a handover that cannot succeed, because a replica is stalled, delays no producer.
//  2. Sealed. Appends get ErrWait, and the replicas receive the rest of the log.
//  3. Requested. The leader has asked the controller for the election. The log stays sealed until an
//     image shows the outcome, so that the waiting appends can be redirected to the new leader.
//
// A demoted leader does not wait for its own disk. It leaves the ISR with the election, and then
// acknowledges the waiting requests, whose records are on all members of the new ISR.
type handover struct {
	catchUpTo int64 // the log end at the start of phase 1
	sealedAt  int64 // ms: the first Tick after the seal; 0: none yet
	accepted  bool  // the controller has held the election
	abandoned bool  // the controller did not respond, and appends continue
	overdue   bool  // the log has been sealed for stoppingLagMs
	// successorsHaveLog is set once a sufficient ISR without this broker has the whole sealed log.
	successorsHaveLog bool
}

const (
	// maxSealedMs limits the time for which a leader without a controller holds appends back.
	maxSealedMs = 2 * meta.HandoverTimeoutMs
	// stoppingLagMs replaces LagMax while a stopping leader has a successor with the whole log. Otherwise
	// one stalled follower would turn the handover into a failover, perhaps to that very follower.
	stoppingLagMs = meta.HandoverTimeoutMs / 2
)

// advanceHandoverLocked moves the handover of a marked partition to its next phase, if it can.
func (p *Partition) advanceHandoverLocked(c *config.TopicConfig, wake *woken) {
	l, self := p.mu.leading, p.table.o.NodeID
	// A log that was never opened has taken no records, and a stalled disk may keep it closed.
	unused := !p.opened.Load() && p.remote.Load() == nil
	if l == nil || (!p.mu.epochStartSet && !unused) || p.table.o.AlterISR == nil {
		return
	}
	end := p.Log().LogEnd()
	if l.handover == nil {
		l.handover = &handover{catchUpTo: end}
	}
	h := l.handover
	followersHave, _ := l.replicatedTo(math.MaxInt64, c)
	leavesISR := staysOut(p.table.image.Load(), p.mu.state, self, c)
	caughtUpTo := func(offset int64) bool {
		first := p.mu.acks.first
		return (unused || followersHave >= offset) && (leavesISR || first == nil || first.end > offset)
	}
	if !p.sealed.Load() && (h.abandoned || (!caughtUpTo(h.catchUpTo) && !p.table.isStopping())) {
		return
	}
	p.sealed.Store(true)
	if l.change != nil || !caughtUpTo(end) {
		return
	}
	if !unused && !leavesISR && p.awaitsFinalCommitLocked(c) {
		return
	}
	l.notifyRecords(wake) // sends the high watermark now, ahead of the election
	isr := slices.Clone(l.isr)
	if leavesISR {
		h.successorsHaveLog = !unused
		isr = slices.DeleteFunc(isr, func(m meta.Member) bool { return m.ID == self })
	}
	p.proposeLocked(isr, wake)
	l.change.HandsOver = true
}

// awaitsFinalCommitLocked reports whether a stopping leader should first commit the rest of its log.
// Its successor may be left below min.insync.replicas, and then cannot make these records visible.
func (p *Partition) awaitsFinalCommitLocked(c *config.TopicConfig) bool {
	canCommit := p.hasMinISRLocked(c) && !p.mu.leading.handover.overdue
	return canCommit && p.highWatermark.Load() < p.Log().LogEnd() && p.table.isStopping()
}

// applyHandoverLocked ends the handover if the new state of the partition has no mark for this leader.
// was is the previous state. The result tells whether the waiting requests have succeeded.
//
// Each member of the old ISR has their records, and a replica joins the ISR of a later leader only with
// that leader's log. So the records survive each clean election, also one that this image has skipped.
func (p *Partition) applyHandoverLocked(was *meta.Partition, wake *woken) (committed bool) {
	l, m := p.mu.leading, p.mu.state
	if l == nil || l.handover == nil {
		return false
	}
	h := l.handover
	if p.leads() && m.Handover != meta.NoHandover && m.LeaderEpoch == was.LeaderEpoch {
		if m.PartitionEpoch != was.PartitionEpoch { // the controller is reachable, and the request is void
			h.sealedAt = 0
			h.accepted, h.abandoned = false, false
		}
		return false
	}
	l.handover = nil
	p.unsealLocked(wake)
	replaced := m.Leader != meta.NoLeader && !slices.Contains(m.ISR, p.table.o.NodeID)
	clean := m.LastUncleanEpoch == was.LastUncleanEpoch && (m.Comparison == nil || len(m.Comparison.Pending) == 0)
	return h.successorsHaveLog && replaced && clean && p.hasMinISRLocked(p.Topic.Config())
}

// unsealLocked lets the appends that have waited for the handover try again.
func (p *Partition) unsealLocked(wake *woken) {
	if p.sealed.Swap(false) {
		p.table.unready.take(p, wake)
	}
}

// tickHandoverLocked abandons a handover for which no controller can be reached, because a leader keeps
// serving without one. It returns the time in ms for which a follower may now lag and stay in the ISR.
func (p *Partition) tickHandoverLocked(c *config.TopicConfig, now int64, wake *woken) (lagMax int64) {
	l := p.mu.leading
	h := l.handover
	lagMax = p.table.o.LagMax
	if !p.sealed.Load() {
		return lagMax
	}
	if h.sealedAt == 0 {
		h.sealedAt = now
	}
	h.overdue = h.overdue || now-h.sealedAt > stoppingLagMs
	if now-h.sealedAt > maxSealedMs && !h.accepted {
		h.abandoned, h.successorsHaveLog = true, false
		if l.change != nil && l.change.HandsOver {
			l.change = nil
		}
		p.unsealLocked(wake)
	}
	hasLog := func(f follower) bool { return l.inSync(f.id) && f.subscribed && f.progress(c) >= p.Log().LogEnd() }
	if p.table.isStopping() && slices.ContainsFunc(l.followers, hasLog) {
		return min(lagMax, stoppingLagMs)
	}
	return lagMax
}

// Repeat sends the change again if its outcome is unknown. Table.Tick does that, too, but producers wait
// for the end of a handover.
func (c *ISRChange) Repeat() {
	var wake woken
	p := c.Of
	p.mu.Lock()
	if l := p.mu.leading; l != nil && l.change == c && !c.waits {
		c.waits, c.unsure = true, true
		wake.change = c
	}
	p.mu.Unlock()
	wake.fire()
}

func (t *Table) isStopping() bool {
	b := t.image.Load().Broker(t.o.NodeID)
	return b != nil && b.ShutdownOffset > 0
}

// noteUnprotectedLocked records the time of an append that a failover could lose or duplicate. The
// coordinators are left out, because their clients repeat requests safely.
func (p *Partition) noteUnprotectedLocked(b record.Batch, o *AppendOptions) {
	unprotected := p.mu.leading != nil && !p.Topic.Internal && (!o.All || b.ProducerID() < 0)
	if unprotected && p.table.unprotectedAt.Load() != o.Now {
		p.table.unprotectedAt.Store(o.Now)
	}
}

// UnprotectedAt returns the time in ms of the last append to a replicated partition that lacked acks=all
// or idempotence, or 0. It takes no lock.
func (t *Table) UnprotectedAt() int64 { return t.unprotectedAt.Load() }
