package iosched

import "sync"

// gathering groups the writes that run at the same time. The first one to end closes its group,
// so later writes cannot keep the group waiting.
type gathering struct {
	mu      sync.Mutex
	ended   sync.Cond
	open    uint64 // number of the group that new writes join
	running map[uint64]int
}

// Gather makes a write that precedes an fsync, and then waits for the other such writes that are in flight.
// Their fsyncs then begin together, and share one commit of the file system's journal. write must not ask
// for a turn.
func (d *Disk) Gather(write func() error) error {
	if d == nil {
		return write()
	}
	g := &d.gathering
	g.mu.Lock()
	group := g.open
	g.running[group]++
	g.mu.Unlock()

	err := write()

	g.mu.Lock()
	defer g.mu.Unlock()
	g.open = max(g.open, group+1)
	g.running[group]--
	if g.running[group] == 0 {
		delete(g.running, group)
		g.ended.Broadcast()
	}
	for g.running[group] > 0 {
		g.ended.Wait()
	}
	return err
}
