package replica

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/list"
)

// An AckWaiter waits until the high watermark has passed a batch. It stands for one partition of a
// produce request with acks=all. Its owner embeds it, and must not touch it between Append and the
// call of Done, or a Cancel that returned true.
type AckWaiter struct {
	// Done gets nil, or the reason why the batch will not be acknowledged. It is called once, after
	// unlock, on any goroutine. It must not block.
	Done func(w *AckWaiter, err error)

	// Times is the course of the wait. It is valid in Done, and after a Cancel that returned true.
	Times AckTimes

	end    int64 // the offset after the batch; a high watermark there acknowledges it
	err    error
	queued bool
	next   *AckWaiter
}

// AckTimes says which replica a batch has waited for. The times are those of FlusherOptions.Clock.
type AckTimes struct {
	// Flushed is the end of the leader's flush. It is 0 if no follower was waited for after one.
	Flushed int64
	Ended   int64 // the end of the wait
	// Follower is the broker that held back the high watermark last, or NoFollower.
	Follower int32
}

// NoFollower means that the leader's own flush has held back the high watermark.
const NoFollower = -1

// ackQueue holds waiters in the order of their appends. That is also the order of their ends,
// except for duplicates: these get their response a little late.
type ackQueue struct {
	first, last *AckWaiter
	unflushed   *AckWaiter // the first waiter without Times.Flushed
	// slowest is the follower with the least progress at the last attempt to raise the high
	// watermark, or NoFollower. It is the replica for which the waiters wait, also when it leaves
	// the ISR.
	slowest int32
}

func (q *ackQueue) push(w *AckWaiter) {
	w.next = nil
	w.err = nil
	w.queued = true
	w.Times = AckTimes{}
	if q.unflushed == nil {
		q.unflushed = w
	}
	if q.last == nil {
		q.first = w
	} else {
		q.last.next = w
	}
	q.last = w
}

// noteFlush records the end of a flush of the leader, which has made the log durable below an
// offset.
func (q *ackQueue) noteFlush(flushedTo int64, clock func() int64) {
	if q.unflushed == nil {
		return
	}
	for now := clock(); q.unflushed != nil && q.unflushed.end <= flushedTo; q.unflushed = q.unflushed.next {
		q.unflushed.Times.Flushed = now
	}
}

// endWait marks a waiter that is about to leave the queue.
func (q *ackQueue) endWait(w *AckWaiter, now int64) {
	w.queued = false
	w.Times.Ended = now
	w.Times.Follower = q.slowest
	if q.unflushed == w {
		q.unflushed = w.next
	}
}

// takeBelow removes and returns the waiters at the front whose end is at most to.
func (q *ackQueue) takeBelow(to int64, clock func() int64) *AckWaiter {
	first := q.first
	if first == nil || first.end > to {
		return nil
	}
	last, now := first, clock()
	for w := first; w != nil && w.end <= to; w = w.next {
		q.endWait(w, now)
		last = w
	}
	q.first, last.next = last.next, nil
	if q.first == nil {
		q.last = nil
	}
	return first
}

// takeAll removes and returns all waiters, which will get err.
func (q *ackQueue) takeAll(err error, now int64) *AckWaiter {
	first := q.first
	for w := first; w != nil; w = w.next {
		q.endWait(w, now)
		w.err = err
	}
	q.first, q.last = nil, nil
	return first
}

func (q *ackQueue) remove(w *AckWaiter, now int64) bool {
	if !w.queued {
		return false
	}
	var before *AckWaiter
	for x := q.first; x != nil; before, x = x, x.next {
		if x != w {
			continue
		}
		if before == nil {
			q.first = w.next
		} else {
			before.next = w.next
		}
		if q.last == w {
			q.last = before
		}
		q.endWait(w, now)
		w.next = nil
		return true
	}
	panic("replica: a queued waiter is not in the queue")
}

// finish calls Done for each waiter of a list that takeBelow or takeAll has returned. The caller
// holds no lock.
func (w *AckWaiter) finish() {
	for w != nil {
		next := w.next // Done may reuse w
		w.next = nil
		w.Done(w, w.err)
		w = next
	}
}

// A Parked is a fetch that waits for bytes on several partitions. The first partition that
// completes the number calls Wake.
type Parked struct {
	// Wake is called at most once for each Arm, after unlock, on any goroutine. It must not block.
	Wake func()

	need  atomic.Int64 // bytes still missing
	armed atomic.Bool

	collected atomic.Bool // a value of type woken has it in its chain
	next      *Parked     // the next one in that chain
}

// Arm prepares p for a wait. Wake is called when need more bytes have become readable on all its
// partitions together.
func (p *Parked) Arm(need int64) {
	p.need.Store(need)
	p.armed.Store(true)
}

// Disarm claims the wake-up. The caller that gets true continues the fetch; all others leave it
// alone.
func (p *Parked) Disarm() bool { return p.armed.CompareAndSwap(true, false) }

func (p *Parked) fire() {
	if p.Disarm() {
		p.Wake()
	}
}

// A ReadWaiter is one partition of a Parked fetch.
type ReadWaiter struct {
	Parked    *Parked
	Committed bool // count the bytes below the last stable offset, not the high watermark

	seen    int64   // the bytes below this offset are counted
	watcher Watcher // set by Watch; Parked is not used then
	link    list.Link[ReadWaiter]
}

// toWake returns the fetch that waits, or nil if the waiter is a watcher without one.
func (w *ReadWaiter) toWake() *Parked {
	if w.watcher != nil {
		return w.watcher.Parked()
	}
	return w.Parked
}

// woken collects the calls to make after unlock: fetches and streams to wake, and a change of the
// ISR to ask for. Usually its arrays on the stack are enough.
type woken struct {
	parked  *Parked // the first of a chain
	streams [4]func()
	calls   int
	others  []func()
	change  *ISRChange
}

// add collects a fetch, which may be nil. It allocates nothing, however many fetches an append wakes.
// A fetch that is in a chain already is woken from there.
func (w *woken) add(p *Parked) {
	if p != nil && p.collected.CompareAndSwap(false, true) {
		p.next = w.parked
		w.parked = p
	}
}

func (w *woken) call(stir func()) {
	if w.calls < len(w.streams) {
		w.streams[w.calls] = stir
		w.calls++
		return
	}
	w.others = append(w.others, stir)
}

func (w *woken) fire() {
	for w.parked != nil {
		p := w.parked
		w.parked = p.next
		p.next = nil
		p.collected.Store(false)
		p.fire()
	}
	for _, stir := range w.streams[:w.calls] {
		stir()
	}
	for _, stir := range w.others {
		stir()
	}
	if w.change != nil {
		w.change.Of.table.o.AlterISR(w.change)
	}
}
