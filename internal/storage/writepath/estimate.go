package writepath

import (
	"cmp"
	"slices"
)

const (
	FullWindow   = 255  // writes; their median is within 4 %, if the p99 is three times as high
	leastWindow  = 5    // writes; their median survives two stalls
	latencyAge   = 60e9 // ns after which the latency is replaced, because a volume may have moved
	fsyncWrites  = 3    // an fsync waits for so many writes in a row: the records, and ext4's journal
	transferTime = 2    // ns for a byte on a SATA link, which do not make a disk a network volume
)

// Estimate is what the commits of a disk have shown about it. The zero value knows nothing.
type Estimate struct {
	// The latency is the lowest median of any recent window of writes, because a busy CPU or another
	// program only ever adds time. All values are in ns, and are 0 until they are known.
	window                     [FullWindow]int64 // the first filled elements are sorted
	filled                     int
	median, next, renewAt      int64 // next replaces median at the time renewAt
	fastestWrite, fastestFsync int64 // these stand in until there are leastWindow writes
}

// Latency returns the typical duration in ns of a small write without a queue, or 0.
func (e *Estimate) Latency() int64 {
	if e.median == 0 && e.filled >= leastWindow {
		return e.window[e.filled/2]
	}
	return cmp.Or(e.median, e.fastestWrite, e.fastestFsync) // an fsync may have had nothing to write
}

// NoteCommit counts a commit that has taken so many ns. alone means that it was one request with no
// other work beside it. Only such writes are typical, or a long overload would count as the latency.
func (e *Estimate) NoteCommit(bytes, took int64, journaled, alone bool, now int64) {
	if !journaled {
		e.fastestFsync = lower(e.fastestFsync, took/fsyncWrites)
		return
	}
	e.fastestWrite = lower(e.fastestWrite, took)
	if !alone {
		return
	}
	took = max(took-bytes*transferTime, took/2, 1)
	at, _ := slices.BinarySearch(e.window[:e.filled], took)
	e.filled = len(slices.Insert(e.window[:e.filled], at, took))
	e.renewAt = cmp.Or(e.renewAt, now+latencyAge)
	if e.filled == FullWindow || (e.filled >= leastWindow && now >= e.renewAt) {
		e.next = lower(e.next, e.window[e.filled/2])
		e.median = lower(e.median, e.next)
		e.filled = 0
		if now >= e.renewAt {
			e.median, e.next = e.next, 0
			e.renewAt = now + latencyAge
		}
	}
}

// lower returns the lower of two durations, of which the first may be unknown.
func lower(known, took int64) int64 { return max(min(cmp.Or(known, took), took), 1) }
