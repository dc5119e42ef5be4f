// Package deadline adds and converts times without overflow. A setting may contain the largest
// int64, which means "for ever".
package deadline

import (
	"math"
	"time"
)

// After returns at+span, limited to the range of int64. Both have the same unit, and span may be
// negative.
func After(at, span int64) int64 {
	switch sum := at + span; {
	case span > 0 && sum < at:
		return math.MaxInt64
	case span < 0 && sum > at:
		return math.MinInt64
	default:
		return sum
	}
}

// Milliseconds converts a number of milliseconds to a Duration, limited to the range of Duration.
func Milliseconds(ms int64) time.Duration {
	const most = math.MaxInt64 / int64(time.Millisecond)
	return time.Duration(min(max(ms, -most), most)) * time.Millisecond
}
