package staleness

import "testing"

func TestOnlyAnIrreplaceableBrokerIsExempt(t *testing.T) {
	const newest = 9
	var own, other Watch
	var now int64
	for _, step := range []struct {
		why            string
		ms, own, other int64
		exempt         bool
	}{
		{"both stall at the same index", 1500, 5, 5, true},
		{"the other one stalls at a later index", 20_000, 5, 6, true},
		{"the other one has just caught up", 2000, 5, newest, true},
		{"the other one can take over", 1000, 5, newest, false},
		{"both are current", 1000, newest, newest, false},
	} {
		var exempt bool
		for end := now + step.ms; now < end; now += 100 {
			own.Note(step.own, newest, now, FenceAfter)
			other.Note(step.other, newest, now, FenceAfter)
			exempt = own.Exempt(func() bool { return other.CanReplace(&own) })
		}
		if exempt != step.exempt {
			t.Errorf("%s: exempt is %v", step.why, exempt)
		}
	}
}
