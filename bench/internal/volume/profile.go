//go:build linux

package volume

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	largestRequest = 256 << 10             // bytes
	burst          = 20 * time.Millisecond // unused capacity that a disk saves up
)

// An uneven disk pauses for 0.6 % of the time. That is the share of time in which an SSD of the
// study "The Tail at Store" (FAST 2016) was at least twice as slow as its peers. The lengths of the
// pauses and the spread of the latency are assumptions.
const (
	shortestPause     = 10 * time.Millisecond
	longestPause      = 50 * time.Millisecond
	meanBetweenPauses = 5 * time.Second
	latencySigma      = 0.47 // of a log-normal distribution whose p99 is three times its median
)

// profile describes a disk. Reads and writes share both limits.
type profile struct {
	iops, bytesPerSecond float64
	read, write          time.Duration // latencies
	flush                time.Duration // latency of a cache flush; 0: the disk has no volatile cache
	merges               bool          // a request that continues a recent one counts only by its size
	uneven               bool          // the latencies are medians, and the disk pauses at random times
}

// The limits of cloud are those of Amazon's gp3, and the limits of small those of Azure's P10
// without bursts. Narrow has two fifths of the limits of cloud, so that two cores can fill it and stay
// partly idle. All latencies are assumptions. Those of all volumes vary, because rules that suit a
// constant latency can fail on a real disk. The profile uneven is another name of cloud.
var profiles = map[string]profile{
	"free":   {iops: 1e9, bytesPerSecond: 1e12},
	"cloud":  {iops: 3000, bytesPerSecond: 125 << 20, read: 500 * time.Microsecond, write: 800 * time.Microsecond, merges: true, uneven: true},
	"uneven": {iops: 3000, bytesPerSecond: 125 << 20, read: 500 * time.Microsecond, write: 800 * time.Microsecond, merges: true, uneven: true},
	"narrow": {iops: 1200, bytesPerSecond: 50 << 20, read: 500 * time.Microsecond, write: 800 * time.Microsecond, merges: true, uneven: true},
	"small":  {iops: 500, bytesPerSecond: 100e6, read: 2 * time.Millisecond, write: 2 * time.Millisecond, uneven: true},
	"laptop": {iops: 1e5, bytesPerSecond: 1e9, flush: 3 * time.Millisecond},
}

// limiter enforces the limits of a profile.
type limiter struct {
	profile

	mu                    sync.Mutex
	iopsSpent, bytesSpent time.Time // each limit is used up until this time
	recentEnds            [8]int64  // positions at which the last requests have ended
	requests              int
	random                *rand.Rand // only an uneven disk needs it
	pauseStart, pauseEnd  time.Time  // the current or the next pause
}

// admit charges a request, and returns the time at which the limits let it begin.
func (l *limiter) admit(now time.Time, position int64, size int) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	operations := 1.0
	if l.merges && slices.Contains(l.recentEnds[:], position) {
		operations = float64(size) / largestRequest
	}
	l.recentEnds[l.requests%len(l.recentEnds)] = position + int64(size)
	l.requests++
	l.iopsSpent = latest(l.iopsSpent, now.Add(-burst)).Add(seconds(operations / l.iops))
	l.bytesSpent = latest(l.bytesSpent, now.Add(-burst)).Add(seconds(float64(size) / l.bytesPerSecond))
	return latest(now, l.iopsSpent, l.bytesSpent)
}

// completion returns the time at which a request ends that the limits have admitted at begin.
func (l *limiter) completion(begin time.Time, latency time.Duration) time.Time {
	if !l.uneven {
		return begin.Add(latency)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pauseEnd.IsZero() {
		l.pauseEnd = begin
	}
	for !l.pauseEnd.After(begin) {
		l.pauseStart = l.pauseEnd.Add(seconds(l.random.ExpFloat64() * meanBetweenPauses.Seconds()))
		l.pauseEnd = l.pauseStart.Add(shortestPause + time.Duration(l.random.Int64N(int64(longestPause-shortestPause))))
	}
	if begin.After(l.pauseStart) {
		begin = l.pauseEnd
	}
	return begin.Add(seconds(latency.Seconds() * math.Exp(latencySigma*l.random.NormFloat64())))
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
