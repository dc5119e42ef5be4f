package netio

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/recorder"
)

// occupy works for a time that the loop keeps.
func occupy(length int64) {
	for end := recorder.Now() + length; recorder.Now() < end; {
	}
}

// chargedTo returns the ns of the loop's work that belong to a sender.
func chargedTo(l *loop, s *recorder.Sender) int64 {
	now := recorder.Now()
	return l.occupancy.spans.ByOthers(0, 0, now) - l.occupancy.spans.ByOthers(s.Connection, 0, now)
}

// Other work runs before each step, so the step must be charged although the loop was not at its connection.
func TestEachStepOfARequestIsChargedToIt(t *testing.T) {
	const length = 10 * recorder.LeastSpan
	sender := &recorder.Sender{Connection: 7}
	var inHandler int64
	var request *Reply
	h := newHandLoop(t, func(_ *Conn, r *Reply) {
		r.Trace.On = true
		recorder.SetSender(&r.Trace, sender)
		request = r
		occupy(inHandler)
	})
	h.server.options.Identify = func(_ *Conn, first []byte, trace *recorder.Trace) {
		if string(first) != "st" {
			t.Errorf("the request begins with %q", first)
		}
		recorder.SetSender(trace, sender)
	}
	c, _ := h.open()
	work := func() { occupy(length) }
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"handler", func() {
			inHandler = length
			h.receive(c, "request")
		}},
		{"posted func", func() {
			h.post(work)
			c.Post(work)
			h.pass()
		}},
		{"later turn", func() {
			h.post(func() { c.Later(work) })
			h.pass()
			h.finish()
		}},
		{"sending", func() {
			h.post(work)
			h.server.options.Record = func(*Conn, *recorder.Trace) {
				work()
				h.looked = 0
			}
			request.Send()
			h.pass()
		}},
		{"receiving", func() {
			h.begin()
			c.feed(frameOf([]byte("start"))[:sizeBytes+2], false)
			work()
			h.looked = 0
			h.end()
		}},
	} {
		before := chargedTo(h.loop, sender)
		step.run()
		if got := chargedTo(h.loop, sender) - before; got < length {
			t.Errorf("%s: %d ns are charged", step.name, got)
		}
	}
	before := chargedTo(h.loop, sender)
	h.post(work)
	h.pass()
	if got := chargedTo(h.loop, sender) - before; got != 0 {
		t.Errorf("%d ns of other work are charged", got)
	}
}

// blockedLoop is a server with one loop, which the request "block" occupies until release has an element.
type blockedLoop struct {
	*Server
	entered, release chan struct{}
	held             chan *Conn
	traces           chan recorder.Trace // those of the requests "traced"
}

func serveBlockedLoop(t *testing.T) *blockedLoop {
	b := &blockedLoop{entered: make(chan struct{}), release: make(chan struct{}), held: make(chan *Conn, 1), traces: make(chan recorder.Trace, 1)}
	b.Server, _ = serve(t, funcs{frame: func(c *Conn, r *Reply) {
		recorder.SetSender(&r.Trace, &recorder.Sender{Connection: c.ID()})
		switch string(r.Frame) {
		case "block":
			b.entered <- struct{}{}
			<-b.release
		case "hold":
			c.Hold()
			b.held <- c
		case "traced":
			r.Trace.On = true
		}
		echo(c, r)
	}}, func(o *Options) {
		o.Loops = 1
		o.Record = func(_ *Conn, t *recorder.Trace) { b.traces <- *t }
	})
	return b
}

// blockDuring occupies the loop with a request of c from before send until 100 ms after it. It returns the
// time at which the handler was released.
func (b *blockedLoop) blockDuring(c *client, send func()) (released int64) {
	c.send([]byte("block"))
	<-b.entered
	send()
	<-time.After(100 * time.Millisecond)
	released = recorder.Now()
	b.release <- struct{}{}
	return released
}

func TestAWaitInTheSocketCountsIfAnotherConnectionOccupiedTheLoop(t *testing.T) {
	b := serveBlockedLoop(t)
	blocker, bystander := dial(t, b.Server), dial(t, b.Server)
	bystander.send([]byte("first"))
	bystander.expect([]byte("first"))
	var sent int64
	b.blockDuring(blocker, func() {
		sent = recorder.Now()
		bystander.send([]byte("traced"))
	})
	trace := <-b.traces
	if waited := time.Duration(trace.Begun - trace.Read); waited < 80*time.Millisecond || trace.Read < sent-2*leastSocketWait || trace.Woken != trace.Read {
		t.Errorf("the request was sent at %d, and has waited %s: %+v", sent, waited, trace)
	}
}

func TestAWaitInTheSocketOfAHeldConnectionDoesNotCount(t *testing.T) {
	b := serveBlockedLoop(t)
	blocker, held := dial(t, b.Server), dial(t, b.Server)
	held.send([]byte("hold"), []byte("stashed"))
	conn := <-b.held
	held.expect([]byte("hold"))
	released := b.blockDuring(blocker, func() {
		held.send([]byte("traced"))
		conn.Post(conn.Unhold)
	})
	if trace := <-b.traces; trace.Read < released {
		t.Errorf("the connection was held until %d: %+v", released, trace)
	}
}
