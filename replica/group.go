package replica

import (
	"sync"

	"github.com/millrace/millrace/engine"
)

// group collects the partitions of a log directory whose records must become durable. One job at a
// time takes all of them, and one flush of the journal covers them (engine.Dir.Commit). Partitions
// that come meanwhile are the next group. So the groups get larger when the disk is slow.
type group struct {
	f   *Flusher
	dir *engine.Dir
	run func() // commit as a value

	mu      sync.Mutex
	next    []*Partition
	running bool

	// The following fields belong to the running job.

	partitions []*Partition
	logs       []*engine.Log
	committed  []bool
}

// groupOf returns the group of a log directory.
func (f *Flusher) groupOf(dir *engine.Dir) *group {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, g := range f.mu.groups {
		if g.dir == dir {
			return g
		}
	}
	g := &group{f: f, dir: dir}
	g.run = g.commit
	f.mu.groups = append(f.mu.groups, g)
	return g
}

// add queues a partition for the next flush.
func (g *group) add(p *Partition) {
	g.mu.Lock()
	g.next = append(g.next, p)
	begin := !g.running
	g.running = true
	g.mu.Unlock()
	if begin {
		g.f.o.Go(g.run)
	}
}

// commit makes the queued partitions durable, outside the event loops. Partitions that do not fit
// into the journal sync their own files, several at a time.
func (g *group) commit() {
	g.mu.Lock()
	g.partitions, g.next = g.next, g.partitions[:0]
	g.mu.Unlock()
	o := &g.f.o
	for _, p := range g.partitions {
		p.beginFlush()
		log := p.Log()
		if log.Dir() != g.dir { // the replica has moved to another directory since it was queued
			o.Go(p.flushJob)
			continue
		}
		g.partitions[len(g.logs)] = p
		g.logs = append(g.logs, log)
		g.committed = append(g.committed, false)
	}
	clear(g.partitions[len(g.logs):])
	g.partitions = g.partitions[:len(g.logs)]
	began := o.Clock()
	err := g.dir.Commit(g.logs, g.committed)
	g.f.took.Observe(o.Clock() - began)

	var alone *Partition // one partition needs no other job for the sync of its files
	o.Begin()
	for i, p := range g.partitions {
		switch {
		case err != nil || g.committed[i]:
			p.endFlush(err)
		case alone == nil:
			alone = p
		default:
			o.Go(p.flushJob)
		}
		g.partitions[i], g.logs[i] = nil, nil
	}
	o.End()
	g.logs, g.committed = g.logs[:0], g.committed[:0]

	g.mu.Lock()
	g.running = len(g.next) > 0
	again := g.running
	g.mu.Unlock()
	switch {
	case alone != nil:
		if again {
			o.Go(g.run)
		}
		alone.flush()
	case again:
		o.Next(g.run)
	}
}
