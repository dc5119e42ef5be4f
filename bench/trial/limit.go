package trial

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/bench"
)

// Limit is the resource that kept a run without a rate from being faster.
type Limit string

const (
	LimitGenerator Limit = "generator"
	LimitNetwork   Limit = "network"
	LimitBrokerCPU Limit = "broker CPU"
	LimitDisk      Limit = "disk"
	// LimitBroker is the CPU or the disk of a broker on another machine, which cannot be told
	// apart.
	LimitBroker Limit = "broker"
	// LimitUnknown means that no resource was exhausted, or that other processes used them.
	LimitUnknown Limit = "unknown"
)

// Shares of the window from which a resource counts as exhausted.
const (
	fullProcessor = 0.9
	fullNetwork   = 0.5
	fullDisk      = 0.25 // share in which a task waited for the disk
)

// LimitOf returns the limit that a run without a rate has met, and the figures that show it.
func LimitOf(r *bench.Result) (Limit, string) {
	share := func(d, of time.Duration) float64 { return float64(d) / float64(max(of, 1)) }
	var cores, thread float64
	local := false
	for _, b := range r.Brokers {
		cores = cores + b.Cores()
		thread = max(thread, share(b.Busiest, b.Elapsed))
		local = local || b.Metrics == ""
	}
	m, own := &r.Machine, r.Own.Cores()
	full := m.Cores > 0 && 1-share(m.Idle, m.Capacity()) >= fullProcessor
	shared := fmt.Sprintf("the %d processors of this machine were busy: %.1f for the broker and %.1f for the generator", m.Cores, cores, own)
	switch disk := share(m.Stalled.IO, m.Elapsed); {
	case full && ((!local && own < fullProcessor) || (local && cores+own < float64(m.Cores)/2)):
		return LimitUnknown, "other processes used most of this machine"
	case r.NetworkWait >= fullNetwork:
		return LimitNetwork, fmt.Sprintf("requests waited for the network in %.0f %% of the time", 100*r.NetworkWait)
	case full && local && cores >= own:
		return LimitBrokerCPU, shared
	case full && local:
		return LimitGenerator, shared
	case full || len(r.Invalid) > 0:
		return LimitGenerator, fmt.Sprintf("its busiest thread was busy in %.0f %% of the time; the broker may be faster", 100*r.Busy)
	case thread >= fullProcessor:
		return LimitBrokerCPU, fmt.Sprintf("a thread of the broker was busy in %.0f %% of the time", 100*thread)
	case local && disk >= fullDisk:
		return LimitDisk, fmt.Sprintf("threads waited for the disk in %.0f %% of the time", 100*disk)
	case local:
		return LimitUnknown, fmt.Sprintf("no processor and no disk was exhausted; the broker used %.1f processors", cores)
	case cores > 0:
		return LimitBroker, fmt.Sprintf("the generator and the network had room; the measured brokers used %.1f processors", cores)
	}
	return LimitBroker, "the generator and the network had room; the CPU time of the broker was not measured"
}
