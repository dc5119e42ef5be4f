package copying

import "testing"

func TestThrottleFlag(t *testing.T) {
	for text, want := range map[string]int64{"50MB/s": 50e6, "1GiB": 1 << 30, "2000": 2000, "off": 0, "50": -1, "0": -1, "-1MB": -1, "fast": -1, "10Mbit/s": -1} {
		var f Throttle
		if err := f.Set(text); (err != nil) != (want < 0) || (err == nil && f.Rate != want) {
			t.Errorf("%s: %d, %v", text, f.Rate, err)
		}
	}
}
