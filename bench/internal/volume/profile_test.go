//go:build linux

package volume

import (
	"testing"
	"time"
)

func TestTheLimitsAdmitOneSecondOfRequestsInASecond(t *testing.T) {
	for _, c := range []struct {
		name, profile          string
		requests, size, stride int
	}{
		{"random requests meet the IOPS limit", "cloud", 3000, 4096, 1 << 20},
		{"large requests meet the bandwidth limit", "cloud", 500, largestRequest, 1 << 20},
		{"sequential requests are merged", "cloud", 32000, 4096, 4096},
		{"a small volume merges nothing", "small", 500, 4096, 4096},
	} {
		l := limiter{profile: profiles[c.profile]}
		now := time.Unix(1000, 0)
		var last time.Time
		for i := range c.requests {
			last = l.admit(now, int64(i+1)*int64(c.stride), c.size)
		}
		if got := last.Sub(now).Round(time.Millisecond); got != time.Second-burst {
			t.Errorf("%s: the last request begins after %v", c.name, got)
		}
	}
}
