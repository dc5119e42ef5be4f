package shareleader

import (
	"cmp"
	"errors"

	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// reader is the part of a partition that reads the log. partition.mu guards it.
type reader struct {
	parked    replica.Parked
	waiter    replica.ReadWaiter
	listening bool // the waiter is at the log, or its wake-up is on the way

	busy bool // the log is being opened, a worker reads pages into memory, or a part is downloaded
	// warmed is the last read of a worker, for the next fetch, or nil. The event loop then verifies no
	// checksum again.
	warmed *warmRead

	recordBytes int64 // average size of a record in the last delivery
}

type warmRead struct {
	options replica.ReadOptions
	got     replica.ReadResult
	err     error
}

// extent has the offsets from which a fetch may read up to the first that it may not read.
type extent struct{ next, bound int64 }

const (
	// leastRead is the least size of a read in bytes. The response has only the batches with
	// acquired records. A larger read would have more pages to check.
	leastRead = 256 << 10
	// readsAtOnce limits the reads of one visit that find only records which nobody gets.
	readsAtOnce = 8
)

func isWait(err error) bool { return errors.Is(err, replica.ErrWait) }

func (p *partition) readOptions(offset int64, maxBytes int) replica.ReadOptions {
	return replica.ReadOptions{Offset: offset, LeaderEpoch: p.leaderEpoch, LastFetchedEpoch: -1, MaxBytes: maxBytes, Committed: p.settings.Committed}
}

// lookLocked finds the offsets that a fetch may read. They are empty if there is nothing to acquire
// now. ok is false if the log cannot be read now, or if the partition was dropped.
func (p *partition) lookLocked(got *replica.ReadResult) (e extent, ok bool) {
	for !p.busy {
		next, room := p.state.Next()
		o := p.readOptions(next, 0)
		switch err := p.log.Read(&o, got); {
		case isWait(err):
			p.awaitLogLocked()
		case err != nil && !errors.Is(err, wire.OffsetOutOfRange):
			if !p.leads() && !p.log.Removed() {
				err = wire.NotLeaderOrFollower
			}
			p.dropLocked(err)
			return extent{}, false
		case next >= got.Bound && p.log.Isolated():
			p.dropLocked(wire.NotLeaderOrFollower)
			return extent{}, false
		case next < got.LogStart:
			p.state.SkipTo(got.LogStart)
		case !room || next >= got.Bound: // the start of a group may also lie behind the end of the log
			return extent{}, true
		default:
			return extent{next, got.Bound}, true
		}
	}
	return extent{}, false
}

// awaitLogLocked lets the fetches wait until the log has done its file work.
func (p *partition) awaitLogLocked() { p.awaitLocked(p.log.WhenReady) }

// awaitLocked lets the fetches wait until when calls back.
func (p *partition) awaitLocked(when func(func())) {
	p.busy = true
	p.later.add(func() {
		when(func() {
			p.mu.Lock()
			p.busy = false
			p.unlock()
		})
	})
}

// wakeNextLocked wakes the first waiting fetch that can get records, and waits at the log for the
// others. A fetch comes back here when it has run, so the records that it leaves wake the next one.
func (p *partition) wakeNextLocked() {
	for p.called == nil && !p.queue.Empty() {
		var got replica.ReadResult
		e, ok := p.lookLocked(&got)
		if !ok {
			return
		}
		for part := p.queue.First(); part != nil && e != (extent{}); part = part.link.Next() {
			if part.passedOver != e {
				p.queue.Remove(&part.link)
				p.called = part
				p.later.add(part.r.wake)
				return
			}
		}
		if p.listening && p.waiter.Committed != p.settings.Committed {
			p.stopListeningLocked()
		}
		if p.listening {
			return
		}
		p.waiter.Committed = p.settings.Committed
		p.parked.Arm(1)
		if p.listening = p.log.Wait(&p.waiter, &got); p.listening {
			return
		}
		p.parked.Disarm() // the log has changed since the look
	}
}

func (p *partition) stopListeningLocked() {
	if p.listening && p.parked.Disarm() {
		p.log.Leave(&p.waiter)
		p.listening = false
	}
}

// logChanged is called when the log has new records or another leader.
func (p *partition) logChanged() {
	p.mu.Lock()
	p.listening = false
	p.unlock()
}

// readable returns the bytes that a fetch could read, up to most.
func (p *partition) readable(part *Part, most int) (bytes int) {
	p.mu.Lock()
	defer p.unlock()
	var got replica.ReadResult
	if !p.active() {
		return 0
	}
	if part.passedOver, _ = p.lookLocked(&got); part.passedOver == (extent{}) {
		return 0
	}
	o := p.readOptions(part.passedOver.next, most)
	o.MinOne = true
	err := p.log.Read(&o, &got)
	got.Slice.Release()
	if err != nil || got.Slice.Length == 0 || got.Remote || p.log.Log().SegmentEnd(o.Offset) < got.Bound {
		return most // old records, a gap or an error; acquireLocked handles all of them
	}
	return got.Slice.Length
}

// acquireLocked reads the log and acquires records for a fetch.
func (p *partition) acquireLocked(now int64, part *Part) {
	r := part.r
	for range readsAtOnce {
		var got replica.ReadResult
		e, _ := p.lookLocked(&got)
		if e == (extent{}) {
			return
		}
		demand := share.Demand{Member: r.session.Member, MaxRecords: r.Fetch.MaxRecords - r.records, Exact: r.Fetch.Exact}
		guess := max(2*p.recordBytes*min(demand.MaxRecords, p.state.Settings.MaxLocks), leastRead)
		o := p.readOptions(e.next, int(min(guess, int64(r.Fetch.MaxBytes-r.bytes))))
		o.MinOne = true
		if !p.readLocked(&o, &got, part) {
			return
		}
		if got.Slice.Length == 0 { // compaction has removed all records there
			p.state.SkipTo(got.Bound)
			continue
		}
		if r.bytes > 0 && got.Slice.Length > r.Fetch.MaxBytes-r.bytes {
			got.Slice.Release() // only the first batch of a response may exceed the limit
			return
		}
		s := newScanner(&got, e.next)
		if o.Committed {
			s.aborted, s.err = p.log.AbortedIn(s.aborted, e.next, &got)
		}
		var d share.Delivery
		withheld := false
		if r.records == 0 {
			d = p.state.Acquire(now, demand, s.batches)
		} else {
			d, withheld = p.state.AcquireMore(now, demand, s.batches)
		}
		acquired, err := s.split(d.Ranges, r.Fetch.BatchSize), s.err
		s.free()
		if d.Records > 0 {
			// The part takes over the reference of the slice.
			part.Slice = got.Slice.Part(d.From, d.To-d.From)
			part.Acquired = acquired
			part.version = p.state.Version()
			r.records = r.records + d.Records
			r.bytes = r.bytes + part.Slice.Length
			p.recordBytes = int64(part.Slice.Length) / d.Records
			r.lastAttempt = p.state.IsLastAttempt(&d)
			p.l.metrics.countDelivery(&d)
			return
		}
		got.Slice.Release()
		if err != nil {
			p.readFailedLocked(err, part)
			return
		}
		if withheld {
			r.withheld = cmp.Or(r.withheld, part)
			return
		}
	}
}

// readLocked reads a slice whose pages are in memory. If it returns false, the partition is busy or
// the part has an error.
func (p *partition) readLocked(o *replica.ReadOptions, got *replica.ReadResult, part *Part) bool {
	var err error
	if w := p.warmed; w != nil && w.serves(o, part.r.Fetch.MaxBytes) {
		*got, err = w.got, w.err
		p.warmed = nil
	} else {
		p.dropWarmedLocked()
		err = p.log.Read(o, got)
	}
	if errors.Is(err, segment.ErrCold) {
		p.busy = true
		cold := *o
		p.later.add(func() { p.l.o.Cold(func() { p.warm(cold) }) })
	} else if errors.Is(err, replica.ErrRemote) {
		missed := *got
		p.awaitLocked(func(f func()) { p.log.WhenDownloaded(&missed, f) })
	} else if err != nil {
		p.readFailedLocked(err, part)
	}
	return err == nil
}

func (p *partition) readFailedLocked(err error, part *Part) {
	switch {
	case isWait(err):
		p.awaitLogLocked()
	case errors.Is(err, wire.OffsetOutOfRange): // the start of the log has moved; the next look sees it
	case !p.leads():
		p.dropLocked(wire.NotLeaderOrFollower)
	default:
		part.Err = p.log.Lost(err)
	}
}

// serves reports whether the read can stand for one with other options, in a fetch of at most maxBytes.
func (w *warmRead) serves(o *replica.ReadOptions, maxBytes int) bool {
	n := w.got.Slice.Length
	isOneBatch := n > w.options.MaxBytes
	return w.options.Offset == o.Offset && w.options.Committed == o.Committed && (n <= maxBytes || isOneBatch)
}

func (p *partition) dropWarmedLocked() {
	if p.warmed != nil {
		p.warmed.got.Slice.Release()
		p.warmed = nil
	}
}

// warm does a read that needs the disk, or has many bytes to verify. It runs on a worker.
func (p *partition) warm(o replica.ReadOptions) {
	w := &warmRead{options: o}
	o.Block = true
	w.err = p.log.Read(&o, &w.got)
	p.mu.Lock()
	p.busy = false
	p.warmed = w
	if p.err != nil || errors.Is(w.err, replica.ErrRemote) { // the next read waits for the download
		p.dropWarmedLocked()
	}
	p.unlock()
}
