package fetch

import (
	"time"

	"github.com/millrace/millrace/wire/record"
)

// Compaction removes a tombstone or a transaction marker delete.retention.ms after the records to
// which it applies. A copy that has these records and misses the tombstone or the marker would serve
// deleted or aborted records for ever. That danger exists if LacksOffsets and TombstoneMayBeGone
// both return true.

// LacksOffsets reports whether offsets are missing between the end of a copy and the end of b.
func LacksOffsets(end int64, b record.Batch) bool {
	return b.BaseOffset() > end || (b.NextOffset() > end && int64(b.Count()) < b.NextOffset()-b.BaseOffset())
}

// TombstoneMayBeGone reports whether compaction may have removed a tombstone whose records the
// partition still had at a time. The zero time is an unknown one.
func TombstoneMayBeGone(since time.Time, deleteRetentionMs int64) bool {
	return since.IsZero() || ElapsedMs(since) >= deleteRetentionMs
}

// ElapsedMs returns the time that has passed at the source since a moment. It also consults the wall
// clock, because the monotonic one stops while this machine is suspended.
func ElapsedMs(since time.Time) int64 {
	return max(time.Since(since), time.Since(since.Round(0))).Milliseconds()
}
