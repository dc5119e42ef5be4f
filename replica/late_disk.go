package replica

import (
	"sync"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/metric"
)

// This file has the part of each replica in millrace.fsync.replicas=all-but-one. It measures how late
// the disk is, and tells the leader of the records that wait for an overdue flush.

// ackDelay is the time after which a follower acknowledges records that no flush has acknowledged. A
// healthy disk is mostly faster, so the leader gets few additional frames. A slower one costs a frame
// on each stream every few ms. Records that are due within ackSlack go with those that are due now.
const (
	ackDelay = 3 * time.Millisecond
	ackSlack = time.Millisecond
)

// A stamp is a time in µs that wraps around. It can measure 35 minutes, which no running broker waits
// for a flush, and it fits into the padding of a Partition. 0 means none.
type stamp = uint32

func stampOf(ns int64) stamp { return stamp(ns / int64(time.Microsecond)) }

// noteUnflushedLocked notes an append to a partition that allows a late replica. now is in ns.
func (p *Partition) noteUnflushedLocked(now int64) {
	if p.mu.unflushedSince.Load() == 0 {
		p.mu.unflushedSince.Store(stampOf(now))
	} else if p.mu.flush.nextSince == 0 {
		p.mu.flush.nextSince = stampOf(now)
	}
}

// lateness returns the age of the oldest of these appends that is not flushed, or 0.
func (p *Partition) lateness(now int64) time.Duration {
	since := p.mu.unflushedSince.Load()
	if since == 0 {
		return 0
	}
	return time.Duration(max(int32(stampOf(now)-since), 0)) * time.Microsecond
}

// noteLatenessLocked measures a flush that has succeeded.
func (p *Partition) noteLatenessLocked() {
	if p.mu.unflushedSince.Load() != 0 {
		p.committer.Load().lateness.Observe(int64(p.lateness(p.table.o.Flush.o.Clock())))
		p.mu.unflushedSince.Store(p.mu.flush.uncoveredSince())
	}
}

// Lateness describes a disk with partitions that allow a late replica.
type Lateness struct {
	Now     time.Duration // the age of the oldest record that the disk has not flushed
	Flushes metric.Counts // that age at the end of each flush of a partition
}

// Lateness returns the lateness of the log directories that have had a partition. It takes no lock of
// a partition, because a blocked write may hold it.
func (t *Table) Lateness() map[*engine.Dir]*Lateness {
	f := t.o.Flush
	disks := map[*engine.Dir]*Lateness{}
	f.mu.Lock()
	for _, c := range f.mu.committers {
		disks[c.dir] = new(Lateness)
		c.lateness.AddTo(&disks[c.dir].Flushes)
	}
	f.mu.Unlock()
	now := f.o.Clock()
	t.Each(func(p *Partition) bool {
		if age, log := p.lateness(now), p.Log(); age > 0 && log.FlushedTo() < log.LogEnd() && disks[log.Dir()] != nil {
			disks[log.Dir()].Now = max(disks[log.Dir()].Now, age)
		}
		return true
	})
	return disks
}

// delayedAcks has the followers with records that are not acknowledged, in the order of their deadlines.
// One timer serves all of them, and is cancelled when none is left. Partition.mu is locked before mu.
type delayedAcks struct {
	o   *FlusherOptions
	job func() // send, as a func value

	mu      sync.Mutex
	waiting list.List[following]
}

// delayAckLocked has the records that were just appended acknowledged after ackDelay at the latest.
func (f *following) delayAckLocked(now int64) {
	if f.ackDue != 0 {
		return
	}
	d := &f.p.table.o.Flush.acks
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.waiting.Empty() {
		d.o.After(ackDelay, d.job)
	}
	f.ackDue = now + int64(ackDelay)
	d.waiting.PushBack(f, &f.ackLink)
}

// endAckDelayLocked takes the follower off the list.
func (f *following) endAckDelayLocked() {
	if f.ackDue == 0 {
		return
	}
	d := &f.p.table.o.Flush.acks
	d.mu.Lock()
	defer d.mu.Unlock()
	f.ackDue = 0
	d.waiting.Remove(&f.ackLink)
	if d.waiting.Empty() {
		d.o.After(0, d.job)
	}
}

// send acknowledges the records that are due, and starts the timer for the others.
func (d *delayedAcks) send() {
	var room [64]*following
	due := room[:0]
	now, next := d.o.Clock(), ackDelay
	d.mu.Lock()
	for f := d.waiting.First(); f != nil; f = f.ackLink.Next() {
		if wait := time.Duration(f.ackDue - now); wait > ackSlack {
			next = min(wait, ackDelay)
			break
		}
		due = append(due, f)
	}
	d.mu.Unlock()
	for _, f := range due {
		f.sendDelayedAck(now)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.waiting.Empty() {
		d.o.After(next, d.job)
	}
}

// sendDelayedAck leaves the follower on the list if its partition is locked, because a blocked write
// must not delay the others. Beyond MaxLate only flushes are acknowledged, so that the leader stops
// sending to a stalled disk.
func (f *following) sendDelayedAck(now int64) {
	p := f.p
	if !p.mu.TryLock() {
		return
	}
	defer p.mu.Unlock()
	if f.ackDue != 0 && p.mu.following == f && f.state == streaming && p.lateness(now) <= MaxLate {
		f.ackLocked()
	}
	f.endAckDelayLocked()
}
