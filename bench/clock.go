package bench

import "time"

// runClock measures time since the start of a run. Due times, latencies and the window all use it.
type runClock struct{ zero time.Time }

func (c runClock) now() time.Duration { return time.Since(c.zero) }

// never is later than every time in a run.
const never = time.Duration(1<<63 - 1)

// span is the period of a run. The window is its measured part. All times are those of the run's
// clock.
type span struct {
	begin time.Duration // the warm-up begins, and with it the schedule
	from  time.Duration // the window begins
	to    time.Duration // the window ends, and with it the schedule
}

// seconds returns the length of the window in seconds. The last second may be shorter.
func (s span) seconds() int { return int((s.to - s.from + time.Second - 1) / time.Second) }

// second returns the number of the second in which a time lies, counted from the start of the
// window. Numbers are negative in the warm-up.
func (s span) second(at time.Duration) int {
	switch {
	case at >= s.to:
		return s.seconds() + int((at-s.to)/time.Second)
	case at < s.from:
		return -1 - int((s.from-at-1)/time.Second)
	}
	return int((at - s.from) / time.Second)
}

// end returns the time at which a second ends.
func (s span) end(second int) time.Duration {
	if n := second + 1 - s.seconds(); n >= 0 {
		return s.to + time.Duration(n)*time.Second
	}
	return s.from + time.Duration(second+1)*time.Second
}

// measured reports whether a record that is due at that time belongs to the window.
func (s span) measured(due time.Duration) bool { return due >= s.from && due < s.to }

// maxWait is the longest wait of a thread, so that it notices the end of its context.
const maxWait = 50 * time.Millisecond

// responseTimeout is the time after which a connection without a response is closed.
const responseTimeout = 60 * time.Second

// lateSendLimit is how long overdue records are still sent after the end of the schedule.
const lateSendLimit = 5 * time.Second

// lateness returns how late the generator itself is when it sends a record at now. checked is the
// last time at which it found room. freed is the time at which a full window had room again. Time
// spent waiting for the window belongs to the broker and does not count.
func lateness(due, checked, freed, now time.Duration) time.Duration {
	if due > checked {
		return now - max(due, freed)
	}
	return checked - due + now - max(checked, freed)
}
