package netio

import (
	"math"
	"sync"
	"time"
)

// pace keeps the connections that are accepted to a number a second, of which one second's may come
// at once. Zero is ready.
type pace struct {
	mu  sync.Mutex
	due time.Time // time at which the next connection may come if none may come at once
}

// after returns how long to wait behind a connection that was accepted now.
func (p *pace) after(now time.Time, perSecond int) time.Duration {
	if perSecond >= math.MaxInt32 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if burst := now.Add(-time.Second); p.due.Before(burst) {
		p.due = burst
	}
	p.due = p.due.Add(time.Second / time.Duration(max(perSecond, 1)))
	return max(p.due.Sub(now), 0)
}
