package ops

import (
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// behindFrom is the age of an unread record from which a growing lag is a finding. A burst of
// records makes a group fall behind for a shorter time.
const behindFrom = 30 * time.Second

// checkConsumers finds groups that fall behind. A group without members is not expected to read.
func checkConsumers(s *Snapshot) Result {
	r := Result{Check: OfConsumers}
	find := func(trend observe.Trend, singular, plural string) {
		var names, details []string
		for i := range s.Groups {
			g := &s.Groups[i]
			if p := g.Progress(); g.Members > 0 && p.Age >= behindFrom && p.Trend == trend {
				names = append(names, text.Printable(g.Name))
				details = append(details, text.Printable(g.Name)+" ("+p.Sentence()+")")
			}
		}
		if names != nil {
			r.add(Finding{
				Severity: Weak,
				Text:     oneOrCount(names, "group", singular, plural),
				Remedy:   "millrace group describe shows the partitions and their members; add members, or make them faster",
				Detail:   client.FirstFew(details),
			})
		}
	}
	find(observe.FallingBehind, "is falling behind", "are falling behind")
	find(observe.Stalled, "is not reading", "are not reading")
	if s.GroupsMissing { // findings about groups are only warnings, so the verdict is still complete
		r.add(Finding{
			Severity: Weak,
			Text:     "some groups were not checked, because a coordinator is loading or has too many offsets",
			Remedy:   "millrace group lag shows all groups",
		})
	}
	return r
}
