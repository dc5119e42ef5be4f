package admin

import "github.com/millrace/millrace/broker"

// limits writes the use of the limits that fill up over time.
func limits(out *sink, self int32, all []broker.ReportLimit) {
	for _, u := range all {
		out.gauge("millrace_limit_used", "Use of a limit that fills up over time, on this broker.", float64(u.Used), "limit", u.Name, "broker", number(self))
		out.gauge("millrace_limit_capacity", "Size of that limit.", float64(u.Capacity), "limit", u.Name, "broker", number(self))
		const failover = "Part of the use that the broker in the label would take over if this one failed."
		out.gauge("millrace_limit_failover", failover, 0, "limit", u.Name, "broker", number(self)) // a join by broker then keeps each broker
		for successor, amount := range u.Failover {
			out.gauge("millrace_limit_failover", failover, float64(amount), "limit", u.Name, "broker", number(successor))
		}
	}
}
