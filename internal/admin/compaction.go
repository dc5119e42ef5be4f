package admin

import "github.com/millrace/millrace/internal/node/observe"

// compaction writes the state of the log cleaner of a broker.
func compaction(out *sink, c observe.Compaction) {
	out.gauge("millrace_compaction_dirty_bytes", "Closed segments on this broker that wait for compaction, "+
		"also those that are being cleaned or that an open transaction holds back.", float64(c.DirtyBytes))
	out.gauge("millrace_compaction_progress_timestamp_seconds", "End of the last successful cleaning on this broker; 0 before the first one.",
		float64(max(c.ProgressAt.Unix(), 0)))
	for _, cause := range observe.CompactionCauses {
		out.gauge("millrace_compaction_stuck_partitions", "Replicas on this broker that the cleaner has given up, "+
			"or that have been due for an hour without a finished cleaning.", float64(c.StuckCount[cause]), "cause", string(cause))
	}
	out.gauge("kafka_log_logcleanermanager_uncleanable_partitions_count", "Replicas that the cleaner has given up until a restart.",
		float64(c.StuckCount[observe.CompactionFailed]))
}
