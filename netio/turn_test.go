package netio

import (
	"bytes"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/recorder"
)

// handLoop is a loop without a goroutine, whose turns end only when a handler says so.
type handLoop struct {
	*loop
	nowhere
	t         *testing.T
	continues bool
	woken     chan struct{}
}

func newHandLoop(t *testing.T, frame func(*Conn, *Reply)) *handLoop {
	s := &Server{options: Options{turnTime: time.Hour}.withDefaults(), handler: funcs{frame: frame}}
	s.log, s.noise.log = s.options.Log, s.options.Log
	s.budget.init(s.options.Budget)
	h := &handLoop{loop: newLoop(s, 0), t: t, woken: make(chan struct{}, 16)}
	s.loops = []*loop{h.loop}
	h.waker, h.transport = h, h
	return h
}

func (h *handLoop) wake() { h.woken <- struct{}{} }

func (h *handLoop) continueAfterEvents() bool {
	h.continues = true
	return true
}

// open returns a connection and the client's end of its socket.
func (h *handLoop) open() (c *Conn, peer int) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _, _ = unix.Close(fds[0]), unix.Close(fds[1]) })
	c = &Conn{id: uint64(len(h.conns)+1) << loopBits, loop: h.loop, listener: &listener{name: "hand"}}
	h.server.open.Add(2) // the server never becomes empty
	h.begin()
	c.opened(fds[0], nowhere{})
	h.end()
	return c, fds[1]
}

func (h *handLoop) receive(c *Conn, payloads ...string) {
	var stream []byte
	for _, p := range payloads {
		stream = append(stream, frameOf([]byte(p))...)
	}
	h.beginEvent(c)
	c.feed(stream, false)
	h.end()
}

// continueOnce runs the pass that the loop has asked for.
func (h *handLoop) continueOnce() {
	h.t.Helper()
	if !h.continues {
		h.t.Fatal("the loop has not asked for another pass")
	}
	h.continues = false
	h.continuePass()
}

func (h *handLoop) finish() {
	for h.continues {
		h.continueOnce()
	}
}

func useUpTurn(l *loop) { l.turnBegan, l.turnEnds = -int64(time.Hour), 0 }

func readAvailable(fd int) []byte {
	b := make([]byte, 1<<16)
	n, _ := unix.Read(fd, b)
	return b[:max(n, 0)]
}

func TestConnectionsWithLongRequestsTakeTurns(t *testing.T) {
	var handled []string
	h := newHandLoop(t, func(c *Conn, r *Reply) {
		handled = append(handled, string(r.Frame))
		if string(r.Frame) != "small" {
			useUpTurn(c.loop)
		}
		r.Discard()
	})
	a, _ := h.open()
	b, _ := h.open()
	bystander, _ := h.open()
	h.receive(a, "a1", "a2", "a3")
	h.receive(b, "b1", "b2", "b3")
	h.continueOnce()
	h.receive(bystander, "small", "small")
	h.finish()
	if want := []string{"a1", "b1", "a2", "small", "small", "b2", "a3", "b3"}; !slices.Equal(handled, want) {
		t.Errorf("handled %q, want %q", handled, want)
	}
	if a.paused || b.paused || h.server.budget.used.Load() != 0 {
		t.Errorf("paused: %v and %v, with %d bytes", a.paused, b.paused, h.server.budget.used.Load())
	}
}

func TestANewResponsePassesTheBacklog(t *testing.T) {
	var waiting *Reply
	h := newHandLoop(t, func(_ *Conn, r *Reply) { waiting = r })
	heavy, _ := h.open()
	bystander, peer := h.open()
	h.receive(bystander, "request")
	steps := 0
	h.begin()
	for range 20 {
		heavy.Later(func() {
			steps++
			useUpTurn(h.loop)
		})
	}
	h.end()
	waiting.Send()
	h.continueOnce()
	if got := readAvailable(peer); len(got) != sizeBytes || steps != 1 {
		t.Errorf("after %d steps of the backlog the client has %d bytes", steps, len(got))
	}
	h.finish()
	if steps != 20 {
		t.Errorf("%d of 20 steps", steps)
	}
}

