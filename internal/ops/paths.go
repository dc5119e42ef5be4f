package ops

import (
	"fmt"
	"slices"
)

// OfPaths is the name of the check for broken network paths between nodes.
const OfPaths = "network paths"

func checkPaths(s *Snapshot) Result {
	var pairs [][2]int32
	for _, n := range s.Reported {
		for _, p := range n.BrokenPaths {
			pairs = append(pairs, [2]int32{min(p.From, p.To), max(p.From, p.To)})
		}
	}
	slices.SortFunc(pairs, func(a, b [2]int32) int { return slices.Compare(a[:], b[:]) })
	r := Result{Check: OfPaths}
	for _, pair := range slices.Compact(pairs) {
		r.add(Finding{
			Severity: Degraded,
			Text:     fmt.Sprintf("the network path between node %d and node %d is broken", pair[0], pair[1]),
			Remedy:   "check that both nodes run, and the routes, the firewalls and the MTU between their hosts; the path may drop only large packets",
		})
	}
	return r
}
