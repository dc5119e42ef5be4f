package member

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/meta"
)

// images has the newest image that is in force on this node, and the calls that wait for later
// ones.
type images struct {
	applied atomic.Pointer[meta.Image]
	waiting struct {
		sync.Mutex
		list []*imageWaiter
	}
}

// imageWaiter waits for a certain cluster image.
type imageWaiter struct {
	ready func(im *meta.Image) bool
	then  func()
}

// when calls then as soon as ready accepts the image of this node. That may be at once, or
// later on the quorum's goroutine. It must not be called on an event loop.
func (is *images) when(ready func(im *meta.Image) bool, then func()) {
	w := &imageWaiter{ready, then}
	is.waiting.Lock()
	is.waiting.list = append(is.waiting.list, w)
	is.waiting.Unlock()
	is.wakeWaiters(is.applied.Load()) // the image may have come before the waiter was added
}

// wakeWaiters calls the waiters that accept the new image.
func (is *images) wakeWaiters(im *meta.Image) {
	var turn []*imageWaiter
	is.waiting.Lock()
	rest := is.waiting.list[:0]
	for _, w := range is.waiting.list {
		if w.ready(im) {
			turn = append(turn, w)
		} else {
			rest = append(rest, w)
		}
	}
	clear(is.waiting.list[len(rest):])
	is.waiting.list = rest
	is.waiting.Unlock()
	for _, w := range turn {
		w.then()
	}
}
