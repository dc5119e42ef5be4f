package admin

import (
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/group"
)

// groupStates has the states that a group of each type can have.
var groupStates = map[group.Kind][]group.State{
	group.Classic:  {group.Empty, group.PreparingRebalance, group.CompletingRebalance, group.Stable},
	group.Consumer: {group.Empty, group.Assigning, group.Reconciling, group.Stable},
	group.Share:    {group.Empty, group.Stable},
	group.Streams:  {group.Empty, group.NotReady, group.Assigning, group.Reconciling, group.Stable},
}

// groupActivity writes the states and the rebalances of the groups that a broker coordinates.
func groupActivity(out *sink, list *broker.GroupList, a broker.GroupActivity) {
	for kind, states := range groupStates {
		for _, state := range states {
			out.gauge("millrace_groups", "Groups that this broker coordinates.", float64(list.Count(kind, state)),
				"type", kind.String(), "state", state.String())
		}
		out.counter("millrace_group_rebalances_total", "Rebalances that groups have completed at this broker.",
			float64(a.Rebalances[kind.String()]), "type", kind.String())
	}
	out.counter("millrace_group_offsets_expired_total", "Committed offsets that this broker has removed after offsets.retention.minutes.",
		float64(a.ExpiredOffsets))
	for _, name := range a.Rebalancing {
		out.gauge("millrace_group_keeps_rebalancing", "1 when a group keeps rebalancing, and no rolling deployment explains it. "+
			"Other groups have no series, and a broker reports 100 at most.", 1, "consumergroup", name)
	}
}
