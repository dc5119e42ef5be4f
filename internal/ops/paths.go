package ops

import (
	"fmt"
	"slices"
)

// OfPaths is the name of the check for broken network paths between nodes.
const OfPaths = "network paths"

// nodePairs lists network paths by their two nodes, with the lower ID first.
type nodePairs [][2]int32

// brokenPaths returns each path that a node reports as broken once, in ascending order.
func (s *Snapshot) brokenPaths() (pairs nodePairs) {
	for _, n := range s.Reported {
		for _, p := range n.BrokenPaths {
			pairs = append(pairs, [2]int32{min(p.From, p.To), max(p.From, p.To)})
		}
	}
	slices.SortFunc(pairs, func(a, b [2]int32) int { return slices.Compare(a[:], b[:]) })
	return slices.Compact(pairs)
}

// mostReached returns how many of the nodes the best leader among them would reach, including itself,
// if these paths are broken.
func (pairs nodePairs) mostReached(ids []int32) (most int) {
	for _, leader := range ids {
		reached := 0
		for _, id := range ids {
			if !slices.Contains(pairs, [2]int32{min(leader, id), max(leader, id)}) {
				reached++
			}
		}
		most = max(most, reached)
	}
	return most
}

func checkPaths(s *Snapshot) Result {
	r := Result{Check: OfPaths}
	for _, pair := range s.brokenPaths() {
		r.add(Finding{
			Severity: Degraded,
			Text:     fmt.Sprintf("the network path between node %d and node %d is broken", pair[0], pair[1]),
			Remedy:   "check that both nodes run, and the routes, the firewalls and the MTU between their hosts; the path may drop only large packets",
		})
	}
	return r
}
