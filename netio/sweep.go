package netio

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Idle and slow connections are found by a regular sweep over all, and not by a timer for each. The
// number of sweeps is the clock. It stands still while the server has no connections.

const (
	// least bytes/s of a client that holds memory while others wait for some
	pressureRate       = 256 << 10
	pressureMemory     = 64 << 10 // a client that holds less is left alone
	finSeconds         = 1        // time to close after our side was shut down
	longestSweepPeriod = time.Second
)

// sweepEvery returns a period that is short enough to keep the time-outs approximately.
func sweepEvery(o *Options) time.Duration {
	every := min(longestSweepPeriod, o.progressWindow/8, o.pressureTime/2, o.drainStall/2)
	if o.IdleTimeout > 0 {
		every = min(every, o.IdleTimeout/8)
	}
	return max(every, time.Millisecond)
}

// ticks converts a duration to sweeps, rounded up.
func (s *Server) ticks(d time.Duration) int64 { return int64(d/s.every + min(d%s.every, 1)) }

func (s *Server) runTicker() {
	t := time.NewTicker(s.every)
	defer t.Stop()
	for {
		select {
		case <-s.stop:
			return
		case <-t.C:
		}
		// The count is read first. A connection that has closed by then has left its log line and its
		// buffers for the steps below.
		needed := s.open.Load() > 0
		s.tick.Add(1)
		s.noise.flush()
		s.afterBurst()
		for _, l := range s.loops {
			if l.idle.Load() {
				continue
			}
			needed = true
			if !l.sweeping.Swap(true) {
				l.push(item{f: l.sweepFunc})
			}
		}
		if needed || s.burst.moved > 0 {
			continue
		}
		t.Stop()
		select {
		case <-s.stop:
			return
		case <-s.resume:
			t.Reset(s.every)
		}
	}
}

// resumeTicker ends the current or the next pause of the ticker.
func (s *Server) resumeTicker() {
	select {
	case s.resume <- struct{}{}:
	default:
	}
}

// sweep checks each connection of the loop.
func (l *loop) sweep() {
	l.sweeping.Store(false)
	s := l.server
	var worst *Conn
	var most int64
	pressure := s.budget.waiting.Load() > 0
	for _, c := range l.conns {
		if err := c.overdue(); err != nil {
			c.abort(err)
			continue
		}
		c.traceStall()
		if pressure {
			if m := c.sitsOn(); m > most {
				worst, most = c, m
			}
		} else {
			c.in.slow = 0 // counted only while others wait
		}
		c.in.sweptBytes, c.out.swept = c.in.bytes, c.out.bytes
	}
	if worst != nil {
		worst.abort(fmt.Errorf("%w: %w", ErrMemory, ErrSlow))
	}
	l.buffers.trim()
	if n := len(l.replies); n > 64 {
		for _, r := range l.replies[n-n/8:] {
			l.replyRoom += cap(r.Buf)
		}
		clear(l.replies[n-n/8:])
		l.replies = l.replies[:n-n/8]
	}
	// A loop without connections and without free buffers sleeps until a connection comes.
	l.idle.Store(len(l.conns) == 0 && l.buffers.bytes == 0)
}

// overdue returns the reason for which the connection must close now, or nil.
func (c *Conn) overdue() error {
	s, now := c.loop.server, c.loop.tick
	switch {
	case c.fin:
		if now-c.since > s.ticks(finSeconds*time.Second) {
			return ErrShutdown
		}
		return nil
	case c.draining && c.out.stalled && now-max(c.active, c.since) > s.ticks(s.options.drainStall):
		return ErrSlow // it does not read the responses that Drain waits for
	case c.half && now-c.since > s.ticks(halfCloseTimeoutSeconds*time.Second):
		return ErrSlow
	}
	if c.in.partial() && !c.paused && !c.half && now-c.in.parts.markTick > s.ticks(s.options.progressWindow) {
		if c.in.bytes-c.in.parts.markBytes < progressBytes {
			return ErrSlow
		}
		c.in.mark(c)
	}
	// ours is set while the client waits for the server. A stalled connection waits for its client.
	ours := c.waiting || (c.out.slots > 0 && !c.out.stalled)
	if s.options.IdleTimeout > 0 && !ours && now-c.active > s.ticks(s.options.IdleTimeout) {
		return ErrIdle
	}
	return nil
}

// sitsOn returns the memory that a connection has held for pressureTime with too little progress.
// It returns 0 if the client cannot help it, because the connection is paused or waits for a
// response.
func (c *Conn) sitsOn() int64 {
	least := max(int64(pressureRate*c.loop.server.every/time.Second), 1)
	var m int64
	if c.in.partial() && !c.paused && c.in.bytes-c.in.sweptBytes < least {
		m += c.in.memory()
	}
	if c.out.stalled && c.out.bytes-c.out.swept < least {
		m += c.out.queued + c.tls.memory()
	}
	if m < pressureMemory {
		c.in.slow = 0
		return 0
	}
	if c.in.slow++; int64(c.in.slow) < c.loop.server.ticks(c.loop.server.options.pressureTime) {
		return 0
	}
	return m
}

// noteClosed logs the reason for which a connection has closed, unless it is a usual one.
func (l *loop) noteClosed(c *Conn, err error) {
	s := l.server
	if quiet(err) || (s.options.Expected != nil && s.options.Expected(c.RemoteAddr(), err)) {
		return
	}
	s.noise.warn("connection closed", "client", c.RemoteAddr(), "listener", c.listener.name, "err", err)
}

// quiet reports whether err is a usual end of a connection.
func quiet(err error) bool {
	normal := []error{io.EOF, ErrShutdown, ErrIdle, ErrDetached, errRefusing, unix.ECONNRESET, unix.EPIPE}
	return err == nil || slices.ContainsFunc(normal, func(target error) bool { return errors.Is(err, target) })
}

// limiter bounds the log lines that clients can cause.
type limiter struct {
	log *slog.Logger

	mu         sync.Mutex
	left       int
	suppressed int
	began      bool
}

const linesPerSweep = 10

func (l *limiter) warn(msg string, args ...any) {
	l.mu.Lock()
	if !l.began {
		l.began, l.left = true, linesPerSweep
	}
	ok := l.left > 0
	if ok {
		l.left--
	} else {
		l.suppressed++
	}
	l.mu.Unlock()
	if ok {
		l.log.Warn(msg, args...)
	}
}

// flush begins a new period.
func (l *limiter) flush() {
	l.mu.Lock()
	n := l.suppressed
	l.left, l.suppressed = linesPerSweep, 0
	l.mu.Unlock()
	if n > 0 {
		l.log.Warn("more connections closed or refused than are logged one by one", "count", n)
	}
}
