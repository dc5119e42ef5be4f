package upkeep

import (
	"errors"
	"sync"
	"time"
)

// pacer limits the speed of one cleaning. It observes the limit of all cleanings together, and adds
// rests.
type pacer struct {
	throttle *throttle
	rate     func() float64
	bytes    int       // bytes since the clock was last read
	began    time.Time // end of the last rest
}

const (
	// lookBytes is the number of bytes after which the cleaner reads the clock.
	lookBytes = 16 << 10
	// A cleaning works for about workFor and then rests for restShare times as long. So it takes at
	// most a quarter of a processor and of the disk's time. If other work has delayed it, the rest
	// is longer, up to longestRest.
	workFor     = 500 * time.Microsecond
	restShare   = 3
	longestRest = 50 * time.Millisecond
	// throttleWindow is the time for which unused capacity is counted.
	throttleWindow = time.Second
	// shortestWait is the shortest time for which a throttled cleaner sleeps.
	shortestWait = 5 * time.Millisecond
)

// pace is called for every batch that is read or written. It sleeps if the cleaning is too fast.
func (p *pacer) pace(bytes int) error {
	if p.bytes += bytes; p.bytes < lookBytes {
		return nil
	}
	now := time.Now()
	wait := p.throttle.take(p.bytes, p.rate(), now)
	p.bytes = 0
	// A long wait is divided, so that a higher limit takes effect at once.
	for wait > throttleWindow {
		if err := p.throttle.sleep(throttleWindow); err != nil {
			return err
		}
		now = time.Now()
		p.began = now
		wait = p.throttle.take(0, p.rate(), now)
	}
	if wait < shortestWait {
		wait = 0
	}
	if p.began.IsZero() {
		p.began = now
	}
	if took := now.Sub(p.began); took >= workFor {
		wait = max(wait, min(restShare*took, longestRest))
	}
	err := p.throttle.sleep(wait)
	if wait > 0 {
		p.began = time.Now()
	}
	return err
}

// throttle limits all cleanings together to log.cleaner.io.max.bytes.per.second.
type throttle struct {
	stop <-chan struct{}

	mu      sync.Mutex
	counted int // bytes since began
	began   time.Time
	// limitedAt is the last time at which the limit has made a cleaning wait.
	limitedAt time.Time
}

// take counts bytes and returns the time to wait after them.
func (t *throttle) take(bytes int, rate float64, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := func() time.Duration { return time.Duration(min(float64(t.counted)/rate, 3600) * float64(time.Second)) }
	passed := now.Sub(t.began)
	if passed > max(due(), throttleWindow) {
		t.began = now
		t.counted = 0
		passed = 0
	}
	t.counted += bytes
	wait := due() - passed
	if wait >= shortestWait {
		t.limitedAt = now
	}
	return wait
}

// isLimiting reports whether the limit has slowed a cleaning down within the last minute.
func (t *throttle) isLimiting(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return now.Sub(t.limitedAt) < time.Minute
}

// sleep waits. It returns errStopping early when the node stops.
func (t *throttle) sleep(wait time.Duration) error {
	if wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-t.stop:
		case <-timer.C:
		}
	}
	select {
	case <-t.stop:
		return errStopping
	default:
		return nil
	}
}

var errStopping = errors.New("the node is shutting down")
