package engine

import (
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// noteBytes is the number of appended bytes after which the table of logs is updated. A recovery
// after kill -9 verifies little more than this.
const noteBytes = 16 << 20

// Append checks the sequence of the producer, writes the base offset and the leader epoch into b,
// and appends it. Only one append may run at a time. now is the clock of the broker in ms.
// If b is read-only, as the bytes of a Slice are, a copy of it is appended.
//
// b must be exactly one batch. Append does not verify its checksum or its records, so the caller
// passes bytes from elsewhere through record.Batch.Check first. The batch is not durable before the
// caller has called Sync, Flush or Commit.
//
// The error is ErrWait, a wire.Code, ErrOffline, ErrDiskFull, ErrClosed or a *segment.CorruptError.
// After an error nothing has changed, except that the base offset and the epoch in b are undefined.
func (l *Log) Append(b record.Batch, leaderEpoch int32, now int64) (Appended, error) {
	return l.AppendChecked(b, leaderEpoch, now, Checks{})
}

// AppendChecked is Append with other checks of the producer.
func (l *Log) AppendChecked(b record.Batch, leaderEpoch int32, now int64, c Checks) (Appended, error) {
	if !isOneBatch(b) {
		return Appended{}, notOneBatch(b)
	}
	l.mu.Lock()
	a, want, err := l.appendLocked(b, leaderEpoch, now, c)
	l.mu.Unlock()
	return a, l.requested(want, err)
}

// isOneBatch reports whether b has the header of a batch with its own length.
func isOneBatch(b record.Batch) bool {
	return len(b) >= record.HeaderSize && b.Size() == len(b) && b.Magic() == 2 && b.LastOffsetDelta() >= 0
}

func notOneBatch(b record.Batch) error {
	return fmt.Errorf("engine: these %d bytes are not exactly one record batch; record.Builder makes one, and record.Next splits several: %w",
		len(b), wire.InvalidRecord)
}

// requested requests the background work that an append needs, and returns the error of the append.
// The caller does not hold mu.
func (l *Log) requested(want job, err error) error {
	if want != 0 {
		w := l.request(want)
		if err == nil && want&awaitedJobs != 0 {
			err = w
		}
	}
	return err
}

// appendLocked also returns the background job that the append needs. If calls wait for that job,
// nothing was appended, even without an error.
func (l *Log) appendLocked(b record.Batch, leaderEpoch int32, now int64, c Checks) (a Appended, want job, err error) {
	o, want, err := l.writableLocked()
	if o == nil {
		return a, want, err
	}
	if b.ProducerID() >= 0 {
		original, duplicate, err := checkBatch(&o.producers, b, c, l.mu.txns, leaderEpoch)
		if o.producerFiles.isProvisional && !duplicate && !c.Coordinator {
			err = o.checkSequenceKnown(b, err)
		}
		if err != nil {
			return a, 0, err
		}
		o.producers.SetClock(now)
		if duplicate {
			o.producers.Touch(b.ProducerID(), b.ProducerEpoch()) // a producer that retries is not silent
			return Appended{original.BaseOffset(), original.LastOffset, original.Timestamp, l.offsets.logStart.Load(), true}, 0, nil
		}
		if o.producers.Full() && !c.Coordinator && o.producers.Find(b.ProducerID()) == nil {
			if !o.producers.Admit() {
				return a, 0, ErrTooManyProducers
			}
		}
	}
	if leaderEpoch < o.epochs.Latest() {
		return a, 0, wire.FencedLeaderEpoch
	}
	if o.list.active().Size() == 0 && len(b) > int(l.files.config.Load().SegmentBytes) { // any other segment rolls first
		return a, 0, wire.RecordListTooLarge
	}
	l.files.share.Load().SetFollower(false)
	base := l.offsets.logEnd.Load()
	if want, err = l.stampAndAppendLocked(o, b, base, leaderEpoch, now, c.AwaitsFlush); err != nil || want&awaitedJobs != 0 {
		return a, want, err
	}
	if c.Coordinator {
		if p := o.producers.Find(b.ProducerID()); p != nil && p.TxnFirst == base {
			p.TxnGuard = uint64(c.Guard)
		}
	}
	a = Appended{BaseOffset: base, LastOffset: base + int64(b.LastOffsetDelta()), LogAppendTime: record.NoTimestamp, LogStart: l.offsets.logStart.Load()}
	if b.LogAppendTime() {
		a.LogAppendTime = b.MaxTimestamp()
	}
	return a, want, nil
}

// AppendFollower appends a batch as the leader has written it. Its base offset is LogEnd, or larger
// if the log of the leader was compacted; see NeedsSkip. A filler may also begin below LogEnd, and is
// then clipped. The size and the sequence of the producer are not checked, because the leader has done
// that. Otherwise it is the same as AppendChecked with AwaitsFlush.
func (l *Log) AppendFollower(b record.Batch, now int64) error { return l.appendUnchanged(b, now, true) }

// AppendCopy is AppendFollower for a leader that copies the batches of another cluster.
func (l *Log) AppendCopy(b record.Batch, now int64) error { return l.appendUnchanged(b, now, false) }

func (l *Log) appendUnchanged(b record.Batch, now int64, follows bool) error {
	if !isOneBatch(b) {
		return notOneBatch(b)
	}
	l.mu.Lock()
	o, want, err := l.writableLocked()
	if o != nil {
		base, end := b.BaseOffset(), l.offsets.logEnd.Load()
		if base < end && end < b.NextOffset() && b.IsFiller() { // this log still has some of the lost records
			b, base = filler.Clip(b, batchcheck.Range{From: end, To: b.NextOffset()}), end
		}
		switch {
		case base < end:
			err = wire.InvalidRecord
		// The table must know of missing offsets first. Otherwise a later start would take them for
		// damage.
		case base > end && !o.mayAppendGaps:
			want = jobOffsetGaps
		case b.LeaderEpoch() < o.epochs.Latest():
			err = wire.FencedLeaderEpoch
		default:
			l.files.share.Load().SetFollower(follows)
			want, err = l.stampAndAppendLocked(o, b, base, b.LeaderEpoch(), now, !l.catchingUp)
		}
	}
	l.mu.Unlock()
	return l.requested(want, err)
}

// writableLocked returns the open log, or the job that must run first.
func (l *Log) writableLocked() (o *opened, want job, err error) {
	if err := l.files.offline(); err != nil {
		return nil, 0, err
	}
	if l.mu.phase == phaseGone || l.files.dir.closed.Load() {
		return nil, 0, ErrClosed
	}
	if l.mu.err != nil {
		return nil, 0, l.mu.takeErrLocked()
	}
	if l.mu.phase != phaseOpen {
		l.mu.create = true
		return nil, jobOpen, nil
	}
	if l.mu.o.roller.rolling {
		return nil, jobRoll, nil
	}
	return l.mu.o, 0, nil
}

// stampAndAppendLocked writes base offset and leader epoch into a checked batch, appends it, and
// updates the state of the log. More batches may follow in b, with one offset each (AppendMarkers).
func (l *Log) stampAndAppendLocked(o *opened, b record.Batch, base int64, leaderEpoch int32, now int64, awaitsFlush bool) (want job, err error) {
	if base >= math.MaxInt64-int64(b.LastOffsetDelta()) {
		return 0, wire.OffsetOutOfRange
	}
	l.files.noteUse()
	s := o.list.active()
	config := l.files.config.Load()
	first := s.Size() == 0
	if first || o.roller.begun.at == 0 {
		o.roller.begun.at = now
	}
	if !first && o.roller.mustRoll(s, b, base, now, config) {
		o.roller.rolling = true
		return jobRoll, nil
	}
	if !tryStamp(b, base, leaderEpoch) {
		b = slices.Clone(b)
		b.Stamp(base, leaderEpoch)
	}
	next := b.NextOffset()
	for more := b[b.Size():]; len(more) > 0; more = more[more.Size():] {
		more.Stamp(next, leaderEpoch)
		next = more.NextOffset()
	}
	if awaitsFlush && config.Durable {
		err = s.AppendForFlush(b)
	} else {
		err = s.Append(b)
	}
	if err != nil {
		return l.refusedLocked(o, s, len(b), err)
	}
	if first {
		o.roller.firstTimestamp = b.MaxTimestamp()
	}
	o.epochs.noteBatch(leaderEpoch, base)
	for more := b; len(more) > 0; more = more[more.Size():] {
		if more.ProducerID() >= 0 {
			o.producers.SetClock(now)
			l.producedLocked(o, more[:more.Size():more.Size()])
		}
	}
	o.changed = true
	l.offsets.logEnd.Store(next)
	l.files.dir.appended.Add(int64(len(b)))
	o.unnoted += int64(len(b))
	o.producerFiles.unsaved += int64(len(b))
	if o.unnoted >= threshold.Bytes(noteBytes) && l.mu.jobs&jobUpdateTable == 0 {
		want |= jobUpdateTable
	}
	if l.mu.jobs&jobSpare == 0 && o.roller.needsSpareLocked(s, config, now) {
		want = jobSpare // the next append requests the update of the table
	}
	return want, nil
}

// tryStamp gives b its base offset and leader epoch. It returns false if that needs a write, and b
// is read-only. Only the memory fault tells that b lies in the mapping of a segment.
func tryStamp(b record.Batch, base int64, leaderEpoch int32) (ok bool) {
	if b.BaseOffset() == base && b.LeaderEpoch() == leaderEpoch {
		return true
	}
	old := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(old)
		if !ok {
			_ = recover() // b has a whole header, so Stamp has no other reason to panic
		}
	}()
	b.Stamp(base, leaderEpoch)
	return true
}

