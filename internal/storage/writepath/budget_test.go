package writepath

import (
	"strings"
	"testing"
)

// second is what a disk does in one second: the duration of each write of the journal, and the bytes
// that it takes.
type second struct{ took, bytes int64 }

// budgets runs a disk for some seconds, and returns F for each with the full budget and l for the others.
func budgets(seconds int, disk func(at int, full bool) second) string {
	var b Budget
	var out strings.Builder
	b.Wrote(disk(-1, true).took)
	appended := int64(0)
	for at := range seconds {
		full := b.Bytes() == FullBudget
		out.WriteString(map[bool]string{true: "F", false: "l"}[full])
		s := disk(at, full)
		for range 1e9 / s.took {
			b.Wrote(s.took)
		}
		appended += s.bytes
		b.Review(int64(at+1)*1e9, appended)
	}
	return out.String()
}

func TestTheBudgetFollowsTheDisk(t *testing.T) {
	idle, n := second{200e3, 1e6}, strings.Repeat
	// limited is a disk that is the limit while busy says so, and then takes one of two rates.
	limited := func(withFull, withLeast int64, busy func(at int) bool) func(int, bool) second {
		return func(at int, full bool) second {
			switch {
			case at < 0 || !busy(at):
				return idle
			case full:
				return second{3e6, withFull}
			}
			return second{3e6, withLeast}
		}
	}
	always := func(int) bool { return true }
	for name, c := range map[string]struct {
		disk func(int, bool) second
		want string
	}{
		"fast":         {func(int, bool) second { return second{300e3, 100e6} }, n("F", 20)},
		"always slow":  {func(int, bool) second { return second{8e6, 10e6} }, n("F", 20)},
		"bytes":        {limited(60e6, 100e6, always), "FF" + n("l", 9) + "F" + n("l", 17) + "F" + n("l", 33) + "F"},
		"requests":     {limited(60e6, 30e6, always), "FFl" + n("F", 128) + "lF"},
		"a paced load": {limited(70e6, 70e6, always), "FFl" + n("F", 128) + "lF"},
		"one stall":    {limited(60e6, 100e6, func(at int) bool { return at == 3 }), n("F", 20)},
		"a paced load, and then a higher one": {func(at int, full bool) second {
			if at < 10 {
				return limited(20e6, 20e6, always)(at, full)
			}
			return limited(60e6, 100e6, always)(at, full)
		}, "FFl" + n("F", 8) + n("l", 9) + "F"},
		"two bursts": {limited(60e6, 100e6, func(at int) bool { return at < 4 || at >= 14 }), "FF" + n("l", 9) + n("F", 5) + n("l", 9) + "F"},
	} {
		if got := budgets(len(c.want), c.disk); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
	if got := budgets(700, limited(60e6, 100e6, always)); !strings.Contains(got, n("F"+n("l", 129), 3)) {
		t.Errorf("the hold has no limit: %s", got)
	}
}
