package writepath

import (
	"testing"
	"time"
)

// disk gives a Budget the times of its writes.
type disk struct {
	Budget
	now time.Duration
}

// write repeats a write and a pause for the given time.
func (d *disk) write(took, pause, all time.Duration) {
	for end := d.now + all; d.now < end; d.now += took + pause {
		d.Wrote(int64(d.now), int64(d.now+took))
	}
}

func TestOnlyDelayedWritesShrinkTheBudget(t *testing.T) {
	const us, ms = time.Microsecond, time.Millisecond
	for _, c := range []struct {
		name               string
		first, took, pause time.Duration
		want               int64
	}{
		{"a fast disk that is always busy", 200 * us, 600 * us, 0, FullBudget},
		{"a disk that is always slow", 10 * ms, 10 * ms, 0, FullBudget},
		{"a slow first write", 10 * ms, 200 * us, 0, FullBudget},
		{"delays for a fifth of the time", 200 * us, 10 * ms, 40 * ms, FullBudget},
		{"delays for half of the time", 200 * us, 10 * ms, 10 * ms, LeastBudget},
	} {
		d := &disk{now: time.Hour}
		d.write(c.first, 0, c.first)
		if d.write(c.took, c.pause, 3*time.Second); d.Bytes() != c.want {
			t.Errorf("%s: the budget is %d, want %d", c.name, d.Bytes(), c.want)
		}
	}
}

func TestTheBudgetReturnsAfterTheLastDelay(t *testing.T) {
	for name, pass := range map[string]func(d *disk, all time.Duration){
		"with fast writes": func(d *disk, all time.Duration) { d.write(time.Millisecond, 0, all) },
		"without writes": func(d *disk, all time.Duration) {
			d.now += all
			d.Renew(int64(d.now))
		},
	} {
		d := &disk{now: time.Hour}
		d.write(time.Millisecond, 0, time.Second)
		d.write(20*time.Millisecond, 0, 2*budgetHold)
		if pass(d, budgetHold-2*budgetWindow); d.Bytes() != LeastBudget {
			t.Errorf("%s: the budget returns too early", name)
		}
		if pass(d, 4*budgetWindow); d.Bytes() != FullBudget {
			t.Errorf("%s: the budget does not return", name)
		}
	}
}
