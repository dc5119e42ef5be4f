package record

import (
	"cmp"
	"errors"
)

// Limits limit the memory and time for one compressed batch. The zero value selects the defaults.
type Limits struct {
	MaxRaw int64 // decompressed bytes of the batch; 0 means 64 MiB
	// MaxHeld limits the decompressed bytes that must be in memory together: a record, a snappy
	// block, the window of a zstd frame, or an entry of format 0 or 1. 0 means MaxRaw, and other
	// values count as at least 8 MiB.
	MaxHeld int64
}

const (
	// defaultMaxRaw limits the decompressed size of a batch if the caller sets no limit.
	defaultMaxRaw = 64 << 20

	// topicMaxRaw is the size to which a batch of any topic may expand. franz-go fills its batches
	// up to this size.
	topicMaxRaw = 1 << 30
)

// LimitsFor returns the limits of a topic with the given max.message.bytes. They apply to its
// producers, so a reader with these limits can read every batch that the topic accepts.
func LimitsFor(maxMessageBytes int32) Limits {
	held := max(defaultMaxRaw, 2*int64(maxMessageBytes))
	return Limits{MaxRaw: max(topicMaxRaw, held), MaxHeld: held}
}

func (l Limits) withDefaults() Limits {
	if l.MaxRaw <= 0 {
		l.MaxRaw = defaultMaxRaw
	}
	l.MaxHeld = min(max(cmp.Or(l.MaxHeld, l.MaxRaw), maxZstdWindow), l.MaxRaw)
	return l
}

// IsTooLarge reports whether an error of this package means that a batch exceeds a limit. Such a
// batch may well be valid, so a reader must not treat it as corrupt.
func IsTooLarge(err error) bool {
	e, ok := errors.AsType[*CheckError](err)
	return ok && e.Code == codeMessageTooLarge
}
