package observe

import (
	"strings"
	"time"

	"github.com/millrace/millrace/internal/events"
)

// RebalancingGroup is a group that keeps rebalancing: its members have departed or rejoined at least
// Times times Within the recent past, in a way that no deployment explains.
type RebalancingGroup struct {
	Times  int           `json:"times"`
	Within time.Duration `json:"within_ns"`
	// Last is the latest of these incidents, which also names the group. It is nil if the user may not
	// describe the group. The event is never changed.
	Last *events.Event `json:"last,omitempty"`
}

// MissedPoll reports whether the reason of a member says that it has exceeded max.poll.interval.ms.
func MissedPoll(e *events.Event) bool {
	return strings.Contains(e.Reason, "poll timeout") || strings.Contains(e.Reason, "max.poll.interval")
}

// restrict removes what the user may not see of the event.
func (g *RebalancingGroup) restrict(user *Rights) {
	if g.Last == nil || !user.maySee(g.Last) {
		g.Last = nil
		return
	}
	g.Last = new(*g.Last)
	user.hideDetails(g.Last)
}
