package replica

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// committer makes the partitions of one log directory durable. It has two lanes, and each runs a group
// commit for all its queued partitions. Partitions that come meanwhile wait for the next one, so a slow
// disk gets larger writes.
//
//   - The journal's lane makes one write for all of them. Under a light load the goroutine that has
//     appended the batches submits it, and handles its completion. Otherwise a worker waits for it. On
//     a disk that takes two writes at once (writepath.Overlap), a second commit begins beside the first.
//   - The partitions that bypass the journal sync their own files at the same time, in a round. An fsync of
//     a growing file also commits the file system's own journal, and a round shares those requests. These
//     are the partitions with a large flush, and all busy ones while the disk is in the bypass mode.
//
// The lanes are independent, so a small commit never waits for the fsyncs of a bulk producer.
type committer struct {
	f    *Flusher
	dir  *engine.Dir
	jobs struct { // the methods with these names, as func values
		startCommit, commit, startRound, syncRound func()
		submit                                     func(vfs.Queue)
	}
	journal, fsyncs lane
	commits         [2]groupCommit

	// The workers of the running round share these.
	round   []*Partition
	taken   atomic.Int32 // partitions that workers have taken
	workers atomic.Int32 // workers that have not ended
	// roundBegan is the time in ns at which the round has taken its partitions.
	roundBegan int64

	lateness metric.Histogram // see Lateness.Flushes
}

// groupCommit is a commit of the journal. It is used again after its end.
type groupCommit struct {
	*committer
	running                    atomic.Bool
	commitJob, endSubmittedJob func() // commitCollected and endSubmitted, as func values

	partitions []*Partition
	logs       []*engine.Log
	committed  []bool
	err        error
	began      int64 // time of collect in ns
}

// syncsAtOnce limits the workers of a round.
const syncsAtOnce = 24

// lane is the queue of the group commits of one kind. Where its methods get overlaps, that allows two
// of them at once.
type lane struct {
	mu       sync.Mutex
	next     []*Partition
	running  int  // group commits that are running or about to start
	starting bool // one of them has not taken its partitions yet
}

// add queues a partition. If it returns true, the caller starts a group commit.
func (l *lane) add(p *Partition, overlaps bool) (start bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = append(l.next, p)
	return l.startLocked(overlaps)
}

func (l *lane) startLocked(overlaps bool) (start bool) {
	start = len(l.next) > 0 && !l.starting && (l.running == 0 || (l.running == 1 && overlaps))
	if start {
		l.running++
		l.starting = true
	}
	return start
}

// take returns the queued partitions. The list of the last group commit becomes the queue.
func (l *lane) take(last []*Partition) []*Partition {
	clear(last)
	l.mu.Lock()
	defer l.mu.Unlock()
	queued := l.next
	l.next = last[:0]
	l.starting = false
	return queued
}

// end ends a group commit. If it returns true, the caller starts the next one.
func (l *lane) end(overlaps bool) (again bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	return l.startLocked(overlaps)
}

// committerOf returns the committer of a log directory.
func (f *Flusher) committerOf(dir *engine.Dir) *committer {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.mu.committers {
		if c.dir == dir {
			return c
		}
	}
	c := &committer{f: f, dir: dir}
	c.jobs.startCommit = c.startCommit
	c.jobs.commit = c.commit
	c.jobs.submit = c.submit
	c.jobs.startRound = c.startRound
	c.jobs.syncRound = c.syncRound
	for i := range c.commits {
		g := &c.commits[i]
		g.committer = c
		g.commitJob = g.commitCollected
		g.endSubmittedJob = g.endSubmitted
	}
	f.mu.committers = append(f.mu.committers, c)
	return c
}

// add queues the flush of a partition. An idle lane starts when the requests that have arrived together
// are appended, because a flush costs more CPU time than receiving several large batches.
//
// Flushes of `os` topics and of followers outside the ISR run few at a time, because no request waits for
// them. Partitions with the same load are due at the same moment, and four flushes at once kept both
// processors busy for 15 to 30 ms.
func (c *committer) add(p *Partition) {
	o := &c.f.o
	switch {
	case usesJournal(p):
		if c.journal.add(p, c.overlaps()) && !o.Inline(c.jobs.submit) && !o.Soon(c.jobs.startCommit) {
			c.startCommit()
		}
	case p.Log().SyncsInBackground() && !p.hasBuffered():
		o.Rest(p.flushJob)
	case c.fsyncs.add(p, false) && !o.Soon(c.jobs.startRound):
		c.startRound()
	}
}

// usesJournal chooses the lane of a partition. Internal topics ignore the bypass mode, so that groups and
// transactions do not wait for a round.
func usesJournal(p *Partition) bool {
	if bypasses, _ := p.Log().KeepsBypassing(); bypasses && !p.Topic.Internal {
		return false
	}
	return p.Log().SharesFlush()
}

