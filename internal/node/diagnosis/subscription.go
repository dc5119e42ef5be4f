package diagnosis

// The metrics from which the rows are made. A latency for each broker has the label node_id or
// node.id.
const (
	QueueMetric           = "org.apache.kafka.producer.record.queue.time.avg"
	BatchSizeMetric       = "org.apache.kafka.producer.batch.size.avg"
	RetriesMetric         = "org.apache.kafka.producer.record.retry.rate"
	ProduceLatencyMetric  = "org.apache.kafka.producer.request.latency.avg"
	ProducerLatencyMetric = "org.apache.kafka.producer.node.request.latency.avg"
	ConsumerLatencyMetric = "org.apache.kafka.consumer.node.request.latency.avg"
	BetweenPollsMetric    = "org.apache.kafka.consumer.time.between.poll.avg"
	PollIdleMetric        = "org.apache.kafka.consumer.poll.idle.ratio.avg"
)

// The ready-made subscription has these metrics. librdkafka 2.5.0 aborts if a subscription has none
// of its metrics, so the latencies for each broker must stay in the list.
const (
	SubscriptionName    = "millrace"
	SubscriptionMetrics = QueueMetric + "," + BatchSizeMetric + "," + RetriesMetric + "," + ProduceLatencyMetric + "," + ProducerLatencyMetric + "," +
		ConsumerLatencyMetric + "," + BetweenPollsMetric + "," + PollIdleMetric
)
