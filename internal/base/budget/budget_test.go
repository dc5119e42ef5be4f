package budget

import "testing"

// room returns the largest size that fits.
func room(fits func(int) bool) (bytes int) {
	for fits(bytes + 1) {
		bytes++
	}
	return bytes
}

func TestTheReserveIsWholeAfterAFailover(t *testing.T) {
	var usage Usage
	limit := 1000
	own, inherited := NewAccount(&usage, &limit), NewAccount(&usage, &limit)
	own.Activate()
	want := func(when string, fresh, addition, growth int) {
		t.Helper()
		got := [...]int{room(own.FitsNew), room(own.FitsAddition), room(own.FitsGrowth)}
		if want := [...]int{fresh, addition, growth}; got != want {
			t.Errorf("%s: room for new bytes, additions and growth is %v, want %v", when, got, want)
		}
	}
	own.Charge(700)
	inherited.Charge(2000)
	want("beside a standby copy", 300, 500, 550)
	inherited.Activate()
	want("after the failover", 0, 200, 250)
	own.Charge(200)
	want("with a used reserve", 0, 0, 50)
	own.Charge(-150)
	want("after a release", 0, 150, 200)
	inherited.Release()
	want("after the return of the other broker", 250, 450, 500)
	own.Charge(350)
	want("above the limit by its own charges", 0, 100, 150)
}
