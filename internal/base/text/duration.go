package text

import (
	"fmt"
	"time"
)

// Duration returns a duration with one unit and two or three digits: "263 ms", "1.2 s", "4 min".
func Duration(d time.Duration) string {
	in := func(unit time.Duration, name string) string {
		n := float64(d) / float64(unit)
		if n >= 9.95 || fmt.Sprintf("%.1f", n)[2] == '0' {
			return Thousands(int64(n+0.5)) + " " + name
		}
		return fmt.Sprintf("%.1f %s", n, name)
	}
	switch {
	case d <= 0:
		return "0 s"
	case d < 999500*time.Nanosecond:
		return in(time.Microsecond, "µs")
	case d < 999500*time.Microsecond:
		return in(time.Millisecond, "ms")
	case d < 2*time.Minute:
		return in(time.Second, "s")
	case d < 2*time.Hour:
		d = d.Round(time.Minute)
		return in(time.Minute, "min")
	case d < 48*time.Hour:
		return in(time.Hour, "h")
	}
	return in(24*time.Hour, "days")
}

// PerSecond returns a rate: "4,000/s", "0.3/s".
func PerSecond(n float64) string {
	switch {
	case n > 0 && n < 0.095:
		return fmt.Sprintf("%.2f/s", max(n, 0.01))
	case n > 0 && n < 9.95:
		return fmt.Sprintf("%.1f/s", n)
	}
	return Thousands(int64(n+0.5)) + "/s"
}
