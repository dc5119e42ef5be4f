package migrate

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// KeepingMost returns the value of a topic setting with which a log keeps each record that one of
// two values keeps. That is the first value if the setting removes no records.
func KeepingMost(name, first, second string) string {
	number := func(text string) float64 {
		n, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
		if err == nil && n < 0 {
			return math.Inf(1) // no limit
		}
		return n
	}
	switch name {
	case "cleanup.policy":
		both := []string{"compact", "delete"}
		return strings.Join(slices.DeleteFunc(both, func(p string) bool { return !strings.Contains(first, p) || !strings.Contains(second, p) }), ",")
	case "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms", "min.cleanable.dirty.ratio":
		if number(second) > number(first) {
			return second
		}
	}
	return first
}
