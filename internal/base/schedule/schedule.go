// Package schedule orders planned events by their time, for code that reads no clock. The caller
// chooses the unit of time. Events with the same time keep the order in which they were planned.
package schedule

import "container/heap"

// Timer is one event, usually a field of its owner. The zero value is not planned.
//
// Sessions are extended often and rarely expire. So when a timer moves to a later time, only due
// changes, and the timer gets its new place in the heap when the old time comes.
type Timer[T any] struct {
	Owner T
	at    int64  // time of the timer in the heap; never after due
	due   int64  // time at which Next returns the timer
	order uint64 // order of timers with the same time
	index int    // index in the heap, plus 1; 0: not planned
}

// Planned reports whether the timer is in a queue.
func (x *Timer[T]) Planned() bool { return x.index != 0 }

// Due returns the time that was planned last.
func (x *Timer[T]) Due() int64 { return x.due }

// Queue holds planned timers. The zero value is empty. One goroutine at a time may use it.
type Queue[T any] struct {
	heap timerHeap[T]
	last uint64 // last value of order
}

// Plan sets the time of x, in place of an earlier one.
func (q *Queue[T]) Plan(x *Timer[T], due int64) {
	x.due = due
	if x.Planned() && due >= x.at {
		return
	}
	x.at = due
	q.last++
	x.order = q.last
	if x.Planned() {
		heap.Fix(&q.heap, x.index-1)
	} else {
		heap.Push(&q.heap, x)
	}
}

// Cancel removes x if it is planned.
func (q *Queue[T]) Cancel(x *Timer[T]) {
	if x.Planned() {
		heap.Remove(&q.heap, x.index-1)
	}
}

// Deadline returns the earliest time at which Next may return a timer, or -1 if none is planned.
func (q *Queue[T]) Deadline() int64 {
	if len(q.heap) == 0 {
		return -1
	}
	return q.heap[0].at
}

// Next removes and returns the first timer that is due, or nil.
func (q *Queue[T]) Next(now int64) *Timer[T] {
	for len(q.heap) > 0 && q.heap[0].at <= now {
		x := q.heap[0]
		if x.due > x.at {
			x.at = x.due
			heap.Fix(&q.heap, 0)
			continue
		}
		heap.Pop(&q.heap)
		return x
	}
	return nil
}

// timerHeap implements heap.Interface.
type timerHeap[T any] []*Timer[T]

func (h timerHeap[T]) Len() int { return len(h) }

func (h timerHeap[T]) Less(i, j int) bool {
	a, b := h[i], h[j]
	return a.at < b.at || (a.at == b.at && a.order < b.order)
}

func (h timerHeap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i+1, j+1
}

func (h *timerHeap[T]) Push(x any) {
	timer := x.(*Timer[T])
	*h = append(*h, timer)
	timer.index = len(*h)
}

func (h *timerHeap[T]) Pop() any {
	n := len(*h) - 1
	last := (*h)[n]
	(*h)[n], last.index = nil, 0
	*h = (*h)[:n]
	return last
}
