package iosched

// NoteDirectWrite counts a write of the journal with O_DIRECT for writepath.Overlap. It precedes the
// call of Committed for that write.
func NoteDirectWrite(d *Disk, took int64, isSecond bool, now int64) {
	if d != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.observed.overlap.Note(took, isSecond, now)
	}
}

// ForceOverlap lets the journal have two writes in flight whatever the measurements say. It is for tests.
func ForceOverlap(d *Disk, on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observed.forcesOverlap = on
	state := StateOf(d)
	state.Overlaps = on
	d.observed.state.Store(&state)
}
