package observe

import "time"

// throttlePatience is the longest wait for a Throttle. Together with the second for the ends of
// partitions it stays below reportPatience.
const throttlePatience = 500 * time.Millisecond

// A Throttle limits the reports and scrapes that compute at the same time. With 20,000 groups each
// takes some hundred milliseconds of CPU time, so a few open consoles would take all processors
// from the event loops.
//
// The limit is not strict. Such work may also wait for a silent node, and the reports that queued
// behind it would then miss their deadlines, so that this node would seem silent, too. For the same
// reason the work does not queue behind administrative requests on the node's workers.
//
// A nil Throttle limits nothing.
type Throttle struct {
	running chan struct{}
}

// NewThrottle returns a throttle that admits so many calls at the same time.
func NewThrottle(limit int) *Throttle { return &Throttle{running: make(chan struct{}, limit)} }

// Run calls f when it is within the limit, or after throttlePatience.
func (t *Throttle) Run(f func()) {
	if t != nil {
		select {
		case t.running <- struct{}{}:
			defer func() { <-t.running }()
		case <-time.After(throttlePatience):
		}
	}
	f()
}
