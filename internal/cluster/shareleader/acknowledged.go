package shareleader

import "github.com/millrace/millrace/internal/cluster/barrier"

// begin serves a request whose session is open. A fetch first waits for the flush of records that
// were acknowledged before it, unless older records fill it. Its own acknowledgements apply at once,
// so that they stay in the order of the session.
func (r *Request) begin() {
	var flush *barrier.Barrier
	for i := range r.parts {
		part := &r.parts[i]
		if !part.Fetched || part.Err != nil || part.Log.Acknowledged() <= part.Log.HighWatermark() || part.p.hasBacklog(r.Fetch.MaxRecords) {
			continue
		}
		if flush == nil {
			flush = new(barrier.Barrier)
		}
		_ = flush.Add(part.Log) // a log with acknowledged records is open
	}
	if flush == nil {
		r.step()
		return
	}
	r.held = true
	r.visit(func() {
		r.held = false
		r.arrived()
		flush.Wait(r.l.timers, r.l.o.Now(), func() { r.Conn.Post(r.step) })
	})
}

// hasBacklog reports whether so many offsets are visible behind the next available record.
func (p *partition) hasBacklog(records int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.active() {
		return false
	}
	next, _ := p.state.Next()
	return p.log.HighWatermark()-next >= records
}
