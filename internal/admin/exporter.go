package admin

import (
	"slices"

	"github.com/millrace/millrace/broker"
)

// The number of series that a group has for each topic, and for each partition.
const (
	seriesOfGroupTopic     = 5
	seriesOfGroupPartition = 3
)

// lagSeries returns the number of series that consumers writes for a group with offsets, at most.
func lagSeries(g *broker.GroupStats, partitions bool) int {
	if !partitions {
		return len(g.Topics) * seriesOfGroupTopic
	}
	n := 0
	for i := range g.Topics {
		n += (1 + len(g.Topics[i].Partitions)) * seriesOfGroupPartition
	}
	return n
}

// cluster writes the brokers under the names of kafka_exporter.
func cluster(out *sink, n *broker.NodeStats) {
	active := slices.DeleteFunc(slices.Clone(n.Brokers), func(b broker.BrokerStats) bool { return b.Fenced })
	out.gauge("kafka_brokers", "Brokers of the cluster that serve.", float64(len(active)))
	for _, b := range active {
		out.gauge("kafka_broker_info", "1, with a broker's id and where it is.", 1, "id", number(b.ID), "address", b.Address)
	}
}

// consumers writes one group under the names of kafka_exporter.
func consumers(out *sink, g *broker.GroupStats, partitions bool) {
	out.gauge("kafka_consumergroup_members", "Members of the group.", float64(g.Members), "consumergroup", g.Name)
	for i := range g.Topics {
		t := &g.Topics[i]
		offset(out, g.Name, t.Topic, "", &t.Sum, !partitions)
		for j := range t.Partitions {
			offset(out, g.Name, t.Topic, number(t.Partitions[j].Partition), &t.Partitions[j], true)
		}
	}
}

// offset writes the committed offset of a partition, or the sum for a topic. alone means that the
// topic has no series of partitions, so that the sum also gets the name of those.
func offset(out *sink, group, topic, partition string, o *broker.OffsetStats, alone bool) {
	const current, lag = "Committed offset.", "Records from the committed offset to the first that consumers may not see yet; never negative."
	if partition == "" {
		out.gauge("kafka_consumergroup_current_offset_sum", "Committed offsets of the topic, added up.",
			float64(o.Offset), "consumergroup", group, "topic", topic)
		if o.Lag >= 0 {
			out.gauge("kafka_consumergroup_lag_sum", "Lag of the partitions of the topic, added up.", float64(o.Lag), "consumergroup", group, "topic", topic)
		}
	}
	if !alone {
		return
	}
	out.gauge("kafka_consumergroup_current_offset", current, float64(o.Offset), "consumergroup", group, "topic", topic, "partition", partition)
	if o.Lag >= 0 {
		out.gauge("kafka_consumergroup_lag", lag, float64(o.Lag), "consumergroup", group, "topic", topic, "partition", partition)
	}
}
