package clock

import "golang.org/x/sys/unix"

// SinceBoot returns the ms since the boot of the machine, with the time for which it was suspended.
func SinceBoot() int64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &t) // Each kernel that Go supports has this clock.
	return t.Nano() / 1e6
}
