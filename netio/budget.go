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
// There is no deadlock. When unfinished frames fill all memory, the first connection in the queue
// gets the token. Its frame may grow to its full size above the limit. The token is free again when
// the buffer of that frame is. So at most 2*limit + MaxFrame is in use, and one frame always grows.
// A connection that holds memory without progress while others wait is closed (sweep.go).
type budget struct {
	limit   int64
	used    atomic.Int64
	waiting atomic.Int32 // connections in the queues below

	mu struct {
		sync.Mutex
		small, big []waiter // connections that wait to gather a frame
		paused     []waiter // connections that wait above the limit; they need no memory
		token      bool     // a connection holds the token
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
			token := false
			if b.used.Add(w.need) > b.limitFor(list == &b.mu.big) {
				if b.mu.token {
					b.used.Add(-w.need)
					break
				}
				b.mu.token, token = true, true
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
	case !c.waiting:
		c.wait(0)
	}
}
