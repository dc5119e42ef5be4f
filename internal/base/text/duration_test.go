package text

import (
	"testing"
	"time"
)

func TestDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0 s", 850 * time.Microsecond: "850 µs", 999_700: "1 ms", 2840 * time.Microsecond: "2.8 ms", 9960 * time.Microsecond: "10 ms",
		263 * time.Millisecond: "263 ms", 1240 * time.Millisecond: "1.2 s", 90 * time.Second: "90 s", 250 * time.Second: "4 min",
		150 * time.Minute: "2.5 h", 72 * time.Hour: "3 days", 1<<63 - 1: "106,752 days",
	} {
		if got := Duration(d); got != want {
			t.Errorf("%v is %q, want %q", d, got, want)
		}
	}
	for n, want := range map[float64]string{0: "0/s", 0.001: "0.01/s", 0.34: "0.3/s", 20.4: "20/s", 4000: "4,000/s"} {
		if got := PerSecond(n); got != want {
			t.Errorf("%v is %q, want %q", n, got, want)
		}
	}
}
