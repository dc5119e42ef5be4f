package ops

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/observe"
)

// OfRebalances is the name of the check of groups that keep rebalancing.
const OfRebalances = "rebalances"

// checkRebalances shows the first groups that their coordinators have found to keep rebalancing.
func checkRebalances(s *Snapshot) Result {
	const shown = 5
	r := Result{Check: OfRebalances}
	var names []string
	hidden := false
	for _, n := range s.Reported {
		for _, g := range n.Rebalancing {
			switch {
			case g.Last == nil:
				hidden = true
			case !slices.Contains(names, g.Last.Group): // a former coordinator reports it for a while, too
				names = append(names, g.Last.Group)
				if len(names) <= shown {
					r.add(keepsRebalancing(g))
				}
			}
		}
	}
	if len(names) > shown {
		r.add(Finding{Severity: Weak, Text: fmt.Sprintf("%d groups keep rebalancing in all", len(names)),
			Remedy: "millrace cluster events --kind groups shows the causes", remedyInNote: true})
	}
	if hidden {
		r.add(Finding{Severity: Weak, Text: "a group that this user may not describe keeps rebalancing",
			Remedy: "allow the user to describe the groups, to see its name and the cause", remedyInNote: true})
	}
	return r
}

func keepsRebalancing(g observe.RebalancingGroup) Finding {
	headline := "group " + text.Printable(g.Last.Group) + " keeps rebalancing"
	cause := g.Last.Text()
	if client := g.Last.Client.Name(); client != "" {
		cause = client + ": " + cause
	}
	return Finding{
		Severity: Weak,
		Headline: headline,
		Text:     fmt.Sprintf("%s, at least %d times in %s (the last cause: %s)", headline, g.Times, text.Duration(max(g.Within, time.Second)), cause),
		Remedy:   rebalanceRemedy(g.Last) + "; millrace group describe shows the last events",

		remedyInNote: true,
	}
}

func rebalanceRemedy(e *events.Event) string {
	const pollSooner = "make the consumer process less between two polls (max.poll.records), or raise its max.poll.interval.ms"
	switch {
	case observe.MissedPoll(e) || e.Kind == events.RebalanceTimedOut:
		return pollSooner
	case e.Kind == events.SessionExpired:
		return "find out why the client crashes, pauses or loses its connection, or raise its session timeout"
	case e.Kind == events.Left:
		return "find out why the client restarts; if it does not, " + pollSooner
	case e.Kind == events.Replaced:
		return "give each process its own group.instance.id, or find out why the client restarts"
	case e.Kind == events.SubscriptionChanged:
		return "subscribe once, and check whether subscribed topics keep appearing and disappearing"
	}
	return "find out why the application or its assignor keeps requesting a rebalance"
}
