package replica

import (
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
)

// This file decides when a partition is flushed. The committer of its log directory decides how. A
// flush is started under Partition.mu and queued after unlock.

// hasBuffered reports whether the log has records that survive kill -9 only after a flush.
func (p *Partition) hasBuffered() bool { return p.Log().LogEnd() > p.Log().WrittenTo() }

// unflushedLocked starts a flush if a durable topic has records that are not flushed, or any topic
// has records in buffers. If it returns true, the caller queues the flush after unlock.
func (p *Partition) unflushedLocked(c *config.TopicConfig) bool {
	if !p.opened.Load() || (!p.leads() && p.mu.following == nil) {
		return false
	}
	if (c.Durability != config.Fsync && !p.hasBuffered()) || p.Log().FlushedTo() >= p.Log().LogEnd() {
		return false
	}
	return p.mu.flush.request()
}

// flushUnlocked queues a flush that was started under the lock.
func (p *Partition) flushUnlocked(started bool) {
	if started {
		p.queueFlush()
	}
}

// queueFlush gives a flush to the committer.
func (p *Partition) queueFlush() {
	if p.flushJob == nil { // a second flush is started only after the first has begun
		p.flushJob = p.flush
	}
	p.committer.Load().add(p)
}

// dirtyLocked decides after an append whether the durability mode, flush.messages or flush.ms ask
// for a flush now or later. Package engine sees to a flush.ms of a second or more.
func (p *Partition) dirtyLocked(c *config.TopicConfig) (now, later bool) {
	switch {
	case c.Durability == config.Fsync, p.mu.flush.unflushed >= osFlushBytes, p.Log().LogEnd()-p.Log().FlushedTo() >= c.FlushMessages,
		p.hasBuffered(): // the log gets a new mode after the topic
		return p.mu.flush.request(), false
	// The running flush may have begun before this append.
	case (c.Durability == config.Replicated || c.FlushMs < engine.TickMs) && !p.mu.flush.lazy:
		p.mu.flush.lazy = true
		return false, true
	}
	return false, false
}

// flushSoon starts the flush of a partition that was on the flusher's list.
func (p *Partition) flushSoon() {
	p.mu.Lock()
	p.mu.flush.lazy = false
	start := !p.removed() && p.mu.flush.request()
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
	p.beginFlush(false)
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

// beginFlush begins a flush. Later appends need another one. With overlaps that one need not wait, if
// producers wait for it.
func (p *Partition) beginFlush(overlaps bool) {
	p.mu.Lock()
	p.mu.flush.begin(overlaps && p.Topic.Config().Durability == config.Fsync)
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
		p.mu.flush.noteSuccess()
		p.noteLatenessLocked()
		done = p.advanceLocked(p.Topic.Config(), &wake)
		// If one flush may be late, the requests that still wait may not have needed this one.
		if c := p.Topic.Config(); p.mu.leading != nil && c.Durability == config.Fsync && !p.commitsWithoutOneLocked(c) {
			p.mu.acks.noteFlush(p.Log().FlushedTo(), p.table.o.Flush.o.Clock)
		}
		if f := p.mu.following; f != nil && f.state == streaming {
			f.ackLocked()
		}
	}
	more := p.mu.flush.end(err == nil && !p.removed())
	p.mu.Unlock()
	if more {
		p.queueFlush() // after the other dirty partitions
	}
	done.finish()
	wake.fire()
}
