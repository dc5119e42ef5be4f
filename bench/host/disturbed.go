package host

import (
	"fmt"
	"time"
)

// A run is disturbed when the machine exceeds one of these limits. Only activity outside the
// benchmark counts. The broker and the generator may slow each other down, because sharing the
// machine is part of the workload. For the same reason the pressure stall figures have no limit.
const (
	// MaxSteal is the share of processor time that the hypervisor may have taken. With two
	// processors and a window of 10 s, 1 % is 200 ms, which already affects p99.9.
	MaxSteal = 0.01

	// MaxOthers is the share of processor time that other processes may have used. 5 % changes a
	// mean by at most 5 %, which is the resolution of paired blocks.
	MaxOthers = 0.05

	// A sleeping thread that wakes up later than Hiccup was delayed by more than normal scheduling.
	// LongHiccup applies when the broker and the generator use the whole machine, because their
	// threads then wait longer for a processor.
	Hiccup     = 10 * time.Millisecond
	LongHiccup = 100 * time.Millisecond

	// MaxLost is the share of the window that all hiccups together may last. Longer hiccups would
	// dominate p99.9.
	MaxLost = 0.002

	// Full is the share of processor time above which the broker and the generator use the whole
	// machine.
	Full = 0.75
)

// Disturbed describes each limit that the machine exceeded in the window. The result is empty for
// an undisturbed run. known holds the usage of the brokers and the generator.
func Disturbed(m Machine, known []Usage, l Lateness) []string {
	var found []string
	say := func(format string, args ...any) { found = append(found, fmt.Sprintf(format, args...)) }
	capacity := float64(m.Capacity())
	if capacity <= 0 {
		return []string{"the machine was not measured: /proc/stat could not be read"}
	}
	if share := float64(m.Steal) / capacity; share > MaxSteal {
		say("the hypervisor took %.1f %% of the processors' time (limit %g %%)", 100*share, 100*MaxSteal)
	}
	var ours time.Duration
	for i := range known {
		ours += known[i].CPU()
	}
	if share := float64(m.Others(ours)) / capacity; share > MaxOthers {
		say("other processes used %.1f %% of the processors' time (limit %g %%)", 100*share, 100*MaxOthers)
	}
	lost, length := l.Lost, Hiccup
	if float64(ours+m.Interrupt) > Full*capacity {
		lost, length = l.LostLong, LongHiccup
	}
	switch {
	case l.Histogram == nil || l.Histogram.TotalCount() == 0:
		say("hiccups were not measured: the timer failed")
	case float64(lost) > MaxLost*float64(l.Elapsed):
		say("a sleeping thread was delayed by %v in total and by %v at most (limit %v in %v, counting delays from %v)",
			lost.Round(time.Millisecond), l.Longest.Round(time.Millisecond), time.Duration(MaxLost*float64(l.Elapsed)).Round(100*time.Microsecond),
			l.Elapsed.Round(100*time.Millisecond), length)
	}
	return found
}
