package admin

import "github.com/millrace/millrace/broker"

// clusterLink writes the series of one cluster link. Their number does not grow with its topics.
func clusterLink(out *sink, l broker.ReportLink) {
	for state, count := range l.States {
		out.gauge("millrace_link_topics", "Topics of a cluster link, by their state. Each broker reports the same numbers.",
			float64(count), "link", l.Name, "state", state)
	}
	out.gauge("millrace_link_lag", "Offsets that a link has yet to copy to the partitions that this broker leads.", float64(l.Lag), "link", l.Name)
	out.gauge("millrace_link_behind_seconds", "Longest time since a partition that this broker leads had all records of its source, "+
		"without the topics in their initial copy.", float64(l.BehindMs)/1000, "link", l.Name)
	out.gauge("millrace_link_missed_offsets", "Offsets that the source deleted before they were copied, in the partitions that this broker leads.",
		float64(l.Missed), "link", l.Name)
	out.gauge("millrace_link_problems", "Problems of a link that this broker sees. `millrace link status` explains them.",
		float64(len(l.Problems)), "link", l.Name)
	if l.Acting {
		out.gauge("millrace_link_contact_age_seconds", "Time since a link last read the topics of its source. One broker reports it.",
			float64(l.ContactAgeMs)/1000, "link", l.Name)
		out.gauge("millrace_link_offsets_age_seconds", "Time since the copied group offsets were read at the source. One broker reports it.",
			float64(l.OffsetsAgeMs)/1000, "link", l.Name)
	}
}
