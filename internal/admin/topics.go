package admin

import (
	"github.com/millrace/millrace/broker"
)

// The number of series of a topic and of a partition, for the limit.
const (
	seriesOfTopic     = 12
	seriesOfPartition = 11
)

// topic writes the series of a topic itself, apart from those of traffic.
func topic(out *sink, t *broker.TopicStats) {
	out.gauge("millrace_topic_durability", "1, with the durability mode of the topic.", 1, "topic", t.Name, "mode", t.Durability)
	compatible(out, t.Name, &t.Sum.Counts)
	if n := t.Sum.Led + t.Sum.Leaderless; n > 0 {
		out.gauge("kafka_topic_partitions", "Partitions of the topic that this broker leads. The active controller adds those without a leader.",
			float64(n), "topic", t.Name)
	}
}

// traffic writes the bytes and records of a topic. The sum of the topics that are not shown has
// topic="".
func traffic(out *sink, topic string, f flow) {
	const bytes, records = "Bytes of records that clients have written to a topic (in) and read from it (out).", "Records that clients have written to a topic."
	out.counter("millrace_topic_bytes_total", bytes, float64(f.bytesIn), "topic", topic, "dir", "in")
	out.counter("millrace_topic_bytes_total", bytes, float64(f.bytesOut), "topic", topic, "dir", "out")
	out.counter("millrace_topic_records_total", records, float64(f.recordsIn), "topic", topic, "dir", "in")
}

// compatible writes the counters of a topic under the names of Kafka's MBeans. As in Kafka,
// topic="" is the sum of all topics.
func compatible(out *sink, topic string, c *broker.Counts) {
	for _, m := range []struct {
		name, help string
		value      int64
	}{
		{"bytesin", "Bytes of records appended for clients.", c.BytesIn},
		{"bytesout", "Bytes of records sent to clients.", c.BytesOut},
		{"messagesin", "Records appended for clients.", c.RecordsIn},
		{"totalproducerequests", "Produce requests, once for each partition they name.", c.Produces},
		{"totalfetchrequests", "Fetch requests, once for each partition they name.", c.Fetches},
		{"failedproducerequests", "Produce requests that failed for reasons of the broker, once for each partition.", c.FailedProduces},
		{"failedfetchrequests", "Fetch requests that failed for reasons of the broker, once for each partition.", c.FailedFetches},
	} {
		out.counter("kafka_server_brokertopicmetrics_"+m.name+"_total", m.help, float64(m.value), "topic", topic)
	}
	// Few topics ever reject a batch, so this series is not counted in seriesOfTopic.
	if topic == "" || c.BytesRejected > 0 {
		out.counter("kafka_server_brokertopicmetrics_bytesrejected_total", "Bytes of batches that were refused for exceeding max.message.bytes. "+
			"A topic has this series from its first such batch.", float64(c.BytesRejected), "topic", topic)
	}
}

// partition writes the series of a partition or, if index is "", of a whole topic. The leader
// reports a partition, and every broker reports the size of its own log. The active controller
// reports the partitions without a leader.
func partition(out *sink, topic, index string, p *broker.PartitionStats) {
	put := func(name, help string, value int64) {
		out.gauge(name, help, float64(value), "topic", topic, "partition", index)
	}
	if p.Here > p.Unusable {
		put("kafka_log_log_size", "Bytes of the log on this broker, whether it leads the partition or not; without those only in the bucket.", p.Size)
	}
	if p.Led > 0 {
		put("kafka_cluster_partition_underminisr", "1 when the ISR is smaller than min.insync.replicas.", int64(p.UnderMinISR))
		put("kafka_cluster_partition_atminisr", "1 when the ISR is as large as min.insync.replicas asks for.", int64(p.AtMinISR))
		put("kafka_cluster_partition_replicascount", "Replicas, without those that a reassignment adds.", int64(p.Lasting))
		put("kafka_topic_partition_current_offset", "First offset that consumers may not see yet.", p.Visible)
		put("kafka_topic_partition_oldest_offset", "First readable offset.", p.LogStart)
	}
	if p.Led+p.Leaderless == 0 {
		return
	}
	put("kafka_topic_partition_replicas", "Replicas.", int64(p.Replicas))
	put("kafka_topic_partition_in_sync_replica", "Replicas in sync.", int64(p.InISR))
	put("kafka_topic_partition_under_replicated_partition", "1 when replicas are not in sync.", int64(p.OutOfSync))
	put("kafka_topic_partition_leader_is_preferred", "1 when the first replica leads the partition; for a topic, when this is true of all partitions.",
		int64(p.Preferred))
	if index != "" && p.Led > 0 {
		put("kafka_topic_partition_leader", "Broker that leads the partition.", int64(p.Leader))
	}
}
