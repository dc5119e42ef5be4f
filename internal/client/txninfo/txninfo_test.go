package txninfo

import (
	"testing"
	"time"
)

func TestShortSpan(t *testing.T) {
	for d, want := range map[time.Duration]string{
		911 * time.Millisecond: "911ms", 1400 * time.Millisecond: "1s", 10 * time.Minute: "10m", 65 * time.Second: "1m5s",
		time.Hour: "1h", 65 * time.Minute: "1h5m", 47 * time.Hour: "47h", 50 * time.Hour: "2d", 0: "0s",
	} {
		if got := ShortSpan(d); got != want {
			t.Errorf("%d ms: %s, want %s", d.Milliseconds(), got, want)
		}
	}
}
