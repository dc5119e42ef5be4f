package netio

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/metric"
)

// turnTimes measures the turns of a loop. Their wall time is what other connections wait for. Their
// CPU time tells work apart from a wait for a processor, a lock or the kernel.
//
// The CPU clock of a thread needs a system call, so it is read only at the start of a turn if the last
// reading is older than cpuResolution, and at the end of a turn that took longer than that. The result
// is never too low, and at most cpuResolution too high. A long turn that ends on another thread than
// that of the reading counts with its wall time. Each turn then gets a reading for a while, so that
// this only happens again if the thread changes within a turn.
type turnTimes struct {
	wall, cpu metric.Histogram

	// The last reading belongs to the holder of the loop's turn.
	readAt     int64 // on the clock of recorder.Now
	thread     int
	used       int64 // ns
	exactUntil int64 // until this time each turn gets a reading
}

const (
	cpuResolution = int64(2 * time.Millisecond)
	exactFor      = int64(10 * time.Second)
)

func (t *turnTimes) begin(now int64) {
	if now-t.readAt > cpuResolution || now < t.exactUntil {
		t.read(now)
	}
}

func (t *turnTimes) end(began, now int64) {
	took := now - began
	t.wall.Observe(took)
	if took > cpuResolution {
		thread, before := t.thread, t.used
		t.read(now)
		if t.thread == thread {
			took = min(took, t.used-before)
		} else {
			t.exactUntil = now + exactFor
		}
	}
	t.cpu.Observe(took)
}

func (t *turnTimes) read(now int64) {
	var used unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used) // Linux has this clock
	t.readAt = now
	t.thread = unix.Gettid()
	t.used = used.Nano()
}

// Turns returns how long the turns of all loops have taken, in wall time and in CPU time. A turn is
// the time for which a loop works without looking at its sockets.
func (s *Server) Turns() (wall, cpu *metric.Counts) {
	wall, cpu = new(metric.Counts), new(metric.Counts)
	for _, l := range s.loops {
		l.turnTimes.wall.AddTo(wall)
		l.turnTimes.cpu.AddTo(cpu)
	}
	return wall, cpu
}
