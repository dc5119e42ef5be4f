package engine

import (
	"errors"
	"io/fs"
	"math"

	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/internal/storage/staging"
	"github.com/millrace/millrace/segment"
)

// install replaces the segments of the loss while the files of the log are closed. The open then
// derives producers and transactions from the new segments.
func (h *Healing) install() error {
	l, pf := h.l, &h.l.files
	base := h.to.bases[0]
	if err := h.to.finish(nil); err != nil {
		return err
	}
	l.work.Lock()
	defer l.work.Unlock()
	if l.mu.current() != h.o {
		return errChanged
	}
	v := view{h.o.list.segments}
	i := h.findOld(&v)
	if i < 0 {
		return errChanged
	}
	old, later := v.segments[i:i+len(h.old)], v.segments[i+len(h.old):]
	err := l.reopen(func() error {
		// A recovery must not take the batches of the journal for those of the new files.
		if err := pf.dir.syncTable(); err != nil {
			return err
		}
		if err := pf.dir.lowerCleaned(pf.dirName, base); err != nil {
			return err
		}
		l.slot.mu.Lock()
		defer l.slot.mu.Unlock()
		if err := h.dropDerivedState(v.segments[i:]); err != nil {
			return pf.dir.failUnlessFull(err)
		}
		m, listed, err := pf.readManifest()
		if listed {
			m.Pending = manifest.Segment{Base: base, End: later[0].Base(), Size: manifest.AnySize}
			entries := m.From(base)
			for j := 0; j < len(entries) && entries[j].Base < m.Pending.End; j++ {
				entries[j].CheckEnd = false // an empty batch has the size of a filler, but may end earlier
			}
			err = pf.writeManifest(&m)
		}
		if err != nil {
			return err
		}
		return h.replace(old)
	})
	if err != nil {
		return err
	}
	h.to = nil
	pf.endRewrite()
	return l.deleteBelowStart()
}

// replace puts the new segments in the place of the old ones. The steps of a compaction cannot do
// that, because both may be several. After an error or a crash, the next open finds all old or all
// new ones.
func (h *Healing) replace(old []*segment.Segment) error {
	pf := &h.l.files
	change, err := staging.Begin(pf.dir.fs, pf.path(""))
	if err != nil {
		return pf.dir.failUnlessFull(err)
	}
	for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix} {
		for _, base := range h.to.bases {
			name := offsetName(base, suffix)
			if err := change.Move(name+cleanedSuffix, name); errors.Is(err, fs.ErrNotExist) {
				return errChanged // an open has removed the new files
			} else if err != nil {
				return pf.dir.failUnlessFull(err)
			}
		}
	}
	for _, s := range old {
		for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix} {
			change.Remove(offsetName(s.Base(), suffix))
		}
	}
	if err := change.Commit(); err != nil {
		return pf.dir.failUnlessFull(err)
	}
	return nil
}

// dropDerivedState durably removes the files that were derived without the new records. segments
// begin with those of the loss. The files of the log are closed, and the caller holds slot.mu.
func (h *Healing) dropDerivedState(segments []*segment.Segment) error {
	l, pf := h.l, &h.l.files
	if err := h.o.sums.dropHashes(pf, math.MaxInt64); err != nil {
		return err
	}
	if !h.crosses {
		return pf.syncDir()
	}
	l.slot.record.Through, l.slot.record.Snapshot = -1, -1 // the open looks for the newest usable file
	if err := l.slot.write(pf.dir.table); err != nil {
		return err
	}
	if err := pf.dir.syncTable(); err != nil {
		return err
	}
	if _, err := h.o.producerFiles.dropOutside(0, segments[0].Base()); err != nil {
		return err
	}
	for _, s := range segments {
		if err := pf.unlink(offsetName(s.Base(), txnIndexSuffix)); err != nil {
			return err
		}
	}
	return pf.syncDir()
}

// rebuildDerivedState writes the transaction indexes that install has left out or removed. A
// follower has no readers that would do so, and offline tools need the files.
func (h *Healing) rebuildDerivedState() error {
	err := h.l.withOpened(func(o *opened) {
		o.changed = true // the close then writes the producers, which each open would otherwise replay
		for i := o.list.findOrFirst(h.old[0].BaseOffset()); i < len(o.list.txns); i++ {
			if h.crosses || o.list.segments[i].Base() < h.need.To {
				t := &o.list.txns[i]
				t.wantCheck, t.wantFrom = t.unchecked, 0
			}
		}
	})
	if err != nil {
		return err
	}
	return h.l.checkTxns(false, nil)
}
