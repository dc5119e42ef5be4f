package engine

import (
	"github.com/millrace/millrace/wire/record"
)

// skippedBatch is the first batch of a log that the cleaner has copied unchanged, because it
// exceeds the limits of the topic. A cluster link or an import may bring such a batch.
//
// The batch may hold older values of any key. So no tombstone behind it is removed, or a deleted
// key would return. The other records behind it are compacted, but the cleaner's checkpoint does
// not pass the batch, and that progress is known only in memory. After a restart or a change of the
// limits, the cleaner therefore reads all keys behind the batch again before it removes a tombstone
// there.
type skippedBatch struct {
	offset    int64 // base offset of the batch
	cleanedTo int64 // end of the last cleaning
	limits    record.Limits
}

// skippedIn returns the skipped batch of a log, or nil if none is known for these limits.
func (d *Dir) skippedIn(dirName string, limits record.Limits) *skippedBatch {
	d.cleaned.Lock()
	defer d.cleaned.Unlock()
	if s := d.cleaned.skipped[dirName]; s != nil && s.limits == limits {
		return s
	}
	return nil
}

// setSkipped replaces the skipped batch of a log. s may be nil.
func (d *Dir) setSkipped(dirName string, s *skippedBatch) {
	d.cleaned.Lock()
	defer d.cleaned.Unlock()
	delete(d.cleaned.skipped, dirName)
	if s != nil {
		d.cleaned.skipped[dirName] = s
	}
}

// skip copies a batch that exceeds the limits. raw is the batch, or the entry of format 0 or 1 for
// which b is the header.
func (k *sink) skip(b record.Batch, raw []byte, cause error) error {
	p := k.p
	if p.skipped == nil {
		p.skipped = &skippedBatch{offset: b.BaseOffset(), cleanedTo: p.done.To, limits: p.dirt.limits}
		p.keepFrom = min(p.keepFrom, b.BaseOffset())
		p.l.files.logWarn("a batch is too large for compaction, so it and all later tombstones stay; raise max.message.bytes of the topic",
			"offset", b.BaseOffset(), "err", cause)
	}
	return k.copyUnchanged(b, raw)
}

// copyUnchanged writes a batch without reading its records.
func (k *sink) copyUnchanged(b record.Batch, raw []byte) error {
	k.p.done.RecordsBefore += int64(b.Count())
	k.p.done.RecordsAfter += int64(b.Count())
	return k.writeStored(b, raw)
}

// progress returns the offset below which the cleaning was complete, and the skipped batch for the
// next cleaning.
func (p *pass) progress() (completeTo int64, skipped *skippedBatch) {
	earlier := p.dirt.skipped
	switch {
	case earlier == nil && p.skipped == nil:
		return p.done.To, nil
	case earlier == nil:
		return min(p.done.To, p.skipped.offset), p.skipped
	case p.skipped == nil || p.skipped.offset > earlier.offset:
		return 0, nil // the earlier batch is no obstacle any more, so the next cleaning starts over there
	}
	return 0, p.skipped
}
