package record

import (
	"io"
	"math"
)

// Upgrader converts entries of formats 0 and 1 to batches of format 2. Offsets, timestamps, keys,
// values and the codec stay the same. The batches have no leader epoch. It keeps its buffers. The
// zero value is ready for use.
type Upgrader struct {
	w Builder
}

// Next works like the function Next, but accepts entries of formats 0 and 1, too. It returns these
// as batches of format 2 in new memory.
func (u *Upgrader) Next(p []byte, l Limits) (b Batch, rest []byte, err error) {
	if b, rest, err = Next(p); err == nil || err == io.EOF || (len(p) > atMagic && p[atMagic] > 1) {
		return b, rest, err
	}
	old, rest, err := NextLegacy(p)
	if err != nil {
		return nil, p, err
	}
	if err = old.CheckSum(); err == nil {
		_, b, err = u.Append(nil, old, l)
	}
	if err != nil {
		return nil, p, err
	}
	return b, rest, nil
}

// Append appends the entry to dst as a batch of format 2. It returns the longer dst, and the batch
// as a view of its end. The error is a *CheckError.
func (u *Upgrader) Append(dst []byte, b LegacyBatch, l Limits) (out []byte, upgraded Batch, err error) {
	if _, err := u.gather(b, l, func(int64, []byte, bool) bool { return true }); err != nil {
		return dst, nil, err
	}
	return u.build(dst)
}

// Retain works like Retainer.Retain for an entry. Like Kafka it writes the remaining records as a
// batch of format 2.
func (u *Upgrader) Retain(dst []byte, b LegacyBatch, l Limits, keep func(offset int64, key []byte, hasValue bool) bool) (out []byte, n Retained, err error) {
	if n, err = u.gather(b, l, keep); err != nil || n.Kept == 0 {
		return dst, n, err
	}
	out, _, err = u.build(dst)
	return out, n, err
}

func (u *Upgrader) build(dst []byte) ([]byte, Batch, error) {
	out, upgraded, err := u.w.Build(dst)
	if cap(u.w.records) > keptRecords {
		u.w.records = nil
	}
	if err != nil {
		return dst, nil, refuse(codeInvalidRecord, "%v", err)
	}
	return out, upgraded, nil
}

// gather adds the records that stay to the builder.
func (u *Upgrader) gather(b LegacyBatch, l Limits, keep func(offset int64, key []byte, hasValue bool) bool) (n Retained, err error) {
	o := BuildOptions{Codec: b.Codec(), LeaderEpoch: NoLeaderEpoch}
	if b.LogAppendTime() {
		o.LogAppendTime = b.MaxTimestamp()
	}
	u.w.Reset(o)
	last := int64(-1)
	err = b.Iterate(l, func(r Record) error {
		if r.Offset <= last || r.Offset > b.LastOffset() {
			return refuse(codeInvalidRecord, "offset %d after %d in the entry at offset %d", r.Offset, last, b.LastOffset())
		}
		last = r.Offset
		n.Read++
		if !keep(r.Offset, r.Key, r.Value != nil) {
			return nil
		}
		if n.Kept == 0 {
			u.w.o.BaseOffset = r.Offset
		}
		delta := r.Offset - u.w.o.BaseOffset
		if delta > math.MaxInt32 {
			return refuse(codeInvalidRecord, "offsets %d to %d in one entry", u.w.o.BaseOffset, r.Offset)
		}
		n.Kept++
		u.w.addAt(int32(delta), r.Timestamp, r.Key, r.Value)
		return nil
	})
	return n, err
}
