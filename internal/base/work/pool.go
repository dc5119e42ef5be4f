package work

import (
	"sync"

	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/base/stack"
)

// A Pool runs jobs on a limited number of goroutines, in the order of arrival. The queue has no
// limit. Its users bound it: a held connection queues one job, and a partition a few.
type Pool struct {
	max int

	mu      sync.Mutex
	idled   sync.Cond // signalled when a goroutine becomes idle or ends
	queue   []func()  // ring buffer with n jobs, the first at queue[head]
	head, n int
	given   uint64 // number of jobs until now
	started int
	// idle has the goroutines that wait for a job. The last one is woken first, so that a steady
	// load keeps few of them busy.
	idle    []concurrent.Signal
	stopped bool
}

// AllowOneMore raises the limit of goroutines.
func (p *Pool) AllowOneMore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.max++
}

// Go queues a job. It never blocks. It allocates only when the ring buffer has to grow.
func (p *Pool) Go(job func()) {
	p.mu.Lock()
	if p.stopped && p.started == 0 {
		p.mu.Unlock()
		job()
		return
	}
	p.pushLocked(job)
	var worker concurrent.Signal
	switch last := len(p.idle) - 1; {
	case last >= 0:
		worker, p.idle = p.idle[last], p.idle[:last]
	case p.started < p.max:
		p.started++
		go p.run()
	}
	p.mu.Unlock()
	if worker != nil {
		worker.Notify()
	}
}

// Next is Go for the last step of a job of this pool. It wakes no goroutine, because that of the
// caller is about to be free.
func (p *Pool) Next(job func()) {
	p.mu.Lock()
	if p.started == 0 { // the pool has stopped
		p.mu.Unlock()
		job()
		return
	}
	p.pushLocked(job)
	p.mu.Unlock()
}

func (p *Pool) pushLocked(job func()) {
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

func (p *Pool) grow() {
	larger := make([]func(), max(16, 2*len(p.queue)))
	for i := range p.n {
		larger[i] = p.queue[(p.head+i)%len(p.queue)]
	}
	p.queue, p.head = larger, 0
}

func (p *Pool) run() {
	stack.Grow()
	wake := concurrent.NewSignal()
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
			<-wake
			p.mu.Lock()
		}
		job := p.queue[p.head]
		p.queue[p.head] = nil
		p.head = (p.head + 1) % len(p.queue)
		p.n--
		p.mu.Unlock()
		job()
		p.mu.Lock()
	}
}

// Wait returns when no job is queued or running. It also waits for jobs that are added meanwhile.
// given is the number of jobs until then.
func (p *Pool) Wait() (given uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.n > 0 || len(p.idle) < p.started {
		p.idled.Wait()
	}
	return p.given
}

// Stop waits for all jobs and ends the goroutines. Later jobs run on the goroutine of their caller.
func (p *Pool) Stop() {
	p.mu.Lock()
	p.stopped = true
	for _, worker := range p.idle {
		worker.Notify()
	}
	p.idle = nil
	for p.started > 0 {
		p.idled.Wait()
	}
	p.mu.Unlock()
}

// Load describes a pool at one moment.
type Load struct {
	Limit   int // largest number of goroutines
	Started int // goroutines, busy or idle
	Queued  int // jobs that have not begun
}

// Load returns the current load.
func (p *Pool) Load() Load {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Load{Limit: p.max, Started: p.started, Queued: p.n}
}
