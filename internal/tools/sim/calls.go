package sim

import (
	"slices"

	"github.com/millrace/millrace/replica"
)

// Times in ms after which a client or a broker gives up a request with its connection.
const (
	clientLimit = 250
	callLimit   = 700
)

// call is a request to a broker with its response. Both have a random delay.
type call struct {
	w        *world
	from, to *node          // from is nil for a client
	sender   *replica.Table // identifies the life of from
	receiver *replica.Table // identifies the life of to, once the request has arrived
	work     func(c *call)  // runs on the broker, which calls respond once
	done     func(ok bool)  // runs at the sender; without ok there is no response
	late     bool           // the request may arrive after the sender has given up
	phase    callPhase
	until    int64 // time at which the sender gives up
	arrives  int64 // the request or its response is delivered after this time
}

type callPhase uint8

const (
	sent callPhase = iota
	working
	responded
	broken
)

// ask sends a request. The response is in variables that work sets before respond.
func (w *world) ask(from, to *node, late bool, work func(c *call), done func(ok bool)) {
	c := &call{w: w, from: from, to: to, late: late, work: work, done: done, until: w.now + clientLimit}
	if from != nil {
		c.sender, c.until = from.table, w.now+callLimit
	}
	c.delay()
	w.calls = append(w.calls, c)
}

// delay lets a few requests and responses come late.
func (c *call) delay() {
	if c.w.r.IntN(20) == 0 && !c.w.healing {
		c.arrives = c.w.now + int64(c.w.r.IntN(3*callLimit))
	}
}

// respond sends the response.
func (c *call) respond() {
	if c.phase == working && c.to.up && c.to.table == c.receiver {
		c.phase = responded
		c.delay()
	}
}

func (c *call) cut(w *world, from, to *node) bool {
	return from != nil && to != nil && w.cut[from.id][to.id]
}

// deliverCall delivers a random request or response, or gives one up. It returns false if there is
// none.
func (w *world) deliverCall() bool {
	if len(w.calls) == 0 {
		return false
	}
	i := w.pick(len(w.calls), func(i int) bool {
		c := w.calls[i]
		return (c.phase != working && c.arrives <= w.now) || (c.phase == working && c.done == nil) || w.now > c.until
	})
	c := w.calls[i]
	if c.done != nil && w.now > c.until && (c.phase != responded || c.arrives > w.now) {
		w.tell("a request to %d is given up", c.to.id)
		done := c.done
		c.done = nil
		if c.phase != sent || !c.late {
			w.forget(i)
		}
		done(false)
		return true
	}
	switch c.phase {
	case sent:
		if c.arrives > w.now || c.cut(w, c.from, c.to) || (c.to.up && !c.to.runs()) {
			return false
		}
		if !c.to.runs() {
			c.phase = broken
			return false
		}
		if c.done == nil {
			w.tell("a request arrives late at %d", c.to.id)
		}
		c.phase, c.receiver = working, c.to.table
		c.work(c)
	case responded, broken:
		if c.arrives > w.now || (c.phase == responded && c.cut(w, c.to, c.from)) || (c.from != nil && c.from.up && !c.from.runs()) {
			return false
		}
		w.forget(i)
		if c.done != nil && (c.from == nil || (c.from.up && c.from.table == c.sender)) {
			c.done(c.phase == responded && w.r.IntN(20) > 0)
		}
	case working:
		if c.done != nil {
			return false
		}
		w.forget(i)
	}
	return true
}

func (w *world) forget(i int) { w.calls = slices.Delete(w.calls, i, i+1) }

// breakCalls breaks the connections of a broker that has crashed.
func (w *world) breakCalls(n *node) {
	for _, c := range w.calls {
		if c.to == n && c.phase != sent {
			c.phase = broken
		}
	}
}
