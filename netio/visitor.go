package netio

import (
	"math"
	"sync"
)

// Visitor runs passes of sleeping loops on other goroutines that have just finished responses, for
// example after a sync. Such responses leave at once, without a wake-up and a switch of threads.
// The zero value is ready. A Visitor serves one server.
type Visitor struct {
	mu     sync.Mutex
	inside int    // number of goroutines between Begin and End
	asked  []item // visits and funcs, done by any goroutine in End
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
		v.asked[last] = item{}
		v.asked = v.asked[:last]
		v.mu.Unlock()
		switch {
		case it.f != nil:
			it.f()
		case round < maxVisits:
			it.visit.runVisit(math.MaxInt64)
		default:
			it.visit.waker.wake() // the caller has other syncs to do
		}
	}
}

// ask gives a visit or a func to a goroutine between Begin and End. It returns false if there is
// none.
func (v *Visitor) ask(it item) bool {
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
