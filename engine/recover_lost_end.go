package engine

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/segment"
)

// A log without other replicas cannot get back the records at its end, and must not give their
// offsets to new records. So it continues at its old end, and the missing offsets are damage like
// that of any removed segment. This file handles a removed partition directory and removed last
// segments.

// continueRemovedLocked handles a log without other replicas and without a partition directory. If
// the log has had one, it keeps its old start and end. The slot stays as it is until the first
// append, so the directory can still be put back. The caller holds dir.mu.
func (l *Log) continueRemovedLocked(d *Dir) bool {
	pf := &l.files
	f, known := d.mu.records[l.slot.record.Key]
	if !known {
		return l.continueFromCheckpointsLocked(d)
	}
	// A power cut may take a directory that was never synced, and whose records were not durable.
	durableTo := max(f.Durable, pf.durableHighWatermark(&f.Record))
	if f.ID != pf.id || pf.id.IsZero() || (durableTo == 0 && d.tailLost) {
		return false
	}
	delete(d.mu.records, l.slot.record.Key)
	l.slot.index, l.slot.record = f.Slot, f.Record
	l.noteRemovedLocked(Loss{f.LogStart, max(f.Written, f.LogStart, durableTo)})
	return true
}

// continueFromCheckpointsLocked is continueRemovedLocked after the table was lost, too.
func (l *Log) continueFromCheckpointsLocked(d *Dir) bool {
	k, name := &d.mu.kafka, l.files.dirName
	start, end := max(0, k.logStarts[name]), max(k.recoveryPoints[name], k.highWatermarks[name])
	if d.how != stopUnknown || end <= start || d.mu.logs[name] != nil {
		return false
	}
	delete(k.recoveryPoints, name) // they do not apply to a later topic with this name
	delete(k.highWatermarks, name)
	r := &l.slot.record
	r.LogStart, r.Written = start, end
	l.slot.index = d.table.Allocate()
	if err := unlessFull(l.slot.write(d.table)); err != nil {
		_ = d.fail(err) // each call on the log returns the error
	}
	l.noteRemovedLocked(Loss{start, end})
	return true
}

// noteRemovedLocked gives a log the start and the end that its removed directory had.
func (l *Log) noteRemovedLocked(had Loss) {
	l.offsets.resetLocked(had.To)
	l.offsets.logStart.Store(had.From)
	if had.From < had.To {
		l.files.setRemovedDir(had)
		l.files.logError("the partition directory was removed; the log goes on at its old end", "from", had.From, "logEnd", had.To,
			"remedy", "put the directory back before the next append, or run millrace cluster accept-loss")
	}
}

// listRemoved writes the manifest into the new directory of a log whose old one was removed. The
// manifest has the old start, so each open finds that the first segments are missing.
func (l *Log) listRemoved() error {
	if _, removed := l.files.removedDir(); !removed {
		return nil
	}
	return writeFile(l.files.dir.fs, l.files.path(ManifestName), (&manifest.Manifest{Start: l.LogStart()}).Encode())
}

// keepEndOfRemoved durably notes in the slot of a removed partition directory where its records in
// the journal end. Without a boot tag, a recovery ignores that mark.
func (d *Dir) keepEndOfRemoved(dirName string, x *redo) error {
	f, known := d.mu.records[logtable.KeyOf(dirName)]
	end := x.end()
	if !known || f.ID != x.ID || f.Written >= end {
		return nil
	}
	f.Written, f.Boot = end, 0
	f.Durable, f.Clean = max(f.Durable, x.Spans[0].Synced), false
	d.mu.records[f.Key] = f
	if err := d.withReserve(func() error { return d.table.Write(f.Slot, &f.Record) }); err != nil {
		return unlessFull(err)
	}
	return d.table.Sync()
}

