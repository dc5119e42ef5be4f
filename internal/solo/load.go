package solo

import (
	"time"

	"golang.org/x/sys/unix"
)

// The limits of a light load.
const (
	// The thread closes when it has worked for mostWorked beyond busyPercent of the time. So it takes
	// 5 ms of work without a pause, and requests seldom queue behind each other.
	busyPercent = 70
	mostWorked  = 1500 * time.Microsecond
	// Within a round the thread may wait for a processor, for the hypervisor or for a disk. That is no
	// work, and has a limit of its own. A round that is longer than longRound is compared with the CPU
	// time, which is read at least after each sampleEvery.
	stalledPercent = 25
	mostStalled    = 25 * time.Millisecond
	longRound      = time.Millisecond
	sampleEvery    = 5 * time.Millisecond

	// A closed thread opens if the process has used less than lightPercent of one processor for at least
	// judgedOver. The same load costs more on several threads.
	lightPercent = 80
	judgedOver   = 50 * time.Millisecond
	// The guests must also have waited once in each longestGap, on average. Counting stops at mostWaits.
	longestGap = 8 * time.Millisecond
	mostWaits  = 64
)

// overload notices that one thread is not enough. The zero value is ready.
type overload struct {
	worked, stalled time.Duration // debts
	until           time.Duration // end of the last round
	sample          gate          // a recent time, and the CPU time of the process until then
}

// add counts a round, and reports whether the thread should close. used returns the CPU time of the
// process.
func (o *overload) add(from, to time.Duration, used func() time.Duration) bool {
	work, stall := to-from, time.Duration(0)
	if work > longRound || to-o.sample.since > sampleEvery {
		before := o.sample.used
		o.sample.restart(to, used())
		work = min(work, o.sample.used-before)
		stall = to - from - work
	}
	o.worked = max(o.worked-(from-o.until+stall)*busyPercent/100, 0) + work*(100-busyPercent)/100
	o.stalled = max(o.stalled-(to-o.until)*stalledPercent/100+stall, 0)
	o.until = to
	return o.worked > mostWorked || o.stalled > mostStalled
}

// gate decides whether a closed thread opens. The zero value is ready.
type gate struct {
	since, used time.Duration // a time, and the CPU time of the process until then
}

// restart begins a measurement.
func (g *gate) restart(now, used time.Duration) { *g = gate{now, used} }

// admits reports whether the load was light, and its events frequent, since the last call or restart.
func (g *gate) admits(now, used time.Duration, waits int) bool {
	frequent := time.Duration(waits)*longestGap >= now-g.since
	light := (used-g.used)*100 < (now-g.since)*lightPercent
	g.restart(now, used)
	return frequent && light
}

// cpuTime returns the CPU time that the process has used.
func cpuTime() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts) // Linux has this clock
	return time.Duration(ts.Nano())
}
