package netio

import (
	"slices"
	"sync"
	"sync/atomic"
)

// budget limits the memory that frames and unsent responses of all connections hold together.
//
// A connection that gathers a frame asks first, with tryAdd, and waits when there is no room. Some
// bytes cannot be refused: bytes that the transport has already read, frames that the handler
// keeps, and responses. They are added in any case. A connection that adds such bytes above the
// limit is paused, and closed above twice the limit. Frames larger than firstFrame may use three
// quarters of the limit, so that small requests pass while large ones wait.
//
// Every connection makes progress, even if the use never falls below the limit. When unfinished
// frames fill all memory, the first connection of a queue gets the token, and the queues for small
// and large frames take turns. The frame with the token may grow to its full size above the limit.
// A large frame returns the token with its buffer. A small one returns it after the handler's call,
// because it may be a fetch that waits for a long time. A paused connection continues when all its
// responses have left. A connection that holds memory without progress while others wait is closed
// (sweep.go).
//
// So at most 2*limit + MaxFrame is in use. The free buffers of all loops share the unused part of
// the limit.
type budget struct {
	limit   int64
	used    atomic.Int64
	free    atomic.Int64 // bytes in the free buffers of all loops
	waiting atomic.Int32 // connections in the queues below

	mu struct {
		sync.Mutex
		small, big []waiter // connections that wait to gather a frame
		paused     []waiter // connections that wait above the limit; they need no memory
		token      bool     // a connection holds the token
		bigIsNext  bool     // the token last went to a small frame
	}
}

type waiter struct {
	c     *Conn
	need  int64
	token bool
}

// init sets the limit in bytes. It is capped at 1<<60, so that hard can double it without overflow.
func (b *budget) init(limit int64) { b.limit = min(limit, 1<<60) }

func (b *budget) limitFor(big bool) int64 {
	if big {
		return b.limit - b.limit/4
	}
	return b.limit
}

func (b *budget) hard() int64 { return 2 * b.limit }

func (b *budget) add(n int64) { b.used.Add(n) }

// maxFree limits the free buffers of a server whose budget is large for the sake of rare frames.
const maxFree = 64 << 20

// tryKeepFree counts a free buffer of n bytes. It returns false if the loops keep enough already.
// A quarter of the limit is always allowed, so that a busy server still reuses its buffers.
func (b *budget) tryKeepFree(n int) bool {
	room := max(b.limit-b.used.Load(), b.limit/4)
	if b.free.Add(int64(n)) <= min(room, maxFree) {
		return true
	}
	b.free.Add(-int64(n))
	return false
}

// readSize returns how many bytes a loop reads from a socket at once. A connection that has to wait
// keeps one such read, so a small budget gets small reads and still has room for 512 connections.
func (b *budget) readSize() int {
	return bufferSize(int(min(max(b.limit/512, 32<<10), readBuffer)))
}

// tryAdd takes n bytes. It returns false if that exceeds the limit or if other connections are
// waiting.
func (b *budget) tryAdd(n int64, big bool) bool {
	if b.waiting.Load() > 0 {
		return false
	}
	if b.used.Add(n) <= b.limitFor(big) {
		return true
	}
	b.give(n)
	return false
}

// give returns n bytes and serves waiting connections.
func (b *budget) give(n int64) {
	b.used.Add(-n)
	if b.waiting.Load() > 0 {
		b.grant()
	}
}

// queue makes a connection wait for need bytes. With 0 it waits until the use is below the limit.
func (b *budget) queue(c *Conn, need int64, big bool) {
	b.mu.Lock()
	list := b.list(need, big)
	*list = append(*list, waiter{c: c, need: need})
	b.waiting.Add(1)
	b.mu.Unlock()
	b.grant() // memory may have been returned since the refusal
}

func (b *budget) list(need int64, big bool) *[]waiter {
	switch {
	case need == 0:
		return &b.mu.paused
	case big:
		return &b.mu.big
	default:
		return &b.mu.small
	}
}

