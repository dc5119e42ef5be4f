package copier

import (
	"sync"
	"time"

	"github.com/millrace/millrace/meta"
)

// throttleWindow is the time whose bytes one response may have, and for which unused bytes are saved.
const throttleWindow = 250 * time.Millisecond

// shareOfRate returns a node's part of the link's rate in bytes per second, or 0 for no limit. The
// nodes divide it by the partitions in the state copying that they lead.
func shareOfRate(im *meta.Image, link *meta.ClusterLink, node int32) float64 {
	var own, all int
	for _, t := range im.LinkedTopics(link.Name) {
		if t.Copy.State != meta.Copying {
			continue
		}
		all += len(t.Partitions)
		for i := range t.Partitions {
			if t.Partitions[i].Leader == node {
				own++
			}
		}
	}
	return float64(link.Rate) * float64(max(own, 1)) / float64(max(all, 1))
}

// throttle is a token bucket that is charged afterwards, because only a response shows its size.
type throttle struct {
	mu      sync.Mutex
	rate    float64 // bytes per second; 0: no limit
	balance float64 // bytes, as of the time at
	at      time.Time
}

func (t *throttle) setRate(rate float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refillLocked()
	t.rate = rate
}

func (t *throttle) refillLocked() {
	now := time.Now()
	t.balance = min(t.balance+t.rate*now.Sub(t.at).Seconds(), t.rate*throttleWindow.Seconds())
	t.at = now
}

func (t *throttle) charge(bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refillLocked()
	if t.rate > 0 {
		t.balance -= float64(bytes)
	}
}

// delay returns 0 if a request may be sent, or the time after which to ask again.
func (t *throttle) delay() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refillLocked()
	if t.rate == 0 || t.balance >= 0 {
		return 0
	}
	return time.Duration(min(-t.balance/t.rate, 1) * float64(time.Second))
}

// limit lowers the size of a response to what the rate allows.
func (t *throttle) limit(size, batchBytes int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	allowed := t.rate * throttleWindow.Seconds()
	if t.rate == 0 || allowed >= float64(size) {
		return size
	}
	// A full response ends with a part of a batch, which is fetched again. Where that would waste much
	// of the rate, one byte asks for exactly one batch.
	if allowed < 8*float64(batchBytes) {
		return 1
	}
	return max(int(allowed), 1)
}
