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
// reading is older than cpuResolution, and at the end of a turn that took longer than that. So the
// result may be up to cpuResolution too high. Go may also move the loop to another thread. Only the
// thread of the reading counts then, and each turn gets a reading for a while, so that the next moves
// between two turns do not matter.
type turnTimes struct {
	wall, cpu metric.Histogram

	// The last reading belongs to the holder of loop.passMu.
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
		if used, err := threadTime(t.thread); err == nil { // otherwise the thread has ended
			took = min(took, used-t.used)
		}
		if unix.Gettid() != t.thread {
			t.exactUntil = now + exactFor
		}
	}
	t.cpu.Observe(took)
}

func (t *turnTimes) read(now int64) {
	t.readAt = now
	t.thread = unix.Gettid()
	t.used, _ = threadTime(t.thread) // this thread exists
}

// threadTime returns the CPU time of a thread of this process, in ns.
func threadTime(thread int) (int64, error) {
	const perThread, scheduled = 4, 2 // the clock is made as in pthread_getcpuclockid
	var used unix.Timespec
	err := unix.ClockGettime(int32(^thread<<3|perThread|scheduled), &used)
	return used.Nano(), err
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
