package observe

import (
	"slices"
	"time"
)

// Compaction is the state of the log cleaner of one broker.
type Compaction struct {
	// DirtyBytes is the size of the closed segments that are not compacted yet. It includes the logs
	// that are being cleaned and the segments that wait for an open transaction.
	DirtyBytes int64 `json:"dirty_bytes"`
	// ProgressAt is the end of the last successful cleaning, or zero.
	ProgressAt time.Time `json:"progress_at,omitzero"`
	// StuckCount counts the replicas whose compaction has failed for good, or is overdue. Stuck has
	// up to MostStuckLogs of each cause, those with the most dirty bytes first.
	StuckCount map[CompactionCause]int `json:"stuck_count,omitempty"`
	Stuck      []StuckLog              `json:"stuck,omitempty"`
}

// MostStuckLogs limits the replicas that a broker names for one cause.
const MostStuckLogs = 20

// StuckLog is a replica whose compaction makes no progress.
type StuckLog struct {
	Topic      string          `json:"topic"`
	Partition  int32           `json:"partition"`
	Cause      CompactionCause `json:"cause"`
	Waited     time.Duration   `json:"waited_ns"` // time for which the log has been due without a finished cleaning
	DirtyBytes int64           `json:"dirty_bytes"`
	Error      string          `json:"error,omitempty"` // the error of the last attempt
}

// A CompactionCause says why a log is not compacted. It is also the label of a metric.
type CompactionCause string

// The causes.
const (
	CompactionFailed      CompactionCause = "failed"      // the cleaner has given the log up until a restart
	CompactionDamaged     CompactionCause = "damaged"     // the log waits for its repair
	CompactionNoRoom      CompactionCause = "no_room"     // the new segments do not fit on the disk
	CompactionTransaction CompactionCause = "transaction" // an open transaction holds the dirty segments back
	CompactionMoving      CompactionCause = "moving"      // the log is being copied to another disk
	CompactionRetrying    CompactionCause = "retrying"    // the attempts end with an error that may pass
	CompactionThrottled   CompactionCause = "throttled"   // log.cleaner.io.max.bytes.per.second slows the cleaner
	CompactionBusy        CompactionCause = "busy"        // the cleaning still runs, or waits for a thread
)

// CompactionCauses has all causes.
var CompactionCauses = []CompactionCause{
	CompactionFailed, CompactionDamaged, CompactionNoRoom, CompactionTransaction, CompactionMoving, CompactionRetrying, CompactionThrottled, CompactionBusy,
}

func (c *Compaction) hideTopics(hidden func(topic string) bool) {
	c.Stuck = slices.DeleteFunc(c.Stuck, func(l StuckLog) bool { return hidden(l.Topic) })
}
