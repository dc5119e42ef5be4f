package netio

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/recorder"
)

// counters belong to one loop, which publishes them at the end of each pass.
type counters struct {
	frames, bytesIn, bytesOut, stalls, passes int64
	busy                                      int64 // ns in passes
	sendfile, copied                          sliced
}

// sliced counts file slices that have left, and their bytes.
type sliced struct{ slices, bytes int64 }

type published struct {
	frames, bytesIn, bytesOut, stalls, passes atomic.Int64
	busy                                      atomic.Int64
	sendfile, copied                          struct{ slices, bytes atomic.Int64 }
}

func (l *loop) publish() {
	p, c := &l.published, &l.counters
	set := func(a *atomic.Int64, v int64) {
		if a.Load() != v {
			a.Store(v)
		}
	}
	set(&p.frames, c.frames)
	set(&p.bytesIn, c.bytesIn)
	set(&p.bytesOut, c.bytesOut)
	set(&p.stalls, c.stalls)
	set(&p.passes, c.passes)
	set(&p.busy, c.busy)
	set(&p.sendfile.slices, c.sendfile.slices)
	set(&p.sendfile.bytes, c.sendfile.bytes)
	set(&p.copied.slices, c.copied.slices)
	set(&p.copied.bytes, c.copied.bytes)
}

// now returns the time after the last system call or request of this pass. The clock is read when a
// caller first asks after that. So a wake-up reads the clock at its start, after each handler and
// after each system call that sends.
func (l *loop) now() int64 {
	if l.looked == 0 {
		l.looked = recorder.Now()
		l.lastLook = l.looked
	}
	return l.looked
}

// Stats has counters since the start, and gauges.
type Stats struct {
	Connections   int64 // connections that are open now
	Accepted      int64
	Refused       int64 // connections refused above MaxConnections, for lack of descriptors, or in the TLS handshake
	Handshakes    int64 // TLS handshakes that have failed
	Frames        int64
	BytesIn       int64
	BytesOut      int64
	Sendfile      Sliced // file slices that the kernel has sent
	Copied        Sliced // file slices that were sent from memory together with other bytes
	Stalls        int64  // times that a socket was full
	Passes        int64  // times that a loop was woken
	Reserved      int64  // bytes of the budget in use
	BudgetWaiters int64  // connections that wait for the budget
}

// Sliced counts file slices that have left whole, and the bytes of all slices.
type Sliced struct{ Slices, Bytes int64 }

// Stats returns a snapshot.
func (s *Server) Stats() Stats {
	st := Stats{
		Connections:   s.open.Load(),
		Accepted:      int64(s.lastID.Load()),
		Refused:       s.refused.Load(),
		Handshakes:    s.handshakesFailed.Load(),
		Reserved:      s.budget.used.Load(),
		BudgetWaiters: int64(s.budget.waiting.Load()),
	}
	for _, l := range s.loops {
		p := &l.published
		st.Frames += p.frames.Load()
		st.BytesIn += p.bytesIn.Load()
		st.BytesOut += p.bytesOut.Load()
		st.Sendfile.Slices += p.sendfile.slices.Load()
		st.Sendfile.Bytes += p.sendfile.bytes.Load()
		st.Copied.Slices += p.copied.slices.Load()
		st.Copied.Bytes += p.copied.bytes.Load()
		st.Stalls += p.stalls.Load()
		st.Passes += p.passes.Load()
	}
	return st
}

// Busy returns for each loop the time that it has worked since the start, and the time since the
// start. A pass counts when it ends.
func (s *Server) Busy() (loops []time.Duration, uptime time.Duration) {
	for _, l := range s.loops {
		loops = append(loops, time.Duration(l.published.busy.Load()))
	}
	return loops, time.Since(s.started)
}

// ConnectionsOn returns the number of open connections of a listener.
func (s *Server) ConnectionsOn(name string) int64 {
	for _, l := range s.accept.all() {
		if l.name == name {
			return l.open.Load()
		}
	}
	return 0
}
