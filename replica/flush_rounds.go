package replica

import (
	"sync"
	"sync/atomic"
)

// syncsAtOnce limits the fsyncs of one log directory that run at the same time.
const syncsAtOnce = 24

// syncRounds is the group commit of the partitions of a log directory that bypass the journal. Their fsyncs
// run in rounds, and partitions that are added during a round wait for the next one.
//
// An fsync of a growing file also commits the file system's own journal, which takes two or three requests.
// The fsyncs of a round share these. A disk that falls behind has longer rounds, and so gets larger writes.
type syncRounds struct {
	f    *Flusher
	jobs struct{ start, work func() } // the methods with these names, as func values

	shared atomic.Bool // written under mu: the running round has several partitions

	mu        sync.Mutex
	next      []*Partition
	postponed []*Partition // see postpone
	round     []*Partition
	taken     int  // partitions of the round that workers have taken
	workers   int  // workers of the round that have not ended
	running   bool // a round is running or about to start
}

func (r *syncRounds) init(f *Flusher) {
	r.f = f
	r.jobs.start, r.jobs.work = r.start, r.work
}

// add queues a partition. An idle directory starts its round when the requests that have arrived together
// are appended, because an fsync costs more CPU than receiving several large batches.
func (r *syncRounds) add(p *Partition) {
	if r.queue(p) && !r.f.o.Soon(r.jobs.start) {
		r.start()
	}
}

// postpone keeps a busy partition until the running round ends, and reports whether it does. Only then is it
// clear whether the partition has enough for the next round. The journal would take its bytes piece by
// piece meanwhile, and so write them twice while the disk is the limit.
func (r *syncRounds) postpone(p *Partition) bool {
	if !r.shared.Load() || p.Topic.Internal || p.Log().SyncsInBackground() {
		return false
	}
	if _, soon := p.Log().KeepsBypassing(); !soon {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.shared.Load() {
		r.postponed = append(r.postponed, p)
	}
	return r.shared.Load()
}

// queue adds a partition to the next round. If it returns true, the caller starts that round.
func (r *syncRounds) queue(p *Partition) (start bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next = append(r.next, p)
	start = !r.running
	r.running = true
	return start
}

func (r *syncRounds) start() { r.startWith(r.f.o.Go) }

// startWith begins a round if partitions are queued. last runs its last worker.
func (r *syncRounds) startWith(last func(job func())) {
	r.mu.Lock()
	clear(r.round)
	r.round, r.next = r.next, r.round[:0]
	workers := min(len(r.round), syncsAtOnce)
	r.taken, r.workers = 0, workers
	r.running = workers > 0
	r.shared.Store(workers > 1)
	r.mu.Unlock()
	for ; workers > 1; workers-- {
		r.f.o.Go(r.jobs.work)
	}
	if workers == 1 {
		last(r.jobs.work)
	}
}

// work syncs partitions of the round. The last worker to end starts the next round.
func (r *syncRounds) work() {
	r.mu.Lock()
	for r.taken < len(r.round) {
		p := r.round[r.taken]
		r.taken++
		r.mu.Unlock()
		p.flush()
		r.mu.Lock()
	}
	r.workers--
	last := r.workers == 0
	if last {
		r.shared.Store(false)
	}
	r.mu.Unlock()
	if !last {
		return
	}
	for _, p := range r.postponed { // no other goroutine uses the list until the next round starts
		if now, _ := p.Log().KeepsBypassing(); now {
			r.queue(p)
		} else {
			p.queueFlush()
		}
	}
	clear(r.postponed)
	r.postponed = r.postponed[:0]
	r.startWith(r.f.o.Next)
}
