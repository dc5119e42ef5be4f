package broker

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/sleep"
)

// workers are pools of goroutines for work that must not run on an event loop. Each pool has a
// limit and starts goroutines when there is work.
type workers struct {
	files pool // file work of engine and segment: open, recover, create, allocate, trim, unlink
	flush pool // fdatasync; files that are synced at the same time share a journal commit
	// rest does work that no request waits for: early writeback, flushes of topics with the
	// durability `os`, and look-ups of host names. It has one goroutine, so that it never takes all
	// processors.
	rest  pool
	check pool // checks and recompression of batches, and long responses
	cold  pool // reads of pages that are not in memory
}

func newWorkers() *workers {
	w := &workers{}
	w.files.max = filesAtOnce
	w.flush.max = 8
	w.rest.max = 1
	w.check.max = sleep.Cores()
	w.cold.max = 16
	return w
}

// stop waits until every queued job has finished. Later jobs run on the goroutine of their caller.
// Jobs give jobs to other pools, and may hold locks that these jobs need. So no pool ends before
// all of them are idle.
func (w *workers) stop() {
	pools := [...]*pool{&w.check, &w.cold, &w.flush, &w.rest, &w.files}
	for given := uint64(0); ; {
		now := uint64(0)
		for _, p := range pools {
			now += p.wait()
		}
		if now == given {
			break // no job came since the pools were idle
		}
		given = now
	}
	for _, p := range pools {
		p.stop()
	}
}

// filesAtOnce is the number of goroutines that work with files at the same time.
const filesAtOnce = 8

// each calls do for 0 to n-1, several at a time, and returns when all calls have returned.
func each(n int, do func(i int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range min(n, filesAtOnce) {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				do(i)
			}
		})
	}
	all.Wait()
}

// pool runs jobs on at most max goroutines, in the order in which they come. The queue has no limit
// of its own. Its users bound it: a held connection queues one job, and a partition a few.
type pool struct {
	max int

	mu      sync.Mutex
	idled   sync.Cond // signalled when a goroutine becomes idle or ends
	queue   []func()  // ring buffer with n jobs, the first at queue[head]
	head, n int
	given   uint64 // number of jobs until now
	started int
	// idle has the goroutines that wait for a job. The last one is woken first, so that a steady
	// load keeps few of them busy.
	idle    []*sleep.Signal
	stopped bool
}

// allowOneMore raises the limit of goroutines.
func (p *pool) allowOneMore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.max++
}

// Go queues a job. It never blocks. It allocates only when the ring buffer has to grow.
func (p *pool) Go(job func()) {
	p.mu.Lock()
	if p.stopped && p.started == 0 {
		p.mu.Unlock()
		job()
		return
	}
	p.pushLocked(job)
	var worker *sleep.Signal
	switch last := len(p.idle) - 1; {
	case last >= 0:
		worker, p.idle = p.idle[last], p.idle[:last]
	case p.started < p.max:
		p.started++
		go p.run()
	}
	p.mu.Unlock()
	if worker != nil {
		worker.Set()
	}
}

// Next is Go for the last step of a job of this pool. It wakes no goroutine, because that of the
// caller is about to be free.
func (p *pool) Next(job func()) {
	p.mu.Lock()
	if p.started == 0 { // the pool has stopped
		p.mu.Unlock()
		job()
		return
	}
	p.pushLocked(job)
	p.mu.Unlock()
}

func (p *pool) pushLocked(job func()) {
	if p.idled.L == nil {
		p.idled.L = &p.mu
	}
	if p.n == len(p.queue) {
		p.grow()
	}
	p.queue[(p.head+p.n)%len(p.queue)] = job
	p.n++
	p.given++
}

func (p *pool) grow() {
	larger := make([]func(), max(16, 2*len(p.queue)))
	for i := range p.n {
		larger[i] = p.queue[(p.head+i)%len(p.queue)]
	}
	p.queue, p.head = larger, 0
}

func (p *pool) run() {
	wake := sleep.NewSignal()
	p.mu.Lock()
	for {
		for p.n == 0 {
			if p.stopped {
				p.started--
				p.idled.Broadcast()
				p.mu.Unlock()
				return
			}
			p.idle = append(p.idle, wake)
			p.idled.Broadcast()
			p.mu.Unlock()
			wake.Wait()
			p.mu.Lock()
		}
		job := p.queue[p.head]
		p.queue[p.head] = nil
		p.head = (p.head + 1) % len(p.queue)
		p.n--
		p.mu.Unlock()
		job()
		wake.Yield()
		p.mu.Lock()
	}
}

// wait returns when no job is queued or running. It also waits for jobs that are added meanwhile.
// given is the number of jobs until then.
func (p *pool) wait() (given uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.n > 0 || len(p.idle) < p.started {
		p.idled.Wait()
	}
	return p.given
}

func (p *pool) stop() {
	p.mu.Lock()
	p.stopped = true
	for _, worker := range p.idle {
		worker.Set()
	}
	p.idle = nil
	for p.started > 0 {
		p.idled.Wait()
	}
	p.mu.Unlock()
}

// limiter runs at most `most` tasks at the same time. The others wait in the order in which they
// came.
type limiter struct {
	most int

	mu    sync.Mutex
	taken int
	queue []func()
}

// acquire calls f when there is room: at once, or later on the goroutine that calls release. f must
// not block.
func (l *limiter) acquire(f func()) {
	l.mu.Lock()
	wait := l.taken >= l.most
	if wait {
		l.queue = append(l.queue, f)
	} else {
		l.taken++
	}
	l.mu.Unlock()
	if !wait {
		f()
	}
}

// release ends a task and starts the first one that waits.
func (l *limiter) release() {
	l.mu.Lock()
	var next func()
	if len(l.queue) > 0 {
		next = l.queue[0]
		l.queue[0] = nil
		l.queue = l.queue[1:]
	} else {
		l.taken--
	}
	l.mu.Unlock()
	if next != nil {
		next()
	}
}
