package writepath

import (
	"cmp"
	"slices"
	"time"
)

const (
	FullWindow     = 255       // writes; their median is within 4 %, if the p99 is three times as high
	leastWindow    = 5         // writes; fewer say too little about a latency that varies
	mostSpread     = 5         // a disk seldom takes so many times as long as for its quickest 3 % of writes
	latencyAge     = 60e9      // ns after which the latency is replaced, because a volume may have moved
	fsyncWrites    = 3         // an fsync waits for so many writes in a row: the records, and ext4's journal
	transferTime   = 2         // ns per byte on a SATA link; subtracted so that large writes add no latency
	leastBandwidth = 20e6      // bytes a second; a queue at a lower throughput is a fault, not saturation
	fullWrite      = 768 << 10 // bytes; a write of the journal has at most 1 MiB, and leaves the rest waiting
)

// Sample describes the work of a disk between two commits that are at least SampleTime apart.
type Sample struct {
	Time                 time.Duration
	Committed, Journaled int64         // bytes that commits have made durable, and the journal's part of them
	Moved, Read, Largest int64         // bytes of all work, of its reads, and of the largest commit
	Slowest              time.Duration // the longest write of the journal, or round of fsyncs
}

func (s *Sample) add(x Sample) {
	*s = Sample{s.Time + x.Time, s.Committed + x.Committed, s.Journaled + x.Journaled,
		s.Moved + x.Moved, s.Read + x.Read, max(s.Largest, x.Largest), max(s.Slowest, x.Slowest)}
}

// These return bytes a second.
func (s Sample) load() float64 { return float64(s.Committed) / s.Time.Seconds() }
func (s Sample) rate() float64 { return max(float64(s.Moved)/s.Time.Seconds(), leastBandwidth) }

// Estimate is what the commits of a disk have shown about it. The zero value knows nothing.
type Estimate struct {
	// The latency is the lowest median of any recent window of writes, because a busy CPU or another
	// program only ever adds time. The times are in ns.
	window                     [FullWindow]int64 // sorted up to filled
	filled                     int
	median, next, renewAt      int64 // next replaces median at the time renewAt
	fastestWrite, fastestFsync int64 // these stand in until there are leastWindow writes
	nextFastest                int64 // replaces fastestWrite at the time renewAt

	bandwidth      float64 // bytes a second; it rises with any span that writes more, and falls with a long queue
	Saturated      float64 // the bandwidth when the bypass mode was last on; 0: never
	carried, round record  // the highest load that the journal has kept up with, and the latest rounds
	calm           float64 // the highest load that the journal has taken without a queue
}

// record is a load in bytes a second, with the longest commit of its span.
type record struct {
	load      float64
	wait, age time.Duration
}

// noteSpan counts the samples of a span, in the bypass mode or outside of it.
func (e *Estimate) noteSpan(s Sample, isBypassing bool) {
	for _, r := range [...]*record{&e.carried, &e.round} {
		if r.age += s.Time; r.age > longest { // the partitions in use may have changed
			*r = record{}
		}
	}
	// Reads may have hit the page cache, and the first commits have begun before the span.
	e.bandwidth = max(e.bandwidth, float64(s.Moved-s.Read)/(s.Time+s.Slowest).Seconds(), leastBandwidth)
	// The journal can outrun its write-back for a while, so a load counts only if it would fit twice.
	load := min(s.load(), e.bandwidth/2)
	if isBypassing {
		e.round, e.Saturated = record{load: s.load(), wait: s.Slowest}, e.bandwidth
	} else if s.Largest < fullWrite && noise*load >= e.carried.load {
		e.carried = record{load: max(load, e.carried.load), wait: s.Slowest}
	}
}

// noteCalm counts a span of the journal without a queue. The journal writes each byte twice, so
// the load counts up to half of the written bytes.
func (e *Estimate) noteCalm(s Sample) {
	e.calm = max(e.calm, min(s.load(), float64(s.Moved-s.Read)/s.Time.Seconds()/2))
}