// refusedLocked handles the errors with which a segment refuses a batch of size bytes.
func (l *Log) refusedLocked(o *opened, s *segment.Segment, size int, err error) (job, error) {
	switch {
	case errors.Is(err, segment.ErrWait):
		return 0, l.wait(s)
	case errors.Is(err, segment.ErrTooLarge):
		// The batch was accepted under another segment.bytes than the segment began with. If no job
		// is running, WhenReady lets the caller try again at once.
		s.Widen(size)
		return 0, l.wait(s)
	case errors.Is(err, segment.ErrFull):
		if s.Size() == 0 {
			return 0, wire.RecordListTooLarge
		}
		o.roller.rolling = true
		return jobRoll, nil
	case errors.Is(err, syscall.EFBIG) && isFull(err) && s.Size() > 0: // such as ulimit -f below segment.bytes
		o.roller.rolling = true
		return jobRoll, nil
	}
	return 0, l.files.fail(err)
}

// producedLocked updates the state of producers and transactions after an appended batch.
func (l *Log) producedLocked(o *opened, b record.Batch) {
	wasOpen, wasDone := len(o.producers.Open), len(o.producers.Done)
	if b.Transactional() {
		l.mu.txns.end(b)
	}
	done, ended := o.producers.Apply(b)
	o.producerFiles.noteProducer(b.BaseOffset())
	if ended && done.Aborted {
		o.list.txns[len(o.list.txns)-1].Append(abortedEntry(done))
		o.aborts++
		o.names++ // the transaction index may get its file now
	}
	if len(o.producers.Open) != wasOpen || len(o.producers.Done) != wasDone {
		// The high watermark also removes finished transactions that no reader needs any more.
		l.offsets.unstable.Store(o.producers.Unstable(l.offsets.highWatermark.Load()))
	}
}
