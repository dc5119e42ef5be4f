package netio

import "sync"

// Visitor runs passes of sleeping loops on other goroutines that have just finished responses, for
// example after a sync. Such responses leave at once, without a wake-up and a switch of threads.
// It is the only way in which another goroutine works for a loop; the solo thread is a visitor, too.
// The zero value is ready. A Visitor serves one server.
type Visitor struct {
	mu     sync.Mutex
	inside int     // number of goroutines between Begin and End
	asked  []visit // any goroutine in End does these
}

// visit is a pass of a sleeping loop, or a func of Server.Soon.
type visit struct {
	loop *loop
	f    func()
}

// Begin announces that the calling goroutine will finish responses, and will not block before End.
func (v *Visitor) Begin() {
	v.mu.Lock()
	v.inside++
	v.mu.Unlock()
}

// maxVisits limits the visits of one call of End.
const maxVisits = 8

// End does everything that was requested since, by any goroutine.
func (v *Visitor) End() {
	for round := 0; ; round++ {
		v.mu.Lock()
		if len(v.asked) == 0 {
			v.inside--
			v.mu.Unlock()
			return
		}
		last := len(v.asked) - 1
		it := v.asked[last]
		v.asked[last] = visit{}
		v.asked = v.asked[:last]
		v.mu.Unlock()
		switch {
		case it.f != nil:
			it.f()
		case round < maxVisits:
			it.loop.runVisit()
		default:
			it.loop.waker.wake() // the caller has other syncs to do
		}
	}
}

// ask gives a visit to a goroutine between Begin and End. It returns false if there is none.
func (v *Visitor) ask(it visit) bool {
	if v == nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.inside == 0 {
		return false
	}
	v.asked = append(v.asked, it)
	return true
}

// maxVisited is the largest number of items that a visitor handles. For more items a wake-up pays
// off, because both goroutines then work at the same time.
const maxVisited = 8

// runVisit runs a pass on the goroutine of a visitor. If there is too much to do, it wakes the loop
// instead.
func (l *loop) runVisit() {
	mine := l.passMu.TryLock()
	l.inbox.Lock()
	items := len(l.inbox.items) // 0: a pass has taken them
	l.inbox.Unlock()
	runs := mine && items > 0 && items <= maxVisited && !l.hasWorkLeft
	if runs {
		l.away = true
		l.openPass()
		l.work()
		l.closePass()
		l.away = false
	}
	if mine {
		l.passMu.Unlock()
	}
	if items > 0 && !runs {
		l.waker.wake()
	}
}
