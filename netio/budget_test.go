package netio

import (
	"runtime"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

func TestAllLoopsShareOneLimitOfFreeMemory(t *testing.T) {
	const limit = 16 << 20
	s := &Server{options: Options{Loops: 4}}
	s.budget.init(limit)
	buffers, replies := 0, 0
	for i := range s.options.Loops {
		l := newLoop(s, i)
		for range 16 {
			l.buffers.put(make([]byte, 1<<20))
		}
		for range 200 {
			l.recycle(&Reply{conn: &Conn{loop: l}, Buf: make([]byte, keepReplyBuf)})
		}
		buffers += l.buffers.bytes
		replies += len(l.replies) * keepReplyBuf
		s.loops = append(s.loops, l)
	}
	if buffers != limit || replies != limit/4 {
		t.Errorf("the loops keep %d bytes for frames and %d for responses", buffers, replies)
	}
	s.loops[0].buffers.get(1 << 20)
	for range 10 {
		s.loops[0].buffers.trim()
	}
	if free := s.budget.free.Load(); free != 0 {
		t.Errorf("%d bytes are still counted", free)
	}
}

func TestAMachineMayHaveMoreCoresThanMaxLoops(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(384))
	if err := (Options{}).withDefaults().validate(); err != nil {
		t.Error(err)
	}
}

// serveAboveBudget starts a server whose use of memory stays above the limit. It keeps each request.
func serveAboveBudget(t *testing.T) (s *Server, next func() *Reply) {
	const limit = 4 << 20
	kept := make(chan *Reply, 16)
	s, _ = serve(t, funcs{frame: func(_ *Conn, r *Reply) {
		r.Keep()
		kept <- r
	}}, func(o *Options) { o.Budget = limit })
	s.budget.add(limit + 1)
	t.Cleanup(func() { s.budget.give(limit + 1) })
	return s, func() *Reply {
		t.Helper()
		wait.For(t, "the next request", func() bool { return len(kept) > 0 })
		return <-kept
	}
}

// sendInParts sends a small frame that the server has to gather.
func (c *client) sendInParts(s *Server) {
	frame, before := frameOf([]byte("fetch")), s.Stats().BytesIn
	_, _ = c.Write(frame[:6]) // after an error the request does not arrive
	wait.For(c.t, "the first part", func() bool { return s.Stats().BytesIn > before })
	_, _ = c.Write(frame[6:])
}

func (c *client) expectResponseTo(r *Reply) {
	r.Send()
	c.receive()
}

func TestAPausedConnectionContinuesAfterItsResponse(t *testing.T) {
	s, next := serveAboveBudget(t)
	c := dial(t, s)
	c.send([]byte("a"), []byte("b"), []byte("c"))
	for range 3 {
		c.expectResponseTo(next())
	}
}

func TestAWaitingFetchDoesNotKeepTheToken(t *testing.T) {
	s, next := serveAboveBudget(t)
	consumer, producer := dial(t, s), dial(t, s)
	consumer.sendInParts(s)
	fetch := next()
	producer.send(make([]byte, readBuffer+1)) // no read holds it whole
	producer.expectResponseTo(next())
	consumer.expectResponseTo(fetch)
}

func TestSmallAndLargeFramesTakeTurnsWithTheToken(t *testing.T) {
	s, next := serveAboveBudget(t)
	producer := dial(t, s)
	producer.send(make([]byte, firstFrame+1))
	first := next()
	for i := range int64(3) {
		c := dial(t, s)
		if i < 2 {
			c.sendInParts(s)
		} else {
			c.send(make([]byte, firstFrame+1))
		}
		wait.For(t, "a place in the queue", func() bool { return s.Stats().BudgetWaiters > i })
	}
	first.Send()
	for i := range 3 {
		r := next()
		if large := len(r.Frame) > firstFrame; large != (i == 1) {
			t.Errorf("frame %d has %d bytes", i, len(r.Frame))
		}
		r.Send()
	}
}
