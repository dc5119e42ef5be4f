package replica

import (
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/vfs"
)

// flushBatch collects the partitions of a log directory whose records must become durable. One commit
// at a time takes all of them, and one flush of the journal covers them. Partitions that are added
// meanwhile wait for the next commit. So a slow disk gets larger flushes.
//
// Under a light load the goroutine that has appended the batches submits the write, and takes its
// end. Otherwise a worker waits for the write.
type flushBatch struct {
	f    *Flusher
	dir  *engine.Dir
	jobs struct { // the methods with these names, as func values
		start, commit, commitCollected, endSubmitted func()
		submit                                       func(vfs.Queue)
	}

	mu      sync.Mutex
	next    []*Partition
	running bool

	flushGroup // the running commit owns it
	syncs      syncRounds
	lateness   metric.Histogram // see Lateness.Flushes
}

// overlapFrom is the number of partitions from which the responses of a commit overlap the next one.
// For fewer, the wake-up of a second worker costs more than the disk gains.
const overlapFrom = 32

// flushGroup has the partitions of one commit, and its result.
type flushGroup struct {
	partitions []*Partition
	logs       []*engine.Log
	committed  []bool
	err        error
	began      int64 // time of collect in ns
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
	b.syncs.init(f)
	b.jobs.start = b.start
	b.jobs.commit = b.commit
	b.jobs.commitCollected = b.commitCollected
	b.jobs.endSubmitted = b.endSubmitted
	b.jobs.submit = b.submit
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
	if begin && !b.f.o.Inline(b.jobs.submit) && !b.f.o.Soon(b.jobs.start) {
		b.start()
	}
}

// start gives the next commit to a worker.
func (b *flushBatch) start() { b.f.o.Go(b.jobs.commit) }

// collect begins the flushes of the queued partitions.
func (b *flushBatch) collect() {
	b.mu.Lock()
	b.partitions, b.next = b.next, b.partitions[:0]
	b.mu.Unlock()
	for _, p := range b.partitions {
		p.beginFlush()
		log := p.Log()
		if log.Dir() != b.dir { // the replica has moved to another directory since it was queued
			b.f.o.Go(p.flushJob)
			continue
		}
		b.partitions[len(b.logs)] = p
		b.logs = append(b.logs, log)
		b.committed = append(b.committed, false)
	}
	clear(b.partitions[len(b.logs):])
	b.partitions = b.partitions[:len(b.logs)]
	b.began = b.f.o.Clock()
}

// submit starts a commit without a worker, if q and the journal take it.
func (b *flushBatch) submit(q vfs.Queue) {
	if q == nil {
		b.start()
		return
	}
	b.collect()
	if !b.dir.StartCommit(q, b.logs, b.committed, &b.err, b.jobs.endSubmitted) {
		b.f.o.Go(b.jobs.commitCollected)
	}
}

// endSubmitted continues after the write of submit. It must not block.
func (b *flushBatch) endSubmitted() {
	if b.respond(&b.syncs) {
		b.syncs.start()
	}
	again := b.end()
	if again && !b.f.o.Inline(b.jobs.submit) {
		b.start()
	}
}

// commit makes the queued partitions durable, on a worker.
func (b *flushBatch) commit() {
	b.collect()
	b.commitCollected()
}

func (b *flushBatch) commitCollected() {
	b.err = b.dir.Commit(b.logs, b.committed)
	b.holdBack()
	if len(b.partitions) >= overlapFrom && b.queued() >= overlapFrom {
		group := b.flushGroup
		b.flushGroup = flushGroup{}
		b.start()
		if group.respond(&b.syncs) {
			b.syncs.start()
		}
		return
	}
	syncs := b.respond(&b.syncs)
	again := b.end() && !b.f.o.Inline(b.jobs.submit)
	switch {
	case syncs:
		if again {
			b.start()
		}
		b.syncs.startWith(func(job func()) { job() }) // one partition needs no other worker
	case again:
		b.f.o.Next(b.jobs.commit)
	}
}

// holdBack takes the partitions out of the commit that have found the journal full. They are queued again
// when it has room. Internal topics sync their own files instead, so that groups and transactions go on.
func (b *flushBatch) holdBack() {
	kept := 0
	for i, p := range b.partitions {
		if b.err == nil && !b.committed[i] && !p.Topic.Internal && b.dir.MakingRoom() && b.dir.AwaitRoom(p.queueFlush) {
			continue
		}
		b.partitions[kept] = p
		b.logs[kept] = b.logs[i]
		b.committed[kept] = b.committed[i]
		kept++
	}
	clear(b.partitions[kept:])
	clear(b.logs[kept:])
	b.partitions = b.partitions[:kept]
	b.logs = b.logs[:kept]
	b.committed = b.committed[:kept]
}

// queued returns the number of partitions that wait for the next commit.
func (b *flushBatch) queued() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.next)
}

// end ends a commit. If it returns true, the caller starts the next one.
func (b *flushBatch) end() (again bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.running = len(b.next) > 0
	return b.running
}

// respond ends the flushes that the commit has covered, and empties the group. The other partitions
// sync their own files. If the result is true, the caller starts their round.
func (g *flushGroup) respond(syncs *syncRounds) (start bool) {
	f := syncs.f
	o := &f.o
	f.took.Observe(o.Clock() - g.began)
	o.Begin()
	for i, p := range g.partitions {
		switch {
		case g.err != nil || g.committed[i]:
			p.endFlush(g.err)
		case p.Log().SyncsInBackground():
			o.Rest(p.flushJob)
		case syncs.queue(p):
			start = true
		}
		g.partitions[i], g.logs[i] = nil, nil
	}
	o.End()
	g.logs, g.committed = g.logs[:0], g.committed[:0]
	return start
}
