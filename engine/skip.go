package engine

import (
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/wire/record"
)

// NeedsSkip reports whether a batch lies so far beyond the end of a log that no segment can begin
// at that end and hold the batch. A caller that copies a compacted log must then call SkipTo with
// the base offset of the batch before it appends the batch.
func NeedsSkip(logEnd int64, b record.Batch) bool {
	return b.BaseOffset() > logEnd && b.LastOffset()-logEnd > maxRelative
}

// SkipTo durably raises the end of a log to an offset, because the log that it copies has no records
// in between. An empty segment begins there. No append may run at the same time. It blocks.
func SkipTo(l *Log, offset int64) error {
	l.work.Lock()
	r, err := l.skipTo(offset)
	l.work.Unlock()
	if r != nil && err == nil {
		l.afterRoll(r)
	}
	return err
}

// skipTo does the work of SkipTo. A crash before its last step leaves the old end, because a recovery
// drops a segment that follows a gap above the durable mark. The caller holds work.
func (l *Log) skipTo(offset int64) (*rolled, error) {
	if err := l.open(true); err != nil {
		return nil, err
	}
	o := l.mu.current()
	if offset <= l.LogEnd() {
		return nil, nil
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	defer l.endCut(o)
	r, err := l.rollAt(o, offset, func(o *opened) error { return l.beforeSkip(o, offset) })
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	o.names++ // the empty segment has no records whose flush would sync its name
	l.mu.Unlock()
	return r, l.markGapDurable()
}

// beforeSkip makes the active segment durable, and notes that a gap up to offset may follow it. The
// caller holds work and flushing.
func (l *Log) beforeSkip(o *opened, offset int64) error {
	if err := l.noteOffsetGaps(); err != nil {
		return err
	}
	if err := l.beforeRoll(o); err != nil {
		return err
	}
	if err := l.flush(); err != nil {
		return err
	}
	// Until the manifest lists the segment, its early end would count as missing records.
	pending := manifest.Segment{Base: o.list.active().Base(), End: offset, Size: manifest.AnySize}
	if err := l.updateManifest(o, func(m *manifest.Manifest) { m.Pending = pending }); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o.isCut = true // the manifest must not get the new end before the table has it
	o.changed = true
	return nil
}
