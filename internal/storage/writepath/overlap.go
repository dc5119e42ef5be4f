package writepath

// Overlap decides whether the journal may begin a second write while one is in flight.
//
// A record that arrives during a write otherwise waits for that write, and then for its own. A cloud
// volume can take both at once, unless it has reached a limit. Second writes then take longer than
// the others, and the disk is better served by fewer and larger requests. The zero value allows none.
type Overlap struct {
	first, second int64 // moving averages in ns of writes that have begun alone, and of the others
	pausedTo      int64
}

const (
	overlapMemory = 128   // writes in a moving average; with 16, chance alone made second writes look slow
	overlapPause  = 500e6 // ns without second writes after they have been slow
)

// Note counts a write with O_DIRECT that has taken so many ns, and ends at the time now.
func (o *Overlap) Note(took int64, isSecond bool, now int64) {
	if o.first == 0 {
		o.first = max(took, 1)
		o.second = o.first
	}
	took = min(took, 3*o.first) // a single stall says nothing about the limits
	if !isSecond {
		o.first += (took - o.first) / overlapMemory
		return
	}
	o.second += (took - o.second) / overlapMemory
	if o.second > o.first*13/10 {
		o.pausedTo = now + overlapPause
		o.second = o.first
	}
}

// Allows returns the value of Disk.Overlaps. On a fast disk a second write gains too little for its
// CPU time.
func (o *Overlap) Allows(d Disk, now int64) bool {
	return d.Limited && !d.AlwaysSlow && !d.Congested && o.first > 0 && now >= o.pausedTo
}
