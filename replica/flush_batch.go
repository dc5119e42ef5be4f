package replica

import (
	"sync"

	"github.com/millrace/millrace/engine"
)

// flushBatch collects the partitions of a log directory whose records must become durable. One job
// at a time takes all of them, and one flush of the journal covers them (engine.Dir.Commit).
// Partitions that are added meanwhile wait for the next flush. So a slow disk gets larger flushes.
type flushBatch struct {
	f     *Flusher
	dir   *engine.Dir
	run   func() // the method commit as a func value
	start func() // gives run to a worker

	mu      sync.Mutex
	next    []*Partition
	running bool

	// The following fields belong to the running job.

	partitions []*Partition
	logs       []*engine.Log
	committed  []bool
}

// batchOf returns the flushBatch of a log directory.
func (f *Flusher) batchOf(dir *engine.Dir) *flushBatch {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range f.mu.batches {
		if b.dir == dir {
			return b
		}
	}
	b := &flushBatch{f: f, dir: dir}
	b.run, b.start = b.commit, func() { f.o.Go(b.run) }
	f.mu.batches = append(f.mu.batches, b)
	return b
}

// add queues a partition for the next flush, which begins when the requests that have arrived together
// are appended.
func (b *flushBatch) add(p *Partition) {
	b.mu.Lock()
	b.next = append(b.next, p)
	begin := !b.running
	b.running = true
	b.mu.Unlock()
	if begin && !b.f.o.Soon(b.start) {
		b.start()
	}
}

// commit makes the queued partitions durable, outside the event loops. Partitions that do not fit
// into the journal sync their own files, several at a time.
func (b *flushBatch) commit() {
	b.mu.Lock()
	b.partitions, b.next = b.next, b.partitions[:0]
	b.mu.Unlock()
	o := &b.f.o
	for _, p := range b.partitions {
		p.beginFlush()
		log := p.Log()
		if log.Dir() != b.dir { // the replica has moved to another directory since it was queued
			o.Go(p.flushJob)
			continue
		}
		b.partitions[len(b.logs)] = p
		b.logs = append(b.logs, log)
		b.committed = append(b.committed, false)
	}
	clear(b.partitions[len(b.logs):])
	b.partitions = b.partitions[:len(b.logs)]
	began := o.Clock()
	err := b.dir.Commit(b.logs, b.committed)
	b.f.took.Observe(o.Clock() - began)

	var alone *Partition // one partition needs no other job for the sync of its files
	o.Begin()
	for i, p := range b.partitions {
		switch {
		case err != nil || b.committed[i]:
			p.endFlush(err)
		case alone == nil:
			alone = p
		default:
			o.Go(p.flushJob)
		}
		b.partitions[i], b.logs[i] = nil, nil
	}
	o.End()
	b.logs, b.committed = b.logs[:0], b.committed[:0]

	b.mu.Lock()
	b.running = len(b.next) > 0
	again := b.running
	b.mu.Unlock()
	switch {
	case alone != nil:
		if again {
			o.Go(b.run)
		}
		alone.flush()
	case again:
		o.Next(b.run)
	}
}
