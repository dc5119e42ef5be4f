// Package simdisk runs the I/O scheduler for a disk in memory, and decides when that disk is congested
// or in the bypass mode.
// The simulator, the fuzz targets and the crash tests use it to reach the code for an overloaded disk.
//
// The scheduler judges a disk by the duration of its commits. Here these durations come from a clock
// that advances with each reading, so the same operations always lead to the same decisions.
package simdisk

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/writepath"
)

// These are the latencies of a disk that is not congested.
const (
	Local  = 100 * time.Microsecond // is written directly
	Volume = 2 * time.Millisecond   // has so few IOPS that the limits of the journal change when it is congested
)

// A disk that is congested takes queuedLatency for each operation, and for a commit of queuedBytes.
const (
	queuedLatency = 25 * time.Millisecond
	queuedBytes   = 1 << 20
)

// Disk is the timing of one disk during the life of one process.
type Disk struct {
	schedulers iosched.Disks
	latency    time.Duration
	now        func() int64

	congested atomic.Bool
	busy      atomic.Int64 // the sum of all latencies in ns
}

// New returns a disk that is not congested. now returns the simulated time in ms.
func New(latency time.Duration, now func() int64) *Disk {
	d := &Disk{latency: latency, now: now}
	d.schedulers.Clock = d.clock
	d.schedulers.Serial = true
	return d
}

// Options returns the values for the fields Disks and Clock of engine.DirOptions.
func (d *Disk) Options() (*iosched.Disks, func() int64) { return &d.schedulers, d.clock }

func (d *Disk) clock() int64 {
	latency := d.latency
	if d.congested.Load() {
		latency = queuedLatency
	}
	return d.now()*int64(time.Millisecond) + d.busy.Add(int64(latency))
}

func (d *Disk) scheduler() *iosched.Disk { return d.schedulers.Of(0) } // the device of vfs.Mem

// Load is the state of a disk.
type Load uint8

// These are the loads.
const (
	Calm Load = iota
	Congested
	Bypassing // congested, and in the bypass mode
)

// SetLoad lets the disk become congested or recover. The scheduler needs many commits to notice either,
// which a short script does not have. So it is told about commits of other logs until it has noticed.
func (d *Disk) SetLoad(load Load) {
	congested := load != Calm
	iosched.ForceBypass(d.scheduler(), false)
	if congested && !d.congested.Load() { // or the scheduler would take the queue for the latency
		for range writepath.FullWindow {
			d.scheduler().Committed(1, int64(d.latency), true)
		}
	}
	d.congested.Store(congested)
	for commits := 0; d.IsCongested() != congested; commits++ {
		switch {
		case commits == 10_000:
			panic("simdisk: the scheduler does not notice the latency of the commits")
		case congested:
			d.scheduler().Committed(queuedBytes, int64(queuedLatency), true)
		default:
			d.scheduler().Committed(1, int64(d.latency), true)
		}
	}
	iosched.ForceBypass(d.scheduler(), load == Bypassing)
}

// IsCongested reports whether the scheduler takes the disk to be congested.
func (d *Disk) IsCongested() bool { return iosched.StateOf(d.scheduler()).Congested }

// IsLimited reports whether the scheduler takes the disk to be short of bandwidth and IOPS.
func (d *Disk) IsLimited() bool { return iosched.StateOf(d.scheduler()).Limited }

// Requests returns the number of requests that the scheduler has counted for a class of work.
func (d *Disk) Requests(class iosched.Class) int64 {
	stats, _ := d.scheduler().Stats()
	return stats[class].Requests
}
