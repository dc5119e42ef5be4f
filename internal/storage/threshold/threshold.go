// Package threshold lets a fuzz target make the thresholds of the storage code small. A short script
// then reaches the second step of a copy, or the end of a buffer.
//
// Storage code passes a size of a step, a buffer or a round through Bytes or Count where it uses
// that size. A broker never calls Shrink, so both return their argument. A size that belongs to a
// file format is no threshold.
package threshold

import (
	"math"
	"sync/atomic"
)

// divisor is the argument of Shrink; 0: all thresholds have their real values.
var divisor atomic.Int64

// Shrink replaces each threshold by its square root, divided by a number. The root keeps the order
// of the thresholds: 1 MiB becomes 1,024 bytes, and 64 logs become 8. Shrink(0) restores the real
// values. It applies to the whole process, so no other storage code may run meanwhile.
func Shrink(by int) { divisor.Store(int64(by)) }

// Bytes returns the value of a threshold, which is at least 1.
func Bytes(usual int64) int64 {
	if by := divisor.Load(); by != 0 {
		return max(int64(math.Sqrt(float64(usual)))/by, 1)
	}
	return usual
}

// Count is Bytes for the type int.
func Count(usual int) int { return int(Bytes(int64(usual))) }
