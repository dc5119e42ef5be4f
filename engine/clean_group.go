package engine

import (
	"bytes"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// maxRelative is the largest distance of an offset from the base offset of its segment.
const maxRelative = math.MaxInt32

// sink writes a group of segments into one new segment.
type sink struct {
	p         *pass
	to        *segment.Cleaned
	final     *segment.Segment // the last segment of the group that is not empty
	unchanged bool             // everything was copied without a change so far
	end       int64            // end offset of the last batch that was written
	marker    int64            // offset of the last removed transaction marker; -1: none
}

// lastBatch identifies the batch by which a restart recognises a producer. Compaction keeps that
// batch, even without records. If no such batch is known, it keeps all batches and markers with the
// producer's current epoch.
type lastBatch struct {
	offset int64 // -1: no batch
	epoch  int16
}

// lastBatches returns the last batch below the high watermark for each active producer. A later one
// does not count, because a truncation may remove it.
func (o *opened) lastBatches(highWatermark int64) map[int64]lastBatch {
	list := make(map[int64]lastBatch, o.producers.Len())
	for id, p := range o.producers.All() {
		b := lastBatch{-1, p.Epoch}
		for _, past := range p.Window() {
			if past.LastOffset < highWatermark {
				b.offset = past.LastOffset
			}
		}
		list[id] = b
	}
	return list
}

// clean writes the remaining records of a group into a new segment, which replaces the group.
func (p *pass) clean(group []*segment.Segment) error {
	to, err := segment.CreateCleaned(p.l.files.path(""), group[0].Base(), p.l.files.segmentOptions(), p.c.o.IOBytes)
	if err != nil {
		return err
	}
	k := &sink{p: p, to: to, unchanged: len(group) == 1, marker: -1}
	p.entries, p.removedTo = nil, 0
	for _, s := range group {
		if s.Size() > 0 {
			k.final = s
		}
	}
	before := p.done
	err = k.copy(group)
	if err == nil {
		p.done.BytesAfter += to.Size()
		err = k.replace(group)
	}
	if err != nil {
		p.done = before
		p.l.files.discardCleaned(group[0].Base()) // Abandon removes what remains
		if aerr := to.Abandon(); aerr != nil && !errors.Is(aerr, fs.ErrNotExist) {
			p.l.files.logWarn("files of an unfinished compaction remain until the next start", "err", aerr)
		}
	}
	return err
}

func (k *sink) copy(group []*segment.Segment) error {
	p := k.p
	for i, s := range group {
		next := s.NextOffset()
		if i+1 < len(group) {
			next = group[i+1].Base()
		}
		p.l.mu.Lock()
		p.txns.add(p.o.list.abortedOf(s.Base(), next))
		p.l.mu.Unlock()
		err := p.read(s, s.Base(), next, func(b record.Batch, position int64) error {
			p.done.BytesBefore += int64(b.Size())
			last := s == k.final && position+int64(b.Size()) == s.Size()
			write := k.batch
			if b.Magic() < 2 {
				write = k.legacy
			}
			if err := write(b, last); err != nil {
				if errors.As(err, new(*record.CheckError)) {
					err = p.corrupt(s, position, err)
				}
				return err
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// batch writes the remaining records of a batch. last marks the last batch of the group. It is kept
// even without records, because it tells the end of the segment.
func (k *sink) batch(b record.Batch, last bool) error {
	p, c := k.p, k.p.c
	discardable := p.txns.read(b)
	if b.MarksLoss() { // only retention removes the record of a loss
		return k.write(b)
	}
	// A repair expects the transaction indexes to list every abort above the cleaner's checkpoint.
	if discardable && !b.Control() && (p.skipped != nil || (p.dirt.skipped != nil && b.BaseOffset() >= p.dirt.skipped.offset)) {
		return k.copyUnchanged(b, b)
	}
	horizon := b.DeleteHorizonMs()
	discard := discardable && (!b.Control() || p.hasExpired(b.LastOffset(), horizon))
	keepEmpty := last || b.NextOffset() == p.highWatermark || k.lastOfProducer(b)
	var n record.Retained
	var err error
	switch {
	case !discard:
		o := record.RetainOptions{Horizon: deadline.After(p.wall, p.retention), Marker: discardable, KeepEmpty: keepEmpty}
		o.MaxRaw, o.MaxHeld = p.dirt.limits.MaxRaw, p.dirt.limits.MaxHeld
		if p.clockDoubted {
			o.Horizon = record.NoHorizon
		}
		removedTo, noKey := p.removedTo, p.done.NoKey
		c.out, n, err = c.sieve.Retain(c.out[:0], b, o, func(offset int64, key []byte, hasValue bool) bool {
			return b.Control() || p.stays(offsetIn(b, offset), key, hasValue, horizon)
		})
		if record.IsTooLarge(err) {
			p.removedTo, p.done.NoKey = removedTo, noKey
			return k.skip(b, b, err)
		}
		if err != nil {
			return err
		}
	case keepEmpty:
		c.out = record.AppendEmpty(c.out[:0], b)
	default:
		c.out = c.out[:0]
	}
	p.done.RecordsBefore += int64(b.Count())
	p.done.RecordsAfter += int64(n.Kept)
	k.unchanged = k.unchanged && bytes.Equal(c.out, b)
	if b.Control() && n.Kept < int(b.Count()) {
		k.marker, p.removedTo = b.LastOffset(), b.NextOffset()
	}
	return k.write(c.out)
}

// legacy does the same as batch for an entry of format 0 or 1; b is its header. As in Kafka, the
// remaining records become a batch of format 2. Tombstones in it get their delete horizon in the
// next cleaning.
func (k *sink) legacy(b record.Batch, last bool) (err error) {
	p, c := k.p, k.p.c
	var n record.Retained
	noKey := p.done.NoKey
	c.out, n, err = c.older.Retain(c.out[:0], c.scan.Legacy(), p.dirt.limits, func(offset int64, key []byte, hasValue bool) bool {
		return p.stays(offset, key, hasValue, record.NoHorizon)
	})
	if record.IsTooLarge(err) {
		p.done.NoKey = noKey
		return k.skip(b, c.scan.Legacy(), err)
	}
	if err != nil {
		return err
	}
	if n.Kept == 0 && (last || b.NextOffset() == p.highWatermark) {
		c.out = record.AppendEmpty(c.out, b)
	}
	p.done.RecordsBefore += int64(n.Read)
	p.done.RecordsAfter += int64(n.Kept)
	k.unchanged = false
	return k.write(c.out)
}

// write appends the remaining batch, if any.
func (k *sink) write(b record.Batch) error {
	if len(b) == 0 {
		return nil
	}
	return k.writeStored(b, b)
}

// writeStored appends raw, which is the batch b, or the entry of format 0 or 1 with that header.
func (k *sink) writeStored(b record.Batch, raw []byte) error {
	if err := k.to.AppendStored(b, raw); err != nil {
		return err
	}
	k.end = b.NextOffset()
	return k.p.pace(len(raw))
}

// lastOfProducer reports whether a restart needs this batch to recognise an active producer.
func (k *sink) lastOfProducer(b record.Batch) bool {
	last, ok := k.p.lastOf[b.ProducerID()]
	switch {
	case !ok || b.ProducerID() < 0:
		return false
	case last.offset >= 0:
		return last.offset == b.LastOffset()
	}
	return b.ProducerEpoch() == last.epoch
}

// stays reports whether a record is kept.
func (p *pass) stays(offset int64, key []byte, hasValue bool, horizon int64) bool {
	switch {
	case offset > p.c.keys.latest:
		return true // the table of keys does not cover the records from here on
	case key == nil:
		p.done.NoKey++
		return false
	case offset < p.c.keys.get(key):
		return false
	case !hasValue && p.hasExpired(offset, horizon):
		p.removedTo = max(p.removedTo, offset+1)
		return false
	}
	return true
}

// hasExpired reports whether a tombstone or a marker with this delete horizon may be removed.
func (p *pass) hasExpired(offset, horizon int64) bool {
	return !p.clockDoubted && horizon != record.NoHorizon && horizon <= p.wall && offset < p.keepFrom
}

// replace puts the new segment in the place of the group, unless nothing has changed.
func (k *sink) replace(group []*segment.Segment) error {
	p := k.p
	p.l.mu.Lock()
	had := p.o.list.abortedIn(group[0])
	p.l.mu.Unlock()
	if k.unchanged && slices.Equal(had, p.entries) {
		return k.to.Abandon()
	}
	if err := k.writeTxns(group[0].Base()); err != nil {
		return err
	}
	if written, err := group[len(group)-1].Written(); err == nil {
		k.to.Written = written
	}
	if err := k.to.Finish(); err != nil {
		return err
	}
	removed := CompactionMarks{RemovedTo: p.removedTo, CompactedTo: min(p.removedTo, p.done.To)}
	if err := p.l.swap(p.o, group, k.to, k.end, k.marker, removed, p.now); err != nil {
		return err
	}
	p.done.Segments += len(group)
	p.done.Left++
	return nil
}

// abortedIn returns the contents of the transaction index of a segment.
func (sl *segmentList) abortedIn(s *segment.Segment) []index.Aborted {
	if i := slices.Index(sl.segments, s); i >= 0 && sl.txns[i].Txn != nil {
		return sl.txns[i].All()
	}
	return nil
}

// writeTxns writes the transaction index of the new segment. If the first segment of the group has
// such an index, the new one gets one, too, even if it is empty. So the new file replaces the old
// one, even after a crash.
func (k *sink) writeTxns(base int64) error {
	l := k.p.l
	_, err := l.files.dir.fs.Stat(l.files.path(offsetName(base, txnIndexSuffix)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err != nil && len(k.p.entries) == 0 {
		return nil
	}
	var b []byte
	last := int64(-1)
	for _, a := range k.p.entries {
		if a.LastOffset > last {
			b, last = a.Append(b), a.LastOffset
		}
	}
	h, err := l.files.dir.fs.OpenFile(k.to.TxnPath(), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if len(b) > 0 {
		_, err = h.WriteAt(b, 0)
	}
	if err == nil {
		err = h.Sync()
	}
	return errors.Join(err, h.Close())
}
