package iosched

import "time"

// OverloadMemory is the time that Overload.Lately covers.
const OverloadMemory = 10 * time.Minute

// Overload counts the seconds in which a disk was too small for its producers: it was in the bypass
// mode, or its journal was full and held them back.
type Overload struct {
	Total  time.Duration // since the start
	Lately time.Duration // within OverloadMemory
}

// overloads has the seconds of Overload, as numbers on the clock of the disk. Disk.mu guards it.
type overloads struct {
	total  time.Duration
	lately []int64 // ascending
}

func (o *overloads) note(now int64) {
	if second, n := now/1e9, len(o.lately); n == 0 || o.lately[n-1] < second {
		o.forget(now)
		o.lately = append(o.lately, second)
		o.total += time.Second
	}
}

func (o *overloads) forget(now int64) {
	for len(o.lately) > 0 && now-o.lately[0]*1e9 >= int64(OverloadMemory) {
		o.lately = o.lately[1:]
	}
}

// NoteBackpressure counts that producers have to wait for room in the journal.
func NoteBackpressure(d *Disk) {
	if d != nil {
		now := d.clock()
		d.mu.Lock()
		defer d.mu.Unlock()
		d.overloads.note(now)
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
	d.overloads.forget(now)
	return Overload{d.overloads.total, time.Duration(len(d.overloads.lately)) * time.Second}
}
