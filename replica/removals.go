package replica

import "sync"

// removalsAtOnce limits the workers that remove logs. Each removal takes several syncs, so a large topic
// would otherwise occupy for seconds all the workers that open and extend the files of other topics.
const removalsAtOnce = 4

// removals has the partitions whose logs wait for their removal.
type removals struct {
	mu      sync.Mutex
	waiting []*Partition
	workers int
}

// removeLog removes the log of a partition in the background.
func (t *Table) removeLog(p *Partition) {
	r := &t.removals
	r.mu.Lock()
	start := r.workers < removalsAtOnce
	if start {
		r.workers++
	} else {
		r.waiting = append(r.waiting, p)
	}
	r.mu.Unlock()
	if !start {
		return
	}
	t.o.Go(func() {
		for ; p != nil; p = r.next() {
			if err := p.removeCurrentLog(); err != nil {
				t.o.Log.Error("cannot remove the directory of a partition", "topic", p.Topic.Name, "partition", p.Index, "err", err)
			}
		}
	})
}

// next returns the next partition for a worker, or nil if the worker ends.
func (r *removals) next() *Partition {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiting) == 0 {
		r.workers--
		return nil
	}
	p := r.waiting[0]
	r.waiting[0] = nil
	r.waiting = r.waiting[1:]
	return p
}