func (c *committer) overlaps() bool { return iosched.StateOf(c.dir.Disk()).Overlaps }

// startCommit gives the next commit of the journal to a worker.
func (c *committer) startCommit() { c.f.o.Go(c.jobs.commit) }

// collect begins the flushes of the partitions that are queued for the journal.
func (c *committer) collect() *groupCommit {
	g := &c.commits[0] // the lane starts one commit at a time, and only while one of these is free
	if g.running.Load() {
		g = &c.commits[1]
	}
	g.running.Store(true)
	queued, overlaps := c.journal.take(g.partitions), c.overlaps()
	g.partitions = queued[:0]
	for _, p := range queued {
		p.beginFlush(overlaps)
		log := p.Log()
		if log.Dir() != c.dir { // the replica has moved to another directory since it was queued
			c.f.o.Go(p.flushJob)
			continue
		}
		g.partitions = append(g.partitions, p)
		g.logs = append(g.logs, log)
		g.committed = append(g.committed, false)
	}
	clear(queued[len(g.partitions):])
	g.began = c.f.o.Clock()
	return g
}

// submit starts a commit without a worker, if q and the journal take it.
func (c *committer) submit(q vfs.Queue) {
	if q == nil {
		c.startCommit()
		return
	}
	g := c.collect()
	if !c.dir.StartCommit(q, g.logs, g.committed, &g.err, g.endSubmittedJob) {
		c.f.o.Go(g.commitJob)
	}
}

// endSubmitted continues after the write of submit. It must not block.
func (c *groupCommit) endSubmitted() {
	round, again := c.endCommit()
	if round {
		c.startRound()
	}
	if again {
		c.startCommit()
	}
}

// commit makes the queued partitions durable, on a worker.
func (c *committer) commit() { c.collect().commitCollected() }

func (c *groupCommit) commitCollected() {
	c.err = c.dir.Commit(c.logs, c.committed)
	c.holdBack()
	round, again := c.endCommit()
	switch {
	case round:
		if again {
			c.startCommit()
		}
		c.startRoundWith(func(job func()) { job() }) // one partition needs no other worker
	case again:
		c.f.o.Next(c.jobs.commit)
	}
}

// holdBack takes the partitions out of the commit that have found the journal full. They are queued again
// when it has room. Internal topics sync their own files instead, so that groups and transactions go on.
func (c *groupCommit) holdBack() {
	for i, p := range c.partitions {
		if c.err == nil && !c.committed[i] && !p.Topic.Internal && c.dir.MakingRoom() && c.dir.AwaitRoom(p.queueFlush) {
			c.partitions[i] = nil
		}
	}
}

// endCommit ends the flushes that the commit has covered. The other partitions sync their own files. The
// results tell whether the caller has to start their round, and whether a worker makes the next commit.
func (c *groupCommit) endCommit() (round, again bool) {
	o := &c.f.o
	c.f.took.Observe(o.Clock() - c.began)
	o.Begin()
	for i, p := range c.partitions {
		switch {
		case p == nil: // it is held back
		case c.err != nil || c.committed[i]:
			p.endFlush(c.err)
		case p.Log().SyncsInBackground():
			o.Rest(p.flushJob)
		case c.fsyncs.add(p, false):
			round = true
		}
	}
	o.End()
	clear(c.partitions)
	clear(c.logs)
	c.logs = c.logs[:0]
	c.committed = c.committed[:0]
	c.running.Store(false)
	return round, c.journal.end(c.overlaps()) && !o.Inline(c.jobs.submit)
}

func (c *committer) startRound() { c.startRoundWith(c.f.o.Go) }

// startRoundWith begins a round with the queued partitions. last runs its last worker.
func (c *committer) startRoundWith(last func(job func())) {
	c.round = c.fsyncs.take(c.round)
	workers := min(len(c.round), syncsAtOnce)
	c.taken.Store(0)
	c.workers.Store(int32(workers))
	c.roundBegan = c.f.o.Clock()
	for range workers - 1 {
		c.f.o.Go(c.jobs.syncRound)
	}
	last(c.jobs.syncRound)
}

// syncRound is a worker of a round. The last one to end starts the next round.
func (c *committer) syncRound() {
	for i := int(c.taken.Add(1)) - 1; i < len(c.round); i = int(c.taken.Add(1)) - 1 {
		c.round[i].flush()
	}
	if c.workers.Add(-1) > 0 {
		return
	}
	iosched.NoteRound(c.dir.Disk(), c.f.o.Clock()-c.roundBegan)
	if c.fsyncs.end(false) {
		c.startRoundWith(c.f.o.Next)
	}
}