func TestPostedFuncsKeepTheirOrderOverTurns(t *testing.T) {
	h := newHandLoop(t, nil)
	var ran []int
	for i := range 5 {
		h.post(func() {
			ran = append(ran, i)
			useUpTurn(h.loop)
		})
	}
	h.pass()
	if len(ran) != 1 {
		t.Fatalf("the first turn ran %v", ran)
	}
	h.post(func() { ran = append(ran, 5) })
	h.finish()
	if !slices.Equal(ran, []int{0, 1, 2, 3, 4, 5}) {
		t.Errorf("ran %v", ran)
	}
}

// The responses need several system calls, and the connection is closed behind them.
func TestSendingContinuesInLaterTurnsBeforeAClose(t *testing.T) {
	var replies []*Reply
	h := newHandLoop(t, func(_ *Conn, r *Reply) { replies = append(replies, r) })
	c, peer := h.open()
	h.receive(c, slices.Repeat([]string{"x"}, maxVector+10)...)
	for _, r := range replies {
		r.Send()
	}
	h.post(func() {
		c.Close(ErrIdle)
		useUpTurn(h.loop)
	})
	h.pass()
	if n := len(readAvailable(peer)); n != maxVector*sizeBytes || c.Closed() {
		t.Fatalf("%d bytes in the first turn; closed: %v", n, c.Closed())
	}
	h.finish()
	h.pass()
	if n := len(readAvailable(peer)); n != 10*sizeBytes || !c.Closed() {
		t.Errorf("%d bytes in later turns; closed: %v", n, c.Closed())
	}
}

func TestOneSystemCallSendsABoundedNumberOfBytes(t *testing.T) {
	c := &Conn{loop: new(loop)}
	r := &Reply{Buf: make([]byte, 3*sendAtOnce)}
	if err := r.seal(); err != nil {
		t.Fatal(err)
	}
	c.out.head = r
	if _, total, _ := c.gather(new(sendScratch)); total != sendAtOnce {
		t.Errorf("%d bytes", total)
	}
}

func TestAStoppedLoopRunsItsBacklog(t *testing.T) {
	h := newHandLoop(t, nil)
	c, _ := h.open()
	ran := 0
	h.begin()
	c.Later(func() { c.Later(func() { ran++ }) })
	h.end()
	h.stop()
	if ran != 1 {
		t.Errorf("ran %d times", ran)
	}
}

func TestALargeFrameMovesOffTheLoop(t *testing.T) {
	payload := make([]byte, 5*growOnLoop)
	for i := range payload {
		payload[i] = pattern(int64(i))
	}
	for _, closes := range []bool{false, true} {
		whole := false
		h := newHandLoop(t, func(_ *Conn, r *Reply) {
			whole = bytes.Equal(r.Frame, payload)
			r.Discard()
		})
		c, _ := h.open()
		moves := 0
		for part := range slices.Chunk(frameOf(payload), readBuffer) {
			h.beginEvent(c)
			c.feed(part, false)
			growing := c.in.growing()
			if growing && closes {
				c.detached(ErrIdle)
			}
			h.end()
			for ; growing && h.server.budget.used.Load() > 0 && (c.in.growing() || closes); h.pass() {
				<-h.woken
			}
			if growing {
				moves++
			}
		}
		if want := map[bool]int{false: 3, true: 1}[closes]; moves != want || whole == closes || h.server.budget.used.Load() != 0 {
			t.Errorf("closed %v: %d moves, whole %v, %d bytes charged", closes, moves, whole, h.server.budget.used.Load())
		}
	}
}

