package ops

import "fmt"

// OfLimits is the name of the check of the limits that machines set for their brokers.
const OfLimits = "machine limits"

// checkLimits finds brokers that cannot serve some partitions, although their disks have room.
func checkLimits(s *Snapshot) Result {
	r := Result{Check: OfLimits}
	for _, n := range s.Reported {
		for _, refusal := range n.Refusals {
			r.add(Finding{
				Severity: Failing,
				Text:     fmt.Sprintf("broker %d has refused requests in the last minute, because %s", n.ID, refusal.Cause),
				Remedy:   refusal.Remedy,
			})
		}
	}
	return r
}
