package host

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/diskspace"
)

// kernel returns the name and the version of the kernel, and the architecture.
func kernel() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return ""
	}
	return unix.ByteSliceToString(u.Sysname[:]) + " " + unix.ByteSliceToString(u.Release[:]) + " " + unix.ByteSliceToString(u.Machine[:])
}

// deviceOf returns the number of the device that holds a file, or "".
func deviceOf(path string) string {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return ""
	}
	return fmt.Sprintf("%d:%d", unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev)))
}

// cpu returns the processor time of a process in nanoseconds, including threads that have ended.
// The id of the clock is built as in clock_getcpuclockid(3).
func cpu(pid int) (time.Duration, error) {
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &t); err != nil {
		return 0, err
	}
	return time.Duration(t.Nano()), nil
}

func (h *Hiccups) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	timer, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC)
	if err != nil {
		return // Disturbed reports that nothing was measured
	}
	defer unix.Close(timer)
	due := monotonic() + timerInterval // time of the next expiration
	rings := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(due)), Interval: unix.NsecToTimespec(int64(timerInterval))}
	if unix.TimerfdSettime(timer, unix.TFD_TIMER_ABSTIME, &rings, nil) != nil {
		return
	}
	for buf := make([]byte, 8); !h.quit.Load(); {
		n, err := unix.Read(timer, buf)
		if err == unix.EINTR {
			continue
		}
		if err != nil || n != 8 {
			return
		}
		rung := time.Duration(binary.NativeEndian.Uint64(buf)) * timerInterval
		// the limit excludes the delay of the Go scheduler
		h.note(time.Now(), min(monotonic()-due, rung))
		due += rung
	}
}

func monotonic() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // cannot fail
	return time.Duration(now.Nano())
}

// freeSpace returns the free bytes of the file system that holds dir, or 0.
func freeSpace(dir string) int64 {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return 0
	}
	return diskspace.Free(&st)
}
