package coord

import (
	"sync"
	"time"
)

// Gate delays requests during a pause. The zero value is open. Any goroutine may call its methods.
type Gate struct {
	mu    sync.Mutex
	pause *pause // nil: the gate is open
}

type pause struct {
	timer   *time.Timer
	waiting []func()
}

// Pass calls submit at once, or at the end of the pause. submit must not block.
func (g *Gate) Pass(submit func()) {
	g.mu.Lock()
	p := g.pause
	if p != nil {
		p.waiting = append(p.waiting, submit)
	}
	g.mu.Unlock()
	if p == nil {
		submit()
	}
}

// Pause ends the present pause, and begins a new one unless d is 0. So no request waits for more
// than one pause.
func (g *Gate) Pause(d time.Duration) {
	g.mu.Lock()
	ended := g.pause
	g.pause = nil
	if d > 0 {
		p := new(pause)
		p.timer = time.AfterFunc(d, func() { g.expire(p) })
		g.pause = p
	}
	g.mu.Unlock()
	if ended != nil {
		ended.end()
	}
}

func (g *Gate) expire(p *pause) {
	g.mu.Lock()
	present := g.pause == p
	if present {
		g.pause = nil
	}
	g.mu.Unlock()
	if present {
		p.end()
	}
}

func (p *pause) end() {
	p.timer.Stop()
	for _, submit := range p.waiting {
		submit()
	}
}
