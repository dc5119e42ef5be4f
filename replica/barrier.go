package replica

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/config"
)

// A batch with acks=1 is acknowledged before its flush, and becomes visible after it. In Kafka a
// leader without other replicas in sync shows such a batch at once, and clients rely on that. So a
// request that reads the high watermark first waits until it has reached Acknowledged.

// LongestBarrier limits that wait, in ms. It counts from the first request that has waited since the
// high watermark last moved, so a disk that stands still delays readers only once.
const LongestBarrier = 2000

// Acknowledged returns the high watermark that a request has to see if it arrives now. It is 0
// unless this broker leads and needs no other replica.
func (p *Partition) Acknowledged() int64 { return p.acknowledged.Load() }

// noteAcknowledgedLocked makes later requests wait for all records that the log has now.
func (p *Partition) noteAcknowledgedLocked(c *config.TopicConfig) {
	var end int64
	if p.opened.Load() && !p.mu.cutting && p.isAloneLocked(c) {
		end = p.Log().LogEnd()
	}
	p.acknowledged.Store(end)
}

// isAloneLocked reports whether this broker leads, and commits records without another replica.
func (p *Partition) isAloneLocked(c *config.TopicConfig) bool {
	return p.leads() && len(p.mu.state.ISR) == 1 && p.hasMinISRLocked(c)
}

// WaitUntil parks w until the high watermark has reached end, a result of Acknowledged. w.Parked
// must be armed with 1. The result is the time in ms after which the caller gives up. If it is 0, w
// is not parked: the high watermark is there, or will not get there soon. now is in ms.
func (p *Partition) WaitUntil(w *ReadWaiter, end, now int64) (patience int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.highWatermark.Load() >= end || p.acknowledged.Load() < end || p.Log().Failed() {
		return 0
	}
	if p.mu.awaitedSince == 0 {
		p.mu.awaitedSince = now
	}
	if patience = min(p.mu.awaitedSince+LongestBarrier-now, LongestBarrier); patience <= 0 {
		return 0
	}
	w.Committed, w.seen = false, end-1
	p.mu.reads.PushFront(w, &w.link)
	return patience
}

// A Barrier holds a request back until its partitions show the records that were acknowledged before
// it arrived. The zero value is ready for one use.
type Barrier struct {
	parts []barrierPart
	left  atomic.Int32 // waiting parts, and Wait itself
	timer work.Timer
}

type barrierPart struct {
	ReadWaiter
	parked Parked
	p      *Partition
	end    int64
}

// Add adds a partition before the request reads it. The log of a leader is opened, because it may
// have records that an earlier run of the broker has not flushed.
//
// Errors: ErrWait (try again when WhenReady calls), and those of engine.
func (b *Barrier) Add(p *Partition) error {
	if !p.leads() {
		return nil
	}
	if err := p.ensureOpen(); err != nil {
		return err
	}
	if end := p.Acknowledged(); end > p.HighWatermark() {
		b.parts = append(b.parts, barrierPart{p: p, end: end})
	}
	return nil
}

// Needed reports whether a partition had acknowledged records that were not visible yet.
func (b *Barrier) Needed() bool { return len(b.parts) > 0 }

// Wait calls done once, on any goroutine, when the request may read. done must not block. now is in
// ms.
func (b *Barrier) Wait(timers *work.Timers, now int64, done func()) {
	b.left.Store(int32(len(b.parts)) + 1)
	passed := func() {
		if b.left.Add(-1) == 0 {
			timers.Cancel(&b.timer)
			done()
		}
	}
	var longest int64
	for i := range b.parts {
		part := &b.parts[i]
		part.Parked, part.parked.Wake = &part.parked, passed
		part.parked.Arm(1)
		patience := part.p.WaitUntil(&part.ReadWaiter, part.end, now)
		if longest = max(longest, patience); patience == 0 {
			part.parked.fire()
		}
	}
	if longest > 0 {
		b.timer.Fire = b.giveUp
		timers.Add(&b.timer, longest)
	}
	passed()
}

// Pass is Wait for a goroutine that may block.
func (b *Barrier) Pass(timers *work.Timers, now int64) {
	passed := make(chan struct{})
	b.Wait(timers, now, func() { close(passed) })
	<-passed
}

func (b *Barrier) giveUp() {
	for i := range b.parts {
		part := &b.parts[i]
		part.p.Leave(&part.ReadWaiter)
		part.parked.fire()
	}
}
