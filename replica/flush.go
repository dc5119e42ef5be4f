package replica

import (
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
)

// This file decides when a partition is flushed. The Flusher has a queue for each kind of flush. A
// flush is started under Partition.mu and queued after unlock.

// hasBuffered reports whether the log has records that survive kill -9 only after a flush.
func (p *Partition) hasBuffered() bool { return p.Log().LogEnd() > p.Log().WrittenTo() }

// unflushedLocked starts a flush if a durable topic has records that are not flushed, or any topic
// has records in buffers. If it returns true, the caller queues the flush after unlock.
func (p *Partition) unflushedLocked(c *config.TopicConfig) bool {
	if !p.opened.Load() || !p.leads() && p.mu.following == nil || c.Durability != config.Fsync && !p.hasBuffered() || p.Log().FlushedTo() >= p.Log().LogEnd() {
		return false
	}
	p.mu.again = p.mu.flushing // the running flush may have begun before the last append
	return p.startFlushLocked()
}

// flushUnlocked queues a flush that was started under the lock.
func (p *Partition) flushUnlocked(started bool) {
	if started {
		p.queueFlush()
	}
}

// queueFlush gives a flush to the flusher. Flushes of `os` topics run one after the other, because
// no request waits for them. Partitions with the same load are due at the same moment, and four
// flushes at once kept both processors busy for 15 to 30 ms.
func (p *Partition) queueFlush() {
	switch {
	case p.Log().SharesFlush():
		p.flushBatch.Load().add(p)
	case p.hasBuffered():
		p.table.o.Flush.direct(p)
	case p.Topic.Config().Durability == config.OS:
		p.table.o.Flush.o.Rest(p.flushJob)
	default:
		p.table.o.Flush.o.Go(p.flushJob)
	}
}

// dirtyLocked decides after an append whether the durability mode, flush.messages or flush.ms ask
// for a flush now or later. Package engine sees to a flush.ms of a second or more.
func (p *Partition) dirtyLocked(c *config.TopicConfig) (now, later bool) {
	switch {
	case c.Durability == config.Fsync, p.mu.unflushed >= osFlushBytes, p.Log().LogEnd()-p.Log().FlushedTo() >= c.FlushMessages,
		p.hasBuffered(): // the log gets a new mode after the topic
		p.mu.again = p.mu.flushing
		return p.startFlushLocked(), false
	// The running flush may have begun before this append.
	case (c.Durability == config.Replicated || c.FlushMs < engine.TickMs) && !p.mu.lazy:
		p.mu.lazy = true
		return false, true
	}
	return false, false
}

func (p *Partition) startFlushLocked() bool {
	if p.mu.flushing {
		return false
	}
	if p.flushJob == nil {
		p.flushJob = p.flush
	}
	p.mu.flushing = true
	return true
}

// noteSlowDiskLocked notes that appends have come for AheadFor during one flush. From then on a
// single replica acknowledges a batch after its flush, until the disk has caught up (see
// ownLocked).
func (p *Partition) noteSlowDiskLocked(now int64) {
	switch {
	case !p.mu.flushing:
	case p.mu.aheadSince == 0:
		p.mu.aheadSince = now
	case now-p.mu.aheadSince >= AheadFor:
		p.mu.behind = true
	}
}

// flushSoon starts the flush of a partition that was on the flusher's list.
func (p *Partition) flushSoon() {
	p.mu.Lock()
	p.mu.lazy = false
	start := !p.removed() && p.startFlushLocked()
	if !start && p.mu.flushing {
		p.mu.again = true
	}
	p.mu.Unlock()
	p.flushUnlocked(start)
}

// FlushSoon starts a flush of the records of a durable topic that are not flushed, for example
// because an earlier flush has failed.
func (p *Partition) FlushSoon() {
	p.mu.Lock()
	start := p.unflushedLocked(p.Topic.Config())
	p.mu.Unlock()
	p.flushUnlocked(start)
}

// flush syncs the files of the partition, outside the event loops. It covers all records that were
// appended before it began. The waiting requests get their responses before the log notes the sync.
func (p *Partition) flush() {
	p.beginFlush()
	began := p.table.o.Flush.o.Clock()
	_, err := p.Log().Sync()
	p.table.o.Flush.took.Observe(p.table.o.Flush.o.Clock() - began)
	p.table.o.Flush.o.Begin()
	p.endFlush(err)
	p.table.o.Flush.o.End()
	if err == nil {
		_ = p.Log().NoteSync() // if this fails, engine has taken the directory offline
	}
}

// beginFlush begins the only flush of the partition. Later appends need another one.
func (p *Partition) beginFlush() {
	p.mu.Lock()
	p.mu.again, p.mu.unflushed = false, 0
	p.mu.Unlock()
}

// endFlush responds to the requests whose records are durable now.
func (p *Partition) endFlush(err error) {
	var wake woken
	var done *AckWaiter
	p.mu.Lock()
	if err != nil && !p.removed() {
		// After a failed sync the kernel may have dropped data, so nothing is acknowledged any
		// more. Package engine has taken the directory offline.
		done = p.mu.acks.takeAll(err, p.table.o.Flush.o.Clock())
		p.wakeAllLocked(&wake)
	} else if err == nil {
		p.mu.aheadSince, p.mu.behind = 0, p.mu.behind && p.mu.again
		done = p.advanceLocked(p.Topic.Config(), &wake)
		if p.mu.leading != nil && p.Topic.Config().Durability == config.Fsync {
			p.mu.acks.noteFlush(p.Log().FlushedTo(), p.table.o.Flush.o.Clock)
		}
		if f := p.mu.following; f != nil && f.state == streaming {
			p.ackLocked(f)
		}
	}
	more := err == nil && p.mu.again && !p.removed()
	p.mu.flushing = more
	p.mu.Unlock()
	if more {
		p.queueFlush() // behind the other dirty partitions
	}
	done.finish()
	wake.fire()
}