// keepEndOfRedo notes in the slot of a damaged log where its records in the journal end, so that
// FillLosses does not reuse their offsets.
func (l *Log) keepEndOfRedo() {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	if l.redo.end() == 0 || l.slot.index < 0 || !l.files.config.Load().Alone {
		return
	}
	r := &l.slot.record
	r.Written, r.Boot = max(r.Written, l.redo.end()), 0
	r.Clean = false
	_ = l.slot.write(l.files.dir.table) // the next sync of the table meets a failed disk, too
}

// reportDurableLoss reports a loss if a log opens with an end below records that are known to have
// been durable. A crash alone cannot cause that, but a journal that has lost writes can. The caller
// holds slot.mu, and afterwards lowers the stored high watermark, which is the evidence.
func (l *Log) reportDurableLoss(end int64) error {
	pf, r := &l.files, &l.slot.record
	durableTo := max(l.redo.end(), pf.durableHighWatermark(r))
	switch {
	case durableTo <= max(end, r.LogStart):
		return nil
	case pf.topic == metadataTopic: // it opens first, so the quorum and all other logs learn of the damage
		pf.logError("the journal has lost the last entries of the metadata log", "from", end, "to", durableTo-1)
		return pf.dir.markJournalDamaged()
	case !pf.config.Load().Alone:
		return pf.markLostEndDurably(r.HighWatermark)
	case pf.dir.journalDamaged && slices.ContainsFunc(Losses(l), func(alarm Loss) bool { return alarm.To < 0 }):
		return nil // noteLostJournal has reported it
	}
	pf.logError("the log ends below records that were durable, and new records get their offsets", "from", end, "to", durableTo-1,
		"remedy", "check the disk, and run millrace cluster accept-loss")
	return pf.recordLoss(Loss{end, durableTo})
}

// limitsHighWatermark reports whether the stored high watermark is limited to durable records. It
// then proves what was durable, even if the durability of the topic changes before the next start.
// A replicated partition has no such limit, because its other replicas may commit records before
// this one has flushed them.
func (pf *partitionFiles) limitsHighWatermark() bool {
	c := pf.config.Load()
	return c.Alone || c.Standby || pf.topic == metadataTopic
}

// storableHighWatermark returns the value for the slot of a log that is durable up to an offset.
func (pf *partitionFiles) storableHighWatermark(highWatermark, durableTo int64) int64 {
	if pf.limitsHighWatermark() {
		return min(highWatermark, durableTo)
	}
	return highWatermark
}

// durableHighWatermark returns the high watermark of a slot if that proves durable records, and
// otherwise 0. Releases up to 0.10.0 have not limited it for topics without Config.Durable.
func (pf *partitionFiles) durableHighWatermark(r *logtable.Record) int64 {
	if pf.limitsHighWatermark() && pf.config.Load().Durable {
		return r.HighWatermark
	}
	return 0
}

// noteLostJournal runs when a log is created after a start that has found the journal damaged.
// Nothing tells how many records the journal had, so new records may reuse their offsets, and only
// an alarm remains.
func (l *Log) noteLostJournal() {
	c, r := l.files.config.Load(), &l.slot.record
	if !l.files.dir.journalDamaged || !c.usesJournal() || l.mu.phase != phaseUnknown || l.files.dir.isExact(r) {
		return
	}
	if c.Alone {
		l.files.noteLoss(Loss{l.offsets.syncedTo.Load(), -1})
	} else if err := l.files.markLostEnd(r.HighWatermark); err != nil {
		_ = l.files.dir.fail(err) // each call on the log returns the error
	}
}

// hasIndexOfActive reports whether the index of the active segment shows that segments behind the
// one at last were removed. An older copy of the whole directory has no trace of them.
func (pf *partitionFiles) hasIndexOfActive(last int64, r *logtable.Record) bool {
	_, err := pf.dir.fs.Stat(pf.path(offsetName(r.ActiveBase, indexSuffix)))
	return err == nil && r.ActiveBase > last
}

