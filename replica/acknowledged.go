package replica

import "github.com/millrace/millrace/internal/config"

// LongestWait limits WaitUntil, in ms. It counts from the first request that has waited since the
// high watermark last moved, so a disk that stands still delays readers only once.
const LongestWait = 2000

// Acknowledged returns the high watermark that a request has to see if it arrives now. It is 0
// unless this broker leads and needs no other replica.
//
// A batch with acks=1 is acknowledged before its flush, and becomes visible after it. In Kafka such a
// leader shows the batch at once, and clients rely on that. So a request that reads the high
// watermark first calls WaitUntil.
func (p *Partition) Acknowledged() int64 { return p.acknowledged.Load() }

// noteAcknowledgedLocked makes later requests wait for all records that the log has now.
func (p *Partition) noteAcknowledgedLocked(c *config.TopicConfig) {
	var end int64
	if p.opened.Load() && !p.mu.cutting && p.isAloneLocked(c) {
		end = p.Log().LogEnd()
	}
	p.acknowledged.Store(end)
	if end > p.highWatermark.Load() {
		p.tellWatchersLocked()
	}
}

// isAloneLocked reports whether this broker leads, and commits records without another replica.
func (p *Partition) isAloneLocked(c *config.TopicConfig) bool {
	return p.leads() && len(p.mu.state.ISR) == 1 && p.hasMinISRLocked(c) && p.mu.leading.recalled() == 0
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
	if patience = min(p.mu.awaitedSince+LongestWait-now, LongestWait); patience <= 0 {
		return 0
	}
	w.Committed, w.seen = false, end-1
	p.mu.reads.PushFront(w, &w.link)
	return patience
}
