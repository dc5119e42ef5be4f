// Package barrier lets a request wait until its partitions show the records that were acknowledged
// before it arrived. replica.Partition.Acknowledged has the reason.
package barrier

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/replica"
)

// A Barrier holds one request back. The zero value is ready for one use.
type Barrier struct {
	parts []part
	left  atomic.Int32 // waiting parts, and Wait itself
	timer work.Timer
}

type part struct {
	replica.ReadWaiter
	parked replica.Parked
	p      *replica.Partition
	end    int64
}

// Add adds a partition before the request reads it. The log of a leader is opened, because it may
// have records that an earlier run of the broker has not flushed.
//
// Errors: replica.ErrWait (try again when WhenReady calls), and those of engine.
func (b *Barrier) Add(p *replica.Partition) error {
	if _, leads := p.Leads(); !leads {
		return nil
	}
	if err := p.Open(); err != nil {
		return err
	}
	if end := p.Acknowledged(); end > p.HighWatermark() {
		b.parts = append(b.parts, part{p: p, end: end})
	}
	return nil
}

// Needed reports whether a partition had acknowledged records that were not visible yet.
func (b *Barrier) Needed() bool { return len(b.parts) > 0 }

// Wait calls done once, on any goroutine, when the request may read. done must not block. now is in
// ms.
func (b *Barrier) Wait(timers *work.Timers, now int64, done func()) {
	b.left.Store(int32(len(b.parts)) + 1)
	passed := func() {
		if b.left.Add(-1) == 0 {
			timers.Cancel(&b.timer)
			done()
		}
	}
	var longest int64
	for i := range b.parts {
		x := &b.parts[i]
		x.Parked, x.parked.Wake = &x.parked, passed
		x.parked.Arm(1)
		patience := x.p.WaitUntil(&x.ReadWaiter, x.end, now)
		longest = max(longest, patience)
		if patience == 0 {
			x.wake()
		}
	}
	if longest > 0 {
		b.timer.Fire = b.giveUp
		timers.Add(&b.timer, longest)
	}
	passed()
}

func (b *Barrier) giveUp() {
	for i := range b.parts {
		x := &b.parts[i]
		x.p.Leave(&x.ReadWaiter)
		x.wake()
	}
}

// wake ends the wait of a part, unless its partition has ended it.
func (x *part) wake() {
	if x.parked.Disarm() {
		x.parked.Wake()
	}
}
