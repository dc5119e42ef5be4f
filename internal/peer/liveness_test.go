package peer

import (
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// end is one end of a stream on the clock of synctest.
type end struct {
	liveness
	turn    sync.Mutex
	in, out chan Header
	sent    atomic.Int64
	dead    atomic.Bool
	broken  chan struct{}
}

func (e *end) send(h Header) {
	if !e.dead.Load() {
		e.sent.Add(1)
		e.out <- h
	}
}

func (e *end) sendData() {
	e.turn.Lock()
	defer e.turn.Unlock()
	e.noteSending()
	e.send(Header{Kind: Data})
}

func (e *end) talk() {
	for !e.dead.Load() {
		time.Sleep(HeartbeatEvery)
		e.turn.Lock()
		if h, due := e.tick(); due {
			e.send(h)
		}
		e.turn.Unlock()
	}
}

func (e *end) read() {
	defer close(e.broken)
	for err := error(nil); err == nil; {
		err = e.await(0, func(timeout time.Duration) error {
			select {
			case h := <-e.in:
				e.noteReceived(&h)
				return nil
			case <-time.After(timeout):
				return os.ErrDeadlineExceeded
			}
		})
	}
}

// ends returns the ends of a stream. The second one may always become idle.
func ends(t *testing.T, firstMayIdle bool) (a, b *end) {
	a = &end{in: make(chan Header, 1000), out: make(chan Header, 1000)}
	b = &end{in: a.out, out: a.in}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, e := range []*end{a, b} {
		e.created = time.Now()
		e.broken = make(chan struct{})
		e.mayIdle = func() bool { return firstMayIdle || e == b }
		running.Go(e.talk)
		running.Go(e.read)
		t.Cleanup(func() { e.dead.Store(true) })
	}
	return a, b
}

func TestHeartbeatsOfAStream(t *testing.T) {
	for name, c := range map[string]struct {
		mayIdle, sends bool
		perMinute      int64
		noticedWithin  time.Duration
	}{
		"idle":                     {true, false, 12, 6 * time.Second},
		"a frame after a pause":    {true, true, 12, time.Second},
		"an end that stays active": {false, false, 600, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			for phase := 10 * time.Millisecond; phase < idleSilence; phase += 700 * time.Millisecond {
				synctest.Test(t, func(t *testing.T) {
					a, b := ends(t, c.mayIdle)
					time.Sleep(phase)
					a.sendData()
					time.Sleep(2 * time.Second)
					before := a.sent.Load() + b.sent.Load()
					time.Sleep(time.Minute)
					if each := (a.sent.Load() + b.sent.Load() - before) / 2; each != c.perMinute {
						t.Errorf("%d heartbeats in a minute, want %d", each, c.perMinute)
					}
					select {
					case <-a.broken:
						t.Fatal("the first end has dropped a healthy stream")
					case <-b.broken:
						t.Fatal("the second end has dropped a healthy stream")
					case <-time.After(phase):
					}
					b.dead.Store(true)
					died := time.Now()
					if c.sends {
						a.sendData()
					}
					<-a.broken
					if took := time.Since(died); took > c.noticedWithin {
						t.Errorf("a dead peer was noticed after %s", took)
					}
				})
			}
		})
	}
}
