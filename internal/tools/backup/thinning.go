package backup

import (
	"slices"
	"time"
)

// A state was the backup from its own moment until that of the next one. Its age counts from the
// end of that interval, so a restore finds a state for each time within the period to keep, however
// rare the calls are. Thinning keeps the state that was the backup at each full hour, and later at
// each midnight in UTC. The oldest state stays until it expires, so the history never begins later
// because of thinning.

const (
	day = 24 * time.Hour
	// keepAllFor and keepHourlyFor are the ages up to which all states and hourly ones stay.
	keepAllFor    = 2 * time.Hour
	keepHourlyFor = day
)

// isJump reports whether the interval between two calls may come from a clock that was set forward.
// Such an interval would end much of the history at once.
func isJump(interval, keep time.Duration) bool { return interval > max(keep/2, keepAllFor) }

// ages returns the ages of states at the moment of the present manifest.
//
// A wrong clock must not make states expire. So an age is the sum of the intervals between the
// later calls, without the negative ones and without the last jump. Earlier jumps do count, because
// the states of a monthly backup must expire too. A step back shows that the clock was corrected,
// so the jump before it does not count either.
func ages(states []state, now time.Time, keep time.Duration) []time.Duration {
	list := make([]time.Duration, len(states))
	var sum time.Duration
	until, skipsJump := now, true
	for i, s := range slices.Backward(states) {
		list[i] = sum
		// The sum is too large if the clock has gone back and returned.
		if byClock := now.Sub(until); byClock >= 0 {
			list[i] = min(sum, byClock)
		}
		switch interval := until.Sub(s.moment); {
		case interval < 0:
			skipsJump = true
		case skipsJump && isJump(interval, keep):
			skipsJump = false
		default:
			sum += min(interval, keep-sum) // a larger age makes no difference, and might overflow
		}
		until = s.moment
	}
	return list
}

// thin divides the states that precede a manifest into those that stay and those that go. The
// states with the pinned moments stay until they expire.
func thin(states []state, now time.Time, keep time.Duration, pinned ...time.Time) (kept, dropped []state) {
	for i, age := range ages(states, now, keep) {
		s, until := states[i], now
		if i+1 < len(states) {
			until = states[i+1].moment
		}
		// The state was the backup at its own moment, and no longer at until.
		spans := func(unit time.Duration) bool {
			return !s.moment.Add(-1).Truncate(unit).Equal(until.Add(-1).Truncate(unit))
		}
		stays := len(kept) == 0 || age < keepAllFor || (age < keepHourlyFor && spans(time.Hour)) || spans(day) || slices.ContainsFunc(pinned, s.moment.Equal)
		if stays && age < keep {
			kept = append(kept, s)
		} else {
			dropped = append(dropped, s)
		}
	}
	return kept, dropped
}
