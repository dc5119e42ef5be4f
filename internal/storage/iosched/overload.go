package iosched

import "time"

const (
	overloadMemory = 10 * time.Minute       // the time that Overload.Lately covers
	overloadTick   = 100 * time.Millisecond // the resolution of Overload
	// Writes of the journal that usually wait so many ns show a throttled disk, which can be too slow
	// for the bypass mode to begin.
	throttledQueue = 50e6
)

// Overload is the time in which a disk was too small for its producers: it was in the bypass mode,
// was throttled, or its journal was full and held them back.
type Overload struct {
	Total  time.Duration // since the start
	Lately time.Duration // within the last ten minutes
}

// overloads has the ticks of Overload, as numbers on the clock of the disk. Disk.mu guards it.
type overloads struct {
	total     time.Duration
	lately    []int64 // ascending
	next      int64   // the first tick that is not counted yet
	isHolding bool    // producers wait for room in the journal
	heldSince int64
}

// note counts the ticks that end between two times in ns.
func (o *overloads) note(from, now int64) {
	const tick = int64(overloadTick)
	for o.next = max(o.next, from/tick); o.next < now/tick; o.next++ {
		o.lately = append(o.lately, o.next)
		o.total += overloadTick
	}
	for len(o.lately) > 0 && now-o.lately[0]*tick > int64(overloadMemory) {
		o.lately = o.lately[1:]
	}
}

// noteHolding counts the wait for room so far, if there is one.
func (o *overloads) noteHolding(now int64) {
	if !o.isHolding {
		o.heldSince = now
	}
	o.note(o.heldSince, now)
}

// NoteBackpressure notes that producers begin to wait for room in the journal, or may continue.
func NoteBackpressure(d *Disk, isHolding bool) {
	if d != nil {
		now := d.clock()
		d.mu.Lock()
		defer d.mu.Unlock()
		d.overloads.noteHolding(now)
		d.overloads.isHolding = isHolding
	}
}

// OverloadOf returns the time for which a disk was overloaded.
func OverloadOf(d *Disk) Overload {
	if d == nil {
		return Overload{}
	}
	now := d.clock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.overloads.noteHolding(now)
	return Overload{d.overloads.total, time.Duration(len(d.overloads.lately)) * overloadTick}
}

// TypicalLatencyOf returns the median duration of small writes, or 0 if there were too few.
func TypicalLatencyOf(d *Disk) time.Duration {
	if d == nil {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Duration(d.observed.estimate.Median())
}