// grant serves the queues as far as memory allows: small frames, then large ones, each in order.
func (b *budget) grant() {
	b.mu.Lock()
	var served []waiter
	for _, list := range []*[]waiter{&b.mu.small, &b.mu.big} {
		for len(*list) > 0 {
			w := (*list)[0]
			token, big := false, list == &b.mu.big
			if b.used.Add(w.need) > b.limitFor(big) {
				if b.mu.token || (!big && b.mu.bigIsNext && len(b.mu.big) > 0) {
					b.used.Add(-w.need)
					break
				}
				b.mu.token, token = true, true
				b.mu.bigIsNext = !big
			}
			*list = slices.Delete(*list, 0, 1)
			w.token = token
			served = append(served, w)
		}
	}
	if b.used.Load() <= b.limit {
		served = append(served, b.mu.paused...)
		b.mu.paused = nil
	}
	b.waiting.Add(-int32(len(served)))
	b.mu.Unlock()
	for _, w := range served { // after unlock, because a stopped loop runs the func at once
		w.c.Post(func() { w.c.granted(w.need, w.token) })
	}
}

// putToken releases the token.
func (b *budget) putToken() {
	b.mu.Lock()
	b.mu.token = false
	b.mu.Unlock()
	if b.waiting.Load() > 0 {
		b.grant()
	}
}

// forget removes a closing connection from the queues.
func (b *budget) forget(c *Conn) {
	if !c.waiting {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, list := range []*[]waiter{&b.mu.small, &b.mu.big, &b.mu.paused} {
		n := len(*list)
		*list = slices.DeleteFunc(*list, func(w waiter) bool { return w.c == c })
		b.waiting.Add(int32(len(*list) - n))
	}
}

// unpause removes a connection from the paused ones, and reports whether it was among them.
func (b *budget) unpause(c *Conn) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	at := slices.IndexFunc(b.mu.paused, func(w waiter) bool { return w.c == c })
	if at < 0 {
		return false
	}
	b.mu.paused = slices.Delete(b.mu.paused, at, at+1)
	b.waiting.Add(-1)
	return true
}

// hasResponsesDue reports whether a request is in work, or its response has not left.
func (c *Conn) hasResponsesDue() bool { return c.out.slots > 0 || c.tls.pending() }

// resumeIfServed ends the pause of overBudget after the last response has left. A longer pause would
// free no memory, since the connection has to continue to get rid of the bytes that it has read.
func (c *Conn) resumeIfServed() {
	if c.waiting && !c.hasResponsesDue() && c.loop.server.budget.unpause(c) {
		c.granted(0, false)
	}
}

// wait pauses the connection until the budget has need bytes for it.
func (c *Conn) wait(need int64) {
	c.waiting = true
	c.pause()
	c.loop.server.budget.queue(c, need, c.in.needs() > firstFrame)
}

// granted ends wait.
func (c *Conn) granted(need int64, token bool) {
	b := &c.loop.server.budget
	// The connection may have closed, or half-closed so that the rest of the frame will not come.
	if c.dead || (need > 0 && c.in.needs() == 0) {
		c.waiting = false
		b.give(need)
		if token {
			b.putToken()
		}
		return
	}
	c.waiting = false
	if need > 0 {
		c.in.parts.granted += int(need)
		c.in.parts.token = c.in.parts.token || token
	}
	c.setReady()
}

// overBudget checks the limits after bytes were added that could not be refused.
func (c *Conn) overBudget() {
	b := &c.loop.server.budget
	switch used := b.used.Load(); {
	case used <= b.limit || c.dead || c.closing:
	case used > b.hard():
		c.abort(ErrMemory)
	case c.in.parts != nil && c.in.parts.token: // the other connections wait for this frame
	case !c.waiting && c.hasResponsesDue():
		c.wait(0)
	}
}
