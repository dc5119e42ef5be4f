package bench

import (
	"sync/atomic"
	"time"
)

// networkSampleInterval is the time between two samples of a thread's connections.
const networkSampleInterval = 20 * time.Millisecond

// networkSamples counts how often a connection of a producer waited for the network.
type networkSamples struct{ all, waiting atomic.Int64 }

func (n *networkSamples) note(waiting bool) {
	n.all.Add(1)
	if waiting {
		n.waiting.Add(1)
	}
}

func (n *networkSamples) share() float64 {
	return float64(n.waiting.Load()) / float64(max(1, n.all.Load()))
}
