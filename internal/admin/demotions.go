package admin

import (
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/node/observe"
)

// demotions writes a series for each demoted node, and one with the value 0 for each other broker.
func demotions(out *sink, brokers []broker.BrokerStats, demoted []observe.Demotion) {
	const name = "millrace_node_demoted"
	const help = "1 when this node of the cluster has left the ISRs because it is slow, 2 when it leads nothing, else 0. " +
		"The cause is replication, disk, pause, operator or none."
	for _, d := range demoted {
		cause := "operator"
		if d.Automatic {
			cause = d.Cause
		}
		out.gauge(name, help, 1+truth(d.LeadsNothing), "id", number(d.Node), "cause", cause)
	}
	for _, b := range brokers {
		if !slices.ContainsFunc(demoted, func(d observe.Demotion) bool { return d.Node == b.ID }) {
			out.gauge(name, help, 0, "id", number(b.ID), "cause", "none")
		}
	}
}
