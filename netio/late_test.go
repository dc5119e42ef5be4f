package netio

import (
	"slices"
	"testing"
)

// readySockets is a transport that reports whether other sockets are ready.
type readySockets struct {
	nowhere
	ready bool
	asked int
}

func (r *readySockets) runLateAfterEvents() bool {
	if r.ready {
		r.asked++
	}
	return r.ready
}

func TestAfterReadsComesOnceBehindTheReadySockets(t *testing.T) {
	s, l, _, _ := twoLoops()
	sockets := &readySockets{}
	l.transport = sockets
	requests, pending := 0, false
	var flushes []int // the number of requests at each flush
	request := func(moreAreReady bool) {
		sockets.ready = moreAreReady
		l.beginEvent(nil)
		requests++
		if !pending {
			pending = s.AfterReads(func() { flushes, pending = append(flushes, requests), false })
		}
		l.end()
	}
	expect := func(when string, wakes int, want ...int) {
		t.Helper()
		if !slices.Equal(flushes, want) || sockets.asked != wakes {
			t.Fatalf("%s: flushes after %v requests, and %d wake-ups; want %v and %d", when, flushes, sockets.asked, want, wakes)
		}
	}
	request(false)
	expect("one socket", 0, 1)
	for round := range 2 {
		before := slices.Clone(flushes)
		request(true)
		request(true)
		request(false)
		expect("three sockets", round+1, before...)
		sockets.ready = true // sockets that are always ready do not delay the flush again
		l.runLate()
		expect("the requested call", round+1, append(before, requests)...)
	}
	request(true)
	l.stop()
	expect("a stop before the requested call", 3, 1, 4, 7, 8)
}

// Requests arrive on three sockets while the loop is busy. The first one asks for a flush.
func TestOneFlushFollowsTheRequestsOfAllReadySockets(t *testing.T) {
	busy := make(chan struct{})
	release := make(chan struct{})
	flushes := make(chan int, 1)
	requests := 0
	s, _ := serve(t, funcs{frame: func(c *Conn, r *Reply) {
		switch string(r.Frame) {
		case "block":
			close(busy)
			<-release
		case "request":
			if requests++; requests == 1 && !c.loop.server.AfterReads(func() { flushes <- requests }) {
				flushes <- 0
			}
		}
		echo(c, r)
	}}, func(o *Options) {
		o.Loops, o.Shared = 1, false
		o.turnTime = patience // AfterReads fails once the turn is over, as after a pause of the thread
	})
	var clients []*client
	for range 4 {
		c := dial(t, s)
		c.send([]byte("hello"))
		c.expect([]byte("hello"))
		clients = append(clients, c)
	}
	clients[0].send([]byte("block"))
	<-busy
	for _, c := range clients[1:] {
		c.send([]byte("request"))
	}
	close(release)
	if got := <-flushes; got != 3 {
		t.Errorf("the flush comes after %d of 3 requests", got)
	}
}