// hasCarried reports whether the journal has kept up with a load. If rounds are quick, only a
// load without a queue counts: a queue can hide that write-back falls behind, until the journal stalls.
func (e *Estimate) hasCarried(load float64) bool {
	return load < noise*e.carried.load && (!e.hasQuickRounds() || load < noise*e.calm)
}

// noteSaturation sets the bandwidth, and reports whether it differs from that of the last bypass mode.
func (e *Estimate) noteSaturation(bandwidth float64) (isNew bool) {
	e.bandwidth = bandwidth
	return max(bandwidth, e.Saturated) > change*min(bandwidth, e.Saturated)
}

// suitsRounds reports whether the bypass mode may begin without a long queue. On a local disk a short
// one often means a busy CPU, and with few IOPS a needless round takes hundreds of milliseconds.
func (e *Estimate) suitsRounds(d Disk) bool {
	return (d.Limited || d.Latency >= SlowWrite) && (!e.lacksIOPS(d) || e.hasQuickRounds())
}

// lacksIOPS reports whether the disk seems to have few IOPS. Slow rounds are evidence only if they left
// bandwidth unused, because those that drain a backlog are slow on any disk.
func (e *Estimate) lacksIOPS(d Disk) bool {
	return d.AlwaysSlow || (d.Latency >= fewIOPS && e.round.wait >= shortQueue && e.round.load < nearShare*e.bandwidth)
}

func (e *Estimate) hasQuickRounds() bool { return e.round.wait > 0 && e.round.wait < shortQueue/2 }

// MayBeLocal reports whether the latencies fit a local disk. Its typical write can take as long as
// that of a volume if several brokers share it, or if the CPU is busy.
func (e *Estimate) MayBeLocal() bool {
	return e.fastestWrite > 0 && e.fastestWrite < SlowWrite && e.Latency() < fewIOPS
}

// AlwaysSlow returns the value of Disk.AlwaysSlow.
func (e *Estimate) AlwaysSlow() bool { return cmp.Or(e.fastestWrite, e.fastestFsync) >= fewIOPS }

// Median returns the typical duration in ns of a small write without a queue, or 0.
func (e *Estimate) Median() int64 {
	if e.median == 0 && e.filled >= leastWindow {
		return e.windowMedian()
	}
	return e.median
}

// Latency returns Median, or else a lower bound. An fsync comes last, as it may have written nothing.
func (e *Estimate) Latency() int64 { return cmp.Or(e.Median(), e.fastestWrite, e.fastestFsync) }

// NoteCommit counts a commit that has taken so many ns. alone means that it was one request with no
// other work beside it. Only such writes are typical, or a long overload would count as the latency.
func (e *Estimate) NoteCommit(bytes, took int64, journaled, alone bool, now int64) {
	if !journaled {
		e.fastestFsync = lower(e.fastestFsync, took/fsyncWrites)
		return
	}
	e.fastestWrite = lower(e.fastestWrite, took)
	e.nextFastest = lower(e.nextFastest, took)
	if !alone {
		return
	}
	took = max(took-bytes*transferTime, took/2, 1)
	at, _ := slices.BinarySearch(e.window[:e.filled], took)
	e.filled = len(slices.Insert(e.window[:e.filled], at, took))
	e.renewAt = cmp.Or(e.renewAt, now+latencyAge)
	if e.filled == FullWindow || (e.filled >= leastWindow && now >= e.renewAt) {
		e.next = lower(e.next, e.windowMedian())
		e.median = lower(e.median, e.next)
		e.filled = 0
		if now >= e.renewAt {
			e.median, e.next = e.next, 0
			e.fastestWrite, e.nextFastest = e.nextFastest, 0
			e.renewAt = now + latencyAge
		}
	}
}

// windowMedian leaves out the writes that have waited for a CPU or a stall, even if they are the majority.
func (e *Estimate) windowMedian() int64 {
	undelayed, _ := slices.BinarySearch(e.window[:e.filled], mostSpread*e.window[e.filled/32])
	return e.window[undelayed/2]
}

// lower returns the lower of two durations, of which the first may be unknown.
func lower(known, took int64) int64 { return max(min(cmp.Or(known, took), took), 1) }