func TestWorkIsNotHandedToAnOccupiedLoop(t *testing.T) {
	s, first, second, _ := twoLoops()
	first.begin()
	first.receptiveSince.Add(-1)
	second.begin()
	if s.leastOccupied() != second {
		t.Error("the loop that has begun its turn last is not chosen")
	}
	second.end()
	first.receptiveSince.Store(1)
	s.options.turnTime = 1
	if s.Soon(func() {}) {
		t.Error("a loop took work after its turn was over")
	}
	s.options.turnTime = time.Hour
	first.later(continuation{f: func() {}})
	first.end()
	first.begin()
	if s.Soon(func() {}) {
		t.Error("a loop with a backlog took work")
	}
	first.end()
}

// On real sockets, a handler that never ends its work lets another client of its loop through.
func TestEndlessWorkLetsOtherClientsThrough(t *testing.T) {
	for _, shared := range []bool{false, true} {
		began, served := make(chan struct{}), false
		s, _ := serve(t, funcs{frame: func(c *Conn, r *Reply) {
			if string(r.Frame) == "small" {
				served = true
				echo(c, r)
				return
			}
			var work func()
			work = func() {
				for !c.TurnIsOver() {
				}
				if served {
					r.Send()
					return
				}
				c.Later(work)
			}
			close(began)
			work()
		}}, func(o *Options) { o.Loops, o.Shared = 1, shared })
		heavy, bystander := dial(t, s), dial(t, s)
		heavy.send([]byte("endless"))
		<-began
		bystander.send([]byte("small"))
		bystander.expect([]byte("small"))
		heavy.expect([]byte{})
		if wall, _ := s.Turns(); wall.Quantile(1) < int64(turnTime)*7/8 {
			t.Errorf("the longest turn took %d ns", wall.Quantile(1))
		}
	}
}

func TestATurnThatWaitsHasLittleCPUTime(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	l := new(loop)
	times := &l.turnTimes
	began := recorder.Now() + 2*cpuResolution
	times.begin(began)
	times.end(began, began+int64(time.Hour))
	wall, cpu := (&Server{loops: []*loop{l}}).Turns()
	if wall.Sum != int64(time.Hour) || cpu.Count() != 1 || cpu.Sum > int64(time.Minute) {
		t.Errorf("%d ns of wall time, %d ns of CPU time", wall.Sum, cpu.Sum)
	}
}

func TestALongResponseBesideABacklogLimitsItsUnsentBytes(t *testing.T) {
	unsentLimit := func(c *Conn) int {
		limit, _ := unix.GetsockoptInt(c.fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT)
		return limit
	}
	limits := make(chan int, 4)
	s, _ := serve(t, funcs{frame: func(c *Conn, r *Reply) {
		limits <- unsentLimit(c)
		if string(r.Frame) == "beside" {
			c.Later(func() {})
		}
		r.Buf = append(r.Buf, make([]byte, 16*sendAtOnce)...)
		r.Send()
		c.Post(func() { limits <- unsentLimit(c) })
	}}, func(o *Options) { o.turnTime = time.Hour })
	c := dial(t, s)
	for _, request := range []string{"beside", "alone"} {
		c.send([]byte(request))
		before, during := <-limits, <-limits
		if want := map[string]int{"beside": sharedSend}[request]; before != 0 || during != want {
			t.Errorf("%s: the limit is %d before the response and %d during it", request, before, during)
		}
		c.receive()
	}
}

func TestTurnsAreShorterBesideABacklog(t *testing.T) {
	var lengths []time.Duration
	h := newHandLoop(t, func(c *Conn, r *Reply) {
		lengths = append(lengths, time.Duration(c.loop.turnEnds-c.loop.turnBegan))
		c.Later(r.Discard)
	})
	c, _ := h.open()
	h.receive(c, "alone")
	h.receive(c, "beside")
	h.finish()
	if want := []time.Duration{time.Hour, time.Hour / sharedTurns}; !slices.Equal(lengths, want) {
		t.Errorf("turns of %v, want %v", lengths, want)
	}
}
