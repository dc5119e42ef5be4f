package netio

// The event loop sets the first and the last marks of a request's trace. It reuses readings of the
// clock, so a trace costs one more reading: the one after the handler.

// traceArrival sets the marks before the handler.
func (c *Conn) traceArrival(r *Reply, size int) {
	t, l := &r.Trace, c.loop
	t.Read = l.began - l.occupancy.socketWait
	t.Woken = t.Read
	l.occupancy.spans.Serve(t)
	t.Begun = l.lastLook
	t.BytesIn = int32(size)
	if c.in.stashed() && c.in.parts.stashedAt != 0 {
		t.Read = c.in.parts.stashedAt
	}
}

// traceDeparture records the oldest request of the connection, whose response has left.
func (c *Conn) traceDeparture(r *Reply) {
	t := &r.Trace
	t.Ready = max(t.Ready, t.Handled, t.Finished)
	t.Left = c.loop.now()
	t.Stalled = c.out.wasStalled
	if r.next != nil {
		r.next.Trace.Ready = t.Ready // the next response could not leave before
	}
	if r.Took != nil {
		r.Took.Observe(t.Left - t.Woken)
	}
	if record := c.loop.server.options.Record; t.On && record != nil {
		record(c, t)
	}
}

// traceStall records the response that waits for a client which does not read. Otherwise such a
// client would leave no trace before it reads again.
func (c *Conn) traceStall() {
	r, record := c.out.head, c.loop.server.options.Record
	if !c.out.stalled || r == nil || !r.done || !r.Trace.On || record == nil {
		return
	}
	t := &r.Trace
	t.Ready = max(t.Ready, t.Handled, t.Finished)
	t.Left = c.loop.now()
	t.Stalled = true
	t.Unfinished = true
	record(c, t)
	t.Unfinished = false
}

// Conns calls f for each connection, on its event loop. The channel gets a value for each loop that
// has finished, and has room for all of them. Any goroutine may call Conns.
func (s *Server) Conns(f func(c *Conn)) <-chan struct{} {
	done := make(chan struct{}, len(s.loops))
	for _, l := range s.loops {
		l.post(func() {
			for _, c := range l.conns {
				f(c)
			}
			done <- struct{}{}
		})
	}
	return done
}
