package ops

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
)

// checkClocks names the nodes that delete nothing by time. A separate controller makes no report, so
// the brokers tell of its clock.
func checkClocks(s *Snapshot) Result {
	faults := map[int32]observe.Clock{}
	for _, n := range s.Reported {
		for _, f := range n.Clocks {
			if _, known := faults[f.Node]; !known || f.Node == n.ID {
				faults[f.Node] = f
			}
		}
	}
	r := Result{Check: OfClocks, Gaps: []error{s.Gaps.Reports}}
	for _, id := range slices.Sorted(maps.Keys(faults)) {
		f := faults[id]
		size := describeSpan(max(f.AheadMs, -f.AheadMs))
		relation, direction := "ahead of", "forward"
		if f.AheadMs < 0 {
			relation, direction = "behind", "back"
		}
		if f.Jumped {
			r.add(Finding{
				Severity: Weak,
				Text: fmt.Sprintf("the clock of node %d has jumped %s %s, or the node was down; for an hour, retention counts from the last trusted time",
					id, size, direction),
				Remedy: "if the time is wrong, correct it within that hour",
			})
			continue
		}
		r.add(Finding{
			Severity: Degraded,
			Text:     fmt.Sprintf("the clock of node %d is %s %s other nodes", id, size, relation),
			Remedy:   "synchronise the clocks, for example with NTP; until then that node deletes nothing by time",
		})
	}
	return r
}

// describeSpan returns a time in ms as text. A wrong clock may be off by more than a time.Duration.
func describeSpan(ms int64) string {
	const day = 24 * 60 * 60 * 1000
	if ms >= 2*day {
		return fmt.Sprintf("%d days", (ms+day/2)/day)
	}
	return (time.Duration(ms) * time.Millisecond).Round(time.Second).String()
}
