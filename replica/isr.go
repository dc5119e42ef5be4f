package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ISRChange is a change of the ISR that a leader asks the controller for. The code that delivers it
// passes the response to Partition.ISRAnswered.
type ISRChange struct {
	meta.ISRChange
	Of     *Partition
	Before int // the size of the ISR that this one replaces

	// waits is true while the request is under way. It stays true if only a newer image can show
	// the outcome.
	waits  bool
	unsure bool // the change was sent before, with an unknown outcome
}

// doubt is a change that was refused although an earlier copy of the request had an unknown
// outcome. That copy can still succeed until Options.AskMax has passed.
type doubt struct {
	change *ISRChange
	since  int64 // ms: the first Tick after the refusal; 0: none yet
}

// maxDoubts limits the changes in doubt. Above it a refused change remains the one that is asked
// for.
const maxDoubts = 16

func (c *ISRChange) has(id int32) bool {
	return slices.ContainsFunc(c.ISR, func(m meta.Member) bool { return m.ID == id })
}

// extendISRLocked asks for an ISR with a follower that has caught up. The follower has to meet
// three conditions (KAFKA-7128). It has subscribed in this leader epoch. It has all records below
// the high watermark. And it has all records that the log had when the epoch began, because the
// high watermark of a new leader may be behind the records that the old leader acknowledged.
// If no follower can be added, it may ask for a late replica instead.
func (p *Partition) extendISRLocked(c *config.TopicConfig, wake *woken) {
	l := p.mu.leading
	if l.change != nil || !p.mu.epochStartSet || p.table.o.AlterISR == nil {
		return
	}
	need := max(p.highWatermark.Load(), p.mu.epochStart)
	if isr := l.extendedISR(need, c, p.table.image.Load(), p.mu.state); isr != nil {
		p.proposeLocked(isr, wake)
	}
	p.askForLateLocked(c, wake)
}

// proposeLocked asks for an ISR.
func (p *Partition) proposeLocked(isr []meta.Member, wake *woken) {
	change := &ISRChange{Of: p, Before: len(p.mu.leading.isr), waits: true, ISRChange: meta.ISRChange{
		TopicID: p.Topic.ID, Partition: p.Index, LeaderEpoch: p.LeaderEpoch(), PartitionEpoch: p.mu.state.PartitionEpoch, ISR: isr}}
	p.mu.leading.change = change
	wake.change = change
}

// tick removes the followers from the ISR that have been behind for longer than LagMax, and repeats
// a request that got no response. It also repeats a flush that has found the disk full, because
// perhaps no append follows.
func (p *Partition) tick(now int64) {
	var wake woken
	p.mu.Lock()
	c, o := p.Topic.Config(), &p.table.o
	flush := p.mu.flush.flushes == 0 && !p.Log().Failed() && p.unflushedLocked(c)
	defer p.flushUnlocked(flush)
	l := p.mu.leading
	if l == nil || !p.opened.Load() || !p.mu.epochStartSet {
		p.mu.Unlock()
		return
	}
	lagMax := p.tickHandoverLocked(c, now, &wake)
	stay := l.tick(now, p.Log().LogEnd(), c, lagMax, o.AskMax)
	l.holdOut(p.table.Reach().Unreachable)
	p.recallLocked(c, now)
	p.reportBehindLocked(c)
	switch {
	case l.change != nil && !l.change.waits:
		l.change.waits, l.change.unsure = true, true
		wake.change = l.change
	case l.change == nil && p.table.o.AlterISR != nil && (len(stay) < len(l.isr) || p.mu.state.Recovering):
		// After an unclean election the same ISR is sent, too: the request ends the recovery.
		p.proposeLocked(stay, &wake)
	default:
		p.extendISRLocked(c, &wake)
		p.giveLateBackLocked(c, &wake)
	}
	done := p.advanceLocked(c, &wake) // a doubt may have ended
	p.mu.Unlock()
	done.finish()
	wake.fire()
}

