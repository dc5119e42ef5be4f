package iosched

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/writepath"
)

// StateOf describes a disk as of its last operation. It takes no lock and reads no clock. A nil Disk is
// idle and fast.
func StateOf(d *Disk) writepath.Disk {
	if d == nil {
		return writepath.Disk{}
	}
	if state := d.observed.state.Load(); state != nil {
		return *state
	}
	return writepath.Disk{}
}

// refreshed is StateOf for the present time.
func (d *Disk) refreshed() writepath.Disk {
	if d != nil {
		now := d.clock()
		d.mu.Lock()
		d.observed.publish(now)
		d.mu.Unlock()
	}
	return StateOf(d)
}

// Kind pins writepath.Disk.Limited. Any other value than these two leaves it to the measurements.
type Kind string

// These are the kinds of disks.
const (
	Fast    Kind = "fast"
	Limited Kind = "limited"
)

// Times are in ns.
const (
	// A disk that moves enough bytes within sampleTime is fast: 256 MiB/s for a network volume, and 160 MiB/s
	// for another. One that is congested for twice that time without doing so is limited.
	volumeSample = 128 << 20
	localSample  = 80 << 20
	sampleTime   = 500e6
	// Such a measurement outweighs the latency for trustFor.
	trustFor = 300e9
	// A disk reads fast if the last readMemory requests have taken fastRead each, which is about 250 MB/s.
	fastRead   = 1e6
	readMemory = 2 * maxWindow
)

// observer derives the state of a disk from the durations of its operations. Disk.mu guards all fields
// but state.
type observer struct {
	state atomic.Pointer[writepath.Disk]
	kind  Kind

	estimate writepath.Estimate
	latency  int64 // estimate.Latency()

	usual          int64 // moving average of the durations of commits
	usualRead      int64 // moving average of the time that reads take for each request
	committedAt    int64
	congestedSince int64 // time of the first of the latest commits that were all congested; 0: none

	limited              bool // result of the last measurement, which counts until trustedTo
	trustedTo            int64
	sampleBegan, sampled int64

	bypass        bypass
	overlap       writepath.Overlap
	forcesOverlap bool // see ForceOverlap
}

func (o *observer) pin(kind Kind) {
	o.kind = kind
	o.publish(0)
}

func (o *observer) publish(now int64) {
	busyFrom := o.bypass.busyFrom(o.isCommitting(now), now)
	state := writepath.Disk{
		Latency:    o.latency,
		Limited:    o.isLimited(now),
		Congested:  o.isCongested() || (busyFrom > 0 && o.bypass.hasRounds()),
		Committing: o.isCommitting(now),
		SlowReads:  o.usualRead > fastRead,
		BusyFrom:   busyFrom,
	}
	state.MayBeLocal = state.Limited && o.kind != Limited && now >= o.trustedTo && o.estimate.MayBeLocal()
	state.AlwaysSlow = o.estimate.AlwaysSlow()
	state.Overlaps = o.forcesOverlap || o.overlap.Allows(state, now)
	if old := o.state.Load(); old == nil || *old != state {
		o.state.Store(new(state))
	}
}

func (o *observer) isLimited(now int64) bool {
	switch {
	case o.kind == Fast || o.kind == Limited:
		return o.kind == Limited
	case now < o.trustedTo:
		return o.limited
	}
	return o.latency >= writepath.SlowWrite
}

func (o *observer) isCongested() bool { return o.usual > o.latency+writepath.LongQueue }

func (o *observer) isCommitting(now int64) bool {
	return o.latency > 0 && now-o.committedAt < idleAfter
}

// noteCommit counts a commit. alone means that it was one request, and that no other work ran beside it.
func (o *observer) noteCommit(bytes, took int64, journaled, alone bool, now int64) {
	o.estimate.NoteCommit(bytes, took, journaled, alone, now)
	o.latency = o.estimate.Latency()
	o.usual += (took - o.usual) / 32
	paused := now-took-o.committedAt >= sampleTime
	o.committedAt = now
	switch {
	case !o.isCongested():
		o.congestedSince = 0
	case o.congestedSince == 0 || paused: // one stall says nothing about the limits
		o.congestedSince = now
	case now-o.congestedSince >= 2*sampleTime:
		o.measured(true, now)
	}
}

func (o *observer) noteRead(bytes, took int64) {
	o.usualRead += (took - o.usualRead*requests(bytes)) / readMemory
}

// noteBytes counts the work of any class towards the bandwidth.
func (o *observer) noteBytes(bytes, now int64) {
	enough := int64(localSample)
	if o.latency >= writepath.SlowWrite && !o.estimate.MayBeLocal() {
		enough = volumeSample
	}
	o.bypass.sample.Moved += bytes
	o.sampled += bytes
	if o.sampled >= enough && now-o.sampleBegan <= sampleTime {
		o.measured(false, now)
		o.congestedSince = 0
	}
	if o.sampled >= enough || now-o.sampleBegan > sampleTime {
		o.sampleBegan = now
		o.sampled = 0
	}
}

func (o *observer) measured(limited bool, now int64) {
	o.limited = limited
	o.trustedTo = now + trustFor
}