// continueAt gives a closed log that lacks its last records a new segment at its old end. An empty
// segment takes the place of the missing offsets, and the next open reports them as damage. A crash
// leaves the log offline at worst, and FillLosses then repeats the call. The caller holds work.
func (rc *recovery) continueAt(end int64) error {
	pf := rc.files
	if err := pf.dir.fs.MkdirAll(pf.path(""), 0o755); err != nil {
		return err
	}
	ls, err := pf.list()
	if err != nil {
		return err
	}
	below, hasEnd := slices.BinarySearch(ls.bases, end)
	bases, reached := ls.bases[:below], end
	if below > 0 {
		if reached, err = pf.trimSegment(bases[below-1], end); err != nil {
			return err
		}
	}
	rc.slot.mu.Lock()
	defer rc.slot.mu.Unlock()
	if err := pf.unlistLast(bases, reached, rc.offsets.logStart.Load()); err != nil {
		return err
	}
	if !hasEnd {
		if err := errors.Join(pf.addEmptySegment(end), pf.syncDir()); err != nil {
			return err
		}
	}
	if reached < end {
		if err := errors.Join(pf.addEmptySegment(reached), pf.syncDir()); err != nil {
			return err
		}
	}
	if rc.slot.index < 0 {
		rc.slot.index = pf.dir.table.Allocate()
	}
	r := &rc.slot.record
	r.Durable, r.Written = end, end
	r.Through, r.Snapshot = -1, -1
	r.Clean = false
	r.LogStart = rc.offsets.logStart.Load()
	if err := errors.Join(rc.slot.write(pf.dir.table), pf.dir.syncTable()); err != nil {
		return err
	}
	rc.offsets.setDurable(end)
	rc.offsets.logEnd.Store(end)
	return nil
}

// trimSegment prepares the last segment that a log still has for being sealed, and returns its end.
// The error is a *segment.CorruptError if it ends inside a batch, or above the old end of the log.
func (pf *partitionFiles) trimSegment(base, oldEnd int64) (end int64, err error) {
	s, _, err := segment.Recover(pf.path(""), base, pf.segmentOptions(), segment.RecoverOptions{From: oldEnd, Holes: true, DistrustIndex: true}, nil)
	if err != nil {
		return 0, err
	}
	if _, err := s.Flush(); err != nil {
		return 0, errors.Join(err, s.Close(false))
	}
	return s.NextOffset(), s.Close(true)
}

// unlistLast prepares the manifest for continueAt. The last one of the given segments ends at
// reached. It loses its entry, so the next open judges it by its batches. An entry that it
// contradicts stays, because the file may be a copy from before a compaction. The caller holds
// slot.mu.
func (pf *partitionFiles) unlistLast(bases []int64, reached, logStart int64) error {
	m, ok, err := pf.readManifest()
	if err != nil {
		return err
	}
	switch {
	case len(bases) == 0:
		m = manifest.Manifest{Start: max(m.Start, logStart)}
	case ok && m.Pending.End == 0:
		last := bases[len(bases)-1]
		info, err := pf.dir.fs.Stat(pf.path(offsetName(last, logSuffix)))
		if err != nil {
			return err
		}
		kept := len(m.Segments) - len(m.From(last))
		if entry, listed := m.Find(last); listed && (entry.Size != info.Size() || (entry.CheckEnd && reached < entry.End)) {
			kept++
		}
		m.Segments = m.Segments[:kept]
	default: // nothing tells what the segments should be, so they are accepted as they are
		m = manifest.Manifest{Start: max(m.Start, logStart, bases[0])}
		if bases[0] < reached {
			m.Pending = manifest.Segment{Base: bases[0], End: reached, Size: manifest.AnySize}
		}
	}
	return writeFile(pf.dir.fs, pf.path(ManifestName), m.Encode())
}

// isPlaceholder reports whether an empty file takes the place of missing segments; see
// addEmptySegment.
func (pf *partitionFiles) isPlaceholder(base int64) bool {
	if info, err := pf.dir.fs.Stat(pf.path(offsetName(base, logSuffix))); err != nil || info.Size() > 0 {
		return false
	}
	_, listed, _ := pf.readManifest() // without it, the open would not report the damage
	return listed
}