// ISRAnswered takes the outcome of a change: the code of the controller, or known=false if the
// outcome is unknown. A refusal ends the change only if no earlier copy of the request can succeed.
// Otherwise the members of both ISRs count until an image with a later partition epoch arrives, or
// until no copy can be left.
func (p *Partition) ISRAnswered(change *ISRChange, code wire.Code, known bool) {
	var wake woken
	p.mu.Lock()
	c := p.Topic.Config()
	l := p.mu.leading
	if l == nil || l.change != change {
		p.mu.Unlock()
		return
	}
	if change.HandsOver && known && (code == wire.NewLeaderElected || code == wire.FencedLeaderEpoch) {
		l.handover.accepted = true
	}
	var done *AckWaiter
	if l.answered(code, known) {
		p.extendISRLocked(c, &wake)
		done = p.advanceLocked(c, &wake)
	}
	p.mu.Unlock()
	done.finish()
	wake.fire()
}

// extendedISR returns the ISR with one more follower that has the records below need, or nil. It adds
// one follower at a time, so that a refusal concerns only this one.
func (l *leading) extendedISR(need int64, c *config.TopicConfig, im *meta.Image, m *meta.Partition) []meta.Member {
	for i := range l.followers {
		f := &l.followers[i]
		if f.subscribed && !f.refused && f.sub != nil && f.progress(c) >= need && !l.inSync(f.id) && f.isEligible(im) && !staysOut(im, m, f.id, c) {
			return append(slices.Clone(l.isr), meta.Member{ID: f.id, Epoch: f.brokerEpoch})
		}
	}
	return nil
}

// isEligible reports whether the controller would accept the follower in an ISR, as far as the image
// tells (KIP-841, KIP-903). A leader must not ask for a follower that is fenced or shutting down:
// the high watermark would wait for it until the outcome of the request is known.
func (f *follower) isEligible(im *meta.Image) bool {
	b := im.Broker(f.id)
	return b == nil || (!b.Fenced && b.ShutdownOffset == 0 && b.Epoch <= f.brokerEpoch)
}

// tick ends the doubts that are older than askMax. It returns the members of the ISR that were caught
// up within lagMax. end is the end of the leader's log, and all times are in ms.
func (l *leading) tick(now, end int64, c *config.TopicConfig, lagMax, askMax int64) []meta.Member {
	for i := range l.followers {
		f := &l.followers[i]
		f.refused = false
		if (f.subscribed && f.progress(c) >= end) || f.caughtUp == 0 {
			f.caughtUp = now
		}
	}
	l.late.asked = false
	l.doubts = slices.DeleteFunc(l.doubts, func(d doubt) bool { return d.since > 0 && now-d.since > askMax })
	for i := range l.doubts {
		if l.doubts[i].since == 0 {
			l.doubts[i].since = now
		}
	}
	return slices.DeleteFunc(slices.Clone(l.isr), func(m meta.Member) bool {
		f := l.follower(m.ID) // nil: this broker
		return f != nil && now-f.caughtUp > lagMax
	})
}

// answered applies the outcome of l.change. It returns true if the change has ended with a refusal.
func (l *leading) answered(code wire.Code, known bool) (refused bool) {
	change := l.change
	switch {
	case !known:
		change.waits = false // the next Tick asks again
	case code == wire.None || code == wire.NewLeaderElected || code == wire.FencedLeaderEpoch || code == wire.InvalidUpdateVersion:
		// The next image shows the outcome.
	case code == wire.IneligibleReplica && !change.HandsOver && (!change.unsure || len(l.doubts) < maxDoubts):
		if change.unsure {
			l.doubts = append(l.doubts, doubt{change: change})
		}
		for _, m := range change.ISR {
			if f := l.follower(m.ID); f != nil && !l.inSync(m.ID) {
				f.refused = true
			}
		}
		l.change = nil
		return true
	default:
		change.waits = false
	}
	return false
}
