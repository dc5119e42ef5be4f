//go:build linux

package volume

import (
	"slices"
	"sync"
	"time"
)

const (
	largestRequest = 256 << 10             // bytes
	burst          = 20 * time.Millisecond // unused capacity that a disk saves up
)

// profile describes a disk. Reads and writes share both limits.
type profile struct {
	iops, bytesPerSecond float64
	read, write          time.Duration // latencies
	flush                time.Duration // latency of a cache flush; 0: the disk has no volatile cache
	merges               bool          // a request that continues a recent one counts only by its size
}

// The limits of cloud are those of Amazon's gp3, and the limits of small those of Azure's P10
// without bursts. All latencies are assumptions.
var profiles = map[string]profile{
	"free":   {iops: 1e9, bytesPerSecond: 1e12},
	"cloud":  {iops: 3000, bytesPerSecond: 125 << 20, read: 500 * time.Microsecond, write: 800 * time.Microsecond, merges: true},
	"small":  {iops: 500, bytesPerSecond: 100e6, read: 2 * time.Millisecond, write: 2 * time.Millisecond},
	"laptop": {iops: 1e5, bytesPerSecond: 1e9, flush: 3 * time.Millisecond},
}

// limiter enforces the limits of a profile.
type limiter struct {
	profile

	mu                    sync.Mutex
	iopsSpent, bytesSpent time.Time // each limit is used up until this time
	recentEnds            [8]int64  // positions at which the last requests have ended
	requests              int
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

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
