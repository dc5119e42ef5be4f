package iosched

import (
	"sync"
	"time"

	"github.com/millrace/millrace/internal/storage/writepath"
)

// bypass measures the samples from which writepath.Mode decides on the bypass mode. Disk.mu guards it.
type bypass struct {
	mode   writepath.Mode
	sample writepath.Sample
	began  int64 // start of the sample
	forced *bool // see ForceBypass
	// unused is the time for which the mode has been on while all commits went to the journal.
	unused time.Duration
}

// noteCommit counts a commit. Only a commit ends a sample, so that a stall of the disk belongs to the
// congestion that follows it.
func (b *bypass) noteCommit(e *writepath.Estimate, d writepath.Disk, bytes, took int64, journaled bool, now int64) {
	b.sample.Committed += bytes
	if journaled {
		b.sample.Journaled += bytes
	}
	b.sample.Largest = max(b.sample.Largest, bytes)
	b.sample.Slowest = max(b.sample.Slowest, time.Duration(took))
	b.sample.Time = time.Duration(now - b.began)
	if b.sample.Time >= writepath.SampleTime {
		b.unused += b.sample.Time
		if b.mode.BusyFrom() == 0 || b.sample.Journaled < b.sample.Committed {
			b.unused = 0
		}
		b.mode.Next(e, d, b.sample)
		b.sample = writepath.Sample{}
		b.began = now
	}
}

// hasRounds is false if the mode finds no busy log, because hundreds of them share the load.
func (b *bypass) hasRounds() bool { return b.unused < 100*time.Millisecond }

// NoteRound counts a round of fsyncs that has taken so many ns.
func NoteRound(d *Disk, took int64) {
	if d != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.observed.bypass.sample.Slowest = max(d.observed.bypass.sample.Slowest, time.Duration(took))
	}
}

// BandwidthOf returns the bytes a second at which a disk was last saturated, or 0.
func BandwidthOf(d *Disk) float64 {
	if d == nil {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.observed.estimate.Saturated
}

// switching is set by the linker for the tests with power cuts. The mode then changes every 17 ms.
var switching string

// ForceBypass replaces the measurements in tests. With on, each log that gets appends is busy.
func ForceBypass(d *Disk, on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observed.bypass.forced = &on
	d.observed.publish(d.clock())
}

// busyFrom returns writepath.Disk.BusyFrom.
func (b *bypass) busyFrom(committing bool, now int64) int64 {
	switch {
	case switching != "":
		return now >> 24 & 1
	case b.forced != nil && *b.forced:
		return 1
	case b.forced != nil || !committing: // an idle disk takes no samples
		return 0
	}
	return b.mode.BusyFrom()
}

// gathering counts the writes of Gather that are in flight.
type gathering struct {
	mu      sync.Mutex
	writes  int
	allDone chan struct{}
}

// Gather makes a write that precedes an fsync. In the bypass mode it then waits until no such write is in
// flight, so that the fsyncs of a disk share one commit of the file system's journal. A commit in the middle
// of a write would also log the inode of that file twice. The wait ends, because each new write blocks one
// more of the few goroutines that sync.
func (d *Disk) Gather(write func() error) error {
	if StateOf(d).BusyFrom == 0 || d.serial {
		return write()
	}
	g := &d.gathering
	g.mu.Lock()
	if g.writes == 0 {
		g.allDone = make(chan struct{})
	}
	g.writes++
	allDone := g.allDone
	g.mu.Unlock()

	err := write()

	g.mu.Lock()
	g.writes--
	if g.writes == 0 {
		close(allDone)
	}
	g.mu.Unlock()
	<-allDone
	return err
}
