package stall

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Pulse is a hook that records the time of the last response from a broker. Several clients may
// share it.
type Pulse struct{ last atomic.Pointer[time.Time] }

var _ kgo.HookBrokerE2E = (*Pulse)(nil)

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (p *Pulse) OnBrokerE2E(_ kgo.BrokerMetadata, _ int16, e2e kgo.BrokerE2E) {
	if e2e.Err() == nil {
		p.last.Store(new(time.Now()))
	}
}

// Silence returns the time since the last response.
func (p *Pulse) Silence() time.Duration {
	if last := p.last.Load(); last != nil {
		return time.Since(*last)
	}
	return math.MaxInt64
}
