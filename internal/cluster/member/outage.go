package member

import (
	"sync"
	"time"
)

const (
	// reportAfter is the time without a connection to a serving broker after which reports call the
	// path broken. It leaves time to connect after a start of either node.
	reportAfter = 2 * time.Second
	// refusalLasts is the time for which a refused connection counts. Links redial far more often.
	refusalLasts = time.Second
)

// outage records the failures to connect to one node. It reveals a broken path that carries no
// replication, and therefore gets no probes.
type outage struct {
	mu        sync.Mutex
	since     time.Time // zero while the link is connected or not needed
	refusedAt time.Time
}

func (o *outage) setSince(since time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.since = since
}

func (o *outage) noteRefusal(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.refusedAt = now
}

// reportable reports whether a needed connection has been missing for reportAfter.
func (o *outage) reportable(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.since.IsZero() && now.Sub(o.since) >= reportAfter
}

// refused reports whether the host of the node refuses connections.
func (o *outage) refused(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return now.Sub(o.refusedAt) < refusalLasts
}
