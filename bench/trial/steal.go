package trial

import (
	"fmt"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
)

func hasSteal(r *bench.Result) bool { return r.Machine.Stolen() > host.MaxSteal }

// onlyStolen reports whether nothing but the hypervisor speaks against a run.
func onlyStolen(r *bench.Result) bool {
	others := r.Machine.Others(r.BrokerCPU() + r.Own.CPU())
	return hasSteal(r) && r.Errors == 0 && len(r.Invalid) == 0 && !r.Interrupted && float64(others) <= host.MaxOthers*float64(r.Machine.Capacity())
}

// noteSteal adds a note on the stolen time of the pairs and on its likely cause.
func (c *Comparison) noteSteal() {
	var pairs [][2]float64
	for _, pair := range c.Pairs() {
		pairs = append(pairs, [2]float64{pair[0].Machine.Stolen(), pair[1].Machine.Stolen()})
	}
	if NeighbourStole(pairs) {
		c.Notes = append(c.Notes, "some runs had much more stolen time than the others of their broker, which points to a neighbour on the hypervisor")
	}
	follows, cause := StealFollows(pairs), ""
	switch {
	case follows[0] && follows[1]:
		cause = "both brokers cause that, or a neighbour is busy all the time"
	case follows[0]:
		cause = "that follows " + c.A + " and counts as its cost"
	case follows[1]:
		cause = "that follows " + c.B + " and counts as its cost"
	default:
		return
	}
	usual := usualSteal(pairs)
	c.Notes = append(c.Notes, fmt.Sprintf("the hypervisor usually took %.1f %% of the processors' time with %s and %.1f %% with %s: %s",
		100*usual[0], c.A, 100*usual[1], c.B, cause))
}

// StealFollows reports for two targets whether the stolen time comes with their runs. Each pair has
// the shares of the processors' time that the hypervisor took in two runs that were close in time.
//
// A hypervisor charges the work for a virtual disk to the machine, so a target with many small
// flushes causes stolen time in each of its runs. A neighbour does not know whose turn it is. So a
// target is named alone if it usually has over twice the stolen time of the other. Both are named
// if both cause it, or if a neighbour is busy all the time.
func StealFollows(pairs [][2]float64) (follows [2]bool) {
	if len(pairs) == 0 {
		return follows
	}
	usual := usualSteal(pairs)
	for i := range follows {
		follows[i] = usual[i] > host.MaxSteal && 2*usual[i] >= usual[1-i]
	}
	return follows
}

// stealBurst is the share of the processors' time by which the stolen time of a run must exceed
// twice the usual one to count as the work of a neighbour.
const stealBurst = 0.05

// NeighbourStole reports whether some run of the pairs had much more stolen time than the other
// runs of its target. See StealFollows for the pairs.
func NeighbourStole(pairs [][2]float64) bool {
	if len(pairs) == 0 {
		return false
	}
	usual := usualSteal(pairs)
	for _, pair := range pairs {
		if pair[0] > 2*usual[0]+stealBurst || pair[1] > 2*usual[1]+stealBurst {
			return true
		}
	}
	return false
}

// usualSteal returns the median of each target.
func usualSteal(pairs [][2]float64) (usual [2]float64) {
	for i := range usual {
		var shares []float64
		for _, pair := range pairs {
			shares = append(shares, pair[i])
		}
		usual[i] = median(shares)
	}
	return usual
}
