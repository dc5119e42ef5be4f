package engine

import (
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Healing replaces one filler by the records that another copy of the log still has. The offsets for
// which that copy has no records stay filled. The log changes in one atomic step, in Complete. One
// goroutine at a time uses a Healing.
//
// An error that wraps batchcheck.ErrUnfit means that the copy has records which this log must not
// take, so the two stay different. Found then returns the first of them.
type Healing struct {
	l      *Log
	filler record.Batch // a filler or a loss marker
	need   batchcheck.Range
	found  int64

	o  *opened
	to *replacement // nil until the first record arrives
	// lacks means that the copy has lost or deleted some offsets between the last record and need.
	lacks bool
	// isCompacted means that the copy has removed records of the range, and mayLackRemovals that
	// tombstones or markers may be among them.
	isCompacted, mayLackRemovals bool
	// open has the producers whose transactions are open behind the last record.
	open map[int64]bool
	// crosses means that a transaction has batches both inside and outside of the filler.
	crosses bool
	// hasTxns means that the records include transactional batches.
	hasTxns bool
}

// NewHealing prepares the healing of the last filler or loss marker that begins below an offset. It
// returns nil if there is none from LogStart on. Callers go backwards through the log, because the
// records of a transaction can only return after its marker. It blocks.
func (d Damage) NewHealing(below int64) (*Healing, error) {
	l := d.l
	l.work.Lock()
	defer l.work.Unlock()
	o, err := l.openExisting()
	if o == nil {
		return nil, err
	}
	for _, s := range slices.Backward(o.list.segments) {
		if b := s.Loss(); b != nil && b.BaseOffset() < below && b.NextOffset() > l.LogStart() {
			return newHealing(l, b), nil
		}
	}
	return nil, nil
}

func newHealing(l *Log, b record.Batch) *Healing {
	return &Healing{l: l, filler: b, need: batchcheck.Range{From: b.BaseOffset(), To: b.NextOffset()}, found: -1, open: map[int64]bool{}}
}

// Need returns the offsets of the filler for which no piece has arrived yet.
func (h *Healing) Need() batchcheck.Range { return h.need }

// Found returns the offset of the first record that a piece has brought, or -1.
func (h *Healing) Found() int64 { return h.found }

// Salvage returns the next records for Need from the directories that Renew has kept. Unlike
// Damage.Salvage, it passes over damaged and missing ones. It blocks.
func (h *Healing) Salvage(maxBytes int) (p batchcheck.Piece, found bool) {
	return DamageOf(h.l).salvage(h.need, maxBytes, true)
}

// Add takes a piece for Need. It blocks.
func (h *Healing) Add(p *batchcheck.Piece) error {
	h.l.files.noteUse()
	if p.To <= h.need.From {
		h.lacks, h.need.From = true, h.need.To
		return nil
	}
	h.lacks = h.lacks || p.From > h.need.From
	h.mayLackRemovals = h.mayLackRemovals || p.MayLackRemovals
	for rest := p.Batches; len(rest) > 0; {
		b, raw, more, err := batchcheck.Next(rest)
		if err != nil {
			return err
		}
		rest = more
		switch {
		case b.BaseOffset() >= h.need.To:
			rest = nil
		case b.MarksLoss() || filler.OfAnyRelease(b), b.BaseOffset() < h.need.From || b.NextOffset() > h.need.To, b.NextOffset() <= h.l.LogStart():
			h.lacks = true
		case p.Unconfirmed && b.LeaderEpoch() != h.filler.LeaderEpoch(): // these records were never committed
			h.lacks = true
		default:
			if err := h.take(b, raw); err != nil {
				return err
			}
		}
	}
	h.need.From = max(h.need.From, min(p.To, h.need.To))
	return nil
}

// take writes a batch with records.
func (h *Healing) take(b record.Batch, raw []byte) error {
	if h.found < 0 {
		h.found = max(b.BaseOffset(), h.l.LogStart())
	}
	if epoch := b.LeaderEpoch(); epoch != h.filler.LeaderEpoch() && epoch != record.NoLeaderEpoch {
		return unfit("the records have the leader epoch %d instead of %d", epoch, h.filler.LeaderEpoch())
	}
	if h.to == nil {
		if err := h.checkLoss(); err != nil {
			return err
		}
		if err := h.begin(); err != nil {
			return err
		}
	}
	if err := h.fillUpTo(b.BaseOffset()); err != nil {
		return err
	}
	h.hasTxns = h.hasTxns || b.Transactional()
	if b.Control() {
		h.crosses = h.crosses || !h.open[b.ProducerID()]
		delete(h.open, b.ProducerID())
	} else if b.Transactional() {
		h.open[b.ProducerID()] = true
	}
	h.isCompacted = h.isCompacted || int64(b.Count()) < b.NextOffset()-b.BaseOffset()
	h.need.From = b.NextOffset()
	return h.to.append(b, raw, int64(h.l.files.config.Load().SegmentBytes))
}

// checkLoss returns an error if either log has changed since the loss in a way that the other would
// contradict.
func (h *Healing) checkLoss() error {
	if (h.isCompacted && h.mayLackRemovals) || h.l.compaction.current().RemovedTo > h.found {
		return unfit("compaction has removed later tombstones or markers, so deleted records could return")
	}
	losses, err := AcceptedLosses(h.l)
	if slices.ContainsFunc(losses, func(a AcceptedLoss) bool { return a.AbortsTransactions && a.From <= h.found && h.found < a.To }) {
		return unfit("transactions were aborted when the loss was accepted")
	}
	return err
}

// begin ends the appends behind the filler, and creates the new files.
func (h *Healing) begin() error {
	l := h.l
	old, _, err := l.sealSegmentAt(h.filler.BaseOffset())
	if err != nil {
		return err
	}
	h.o = l.mu.current()
	if !slices.Equal(old.Loss(), h.filler) {
		return errChanged
	}
	h.to, err = l.files.newReplacement(old.Base(), time.Time{})
	if err == nil {
		h.to.next = h.filler.BaseOffset()
	}
	return err
}

// fillUpTo keeps the filler from the last record up to an offset, unless these offsets are a gap.
func (h *Healing) fillUpTo(offset int64) error {
	isGap := !h.lacks && h.l.mayHaveGaps()
	h.lacks = false
	rest := filler.Clip(h.filler, batchcheck.Range{From: h.to.next, To: offset})
	if rest == nil {
		return nil
	}
	if isGap {
		h.isCompacted = true
		return nil
	}
	if len(h.open) > 0 {
		return errMarkerLost
	}
	return h.to.append(rest, rest, math.MaxInt32)
}

var errMarkerLost = unfit("the outcome of a transaction is lost")

// Complete puts the records that have arrived in the place of the filler, also if Need is not
// empty. It returns false if there were none. It blocks.
func (h *Healing) Complete() (healed bool, err error) {
	l := h.l
	if h.to == nil {
		return false, nil
	}
	// Releases up to 0.6.0 record a loss as a gap at the end of a segment.
	h.lacks = h.lacks || h.need.From < h.need.To || GivenUp(l) > 0
	if err := h.fillUpTo(h.need.To); err != nil {
		return false, err
	}
	if err := h.checkLoss(); err != nil { // also because the cleaner may have run before begin
		return false, err
	}
	h.crosses = h.crosses || len(h.open) > 0
	if err := h.findMarkers(); err != nil {
		return false, err
	}
	if err := h.install(); err != nil {
		return false, err
	}
	if h.hasTxns {
		_ = h.rebuildTxnIndexes() // after an error, the first reader that needs them tries again
	}
	l.files.logInfo("lost records are restored from another copy", "offset", h.found, "endOffset", h.need.To)
	return true, nil
}

// rebuildTxnIndexes writes the indexes that install has left out or removed. A follower has no
// readers that would do so, and offline tools need the files.
func (h *Healing) rebuildTxnIndexes() error {
	err := h.l.withOpened(func(o *opened) {
		for i := o.list.findOrFirst(h.filler.BaseOffset()); i < len(o.list.txns); i++ {
			if h.crosses || o.list.segments[i].Base() < h.filler.NextOffset() {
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

// findMarkers returns an error if the marker of an open transaction may be among later lost records.
func (h *Healing) findMarkers() (err error) {
	meetsLoss := false
	for at, next := int64(-1), h.need.To; len(h.open) > 0 && !meetsLoss && next > at; {
		at = next
		next, err = DamageOf(h.l).walk(at, func(s batchcheck.Step) bool {
			h.l.files.noteUse()
			if s.Header.Known {
				meetsLoss = s.Batch.MarksLoss()
				if s.Batch.Control() && !meetsLoss {
					delete(h.open, s.Batch.ProducerID())
				}
			}
			return len(h.open) > 0 && !meetsLoss
		})
		if err != nil {
			return err
		}
	}
	if meetsLoss {
		return errMarkerLost
	}
	if h.l.Damaged() {
		return errChanged
	}
	return nil
}

// install commits the new segments while the files of the log are closed. The open then installs them
// as after a crash, and derives producers and transactions from them.
func (h *Healing) install() error {
	l, pf := h.l, &h.l.files
	base := h.to.bases[0]
	if err := h.to.finish(nil); err != nil {
		return err
	}
	l.work.Lock()
	defer l.work.Unlock()
	if h.o == nil || l.mu.current() != h.o {
		return errChanged
	}
	i := h.o.list.find(base)
	if i < 0 || i+1 == len(h.o.list.segments) || !slices.Equal(h.o.list.segments[i].Loss(), h.filler) {
		return errChanged
	}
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
		if err := h.dropDerivedState(h.o.list.segments[i:]); err != nil {
			return pf.dir.failUnlessFull(err)
		}
		m, listed, err := pf.readManifest()
		if listed {
			m.Pending = manifest.Segment{Base: base, End: h.o.list.nextBase(i), Size: manifest.AnySize}
			if entries := m.From(base); len(entries) > 0 && entries[0].Base == base {
				entries[0].CheckEnd = false // an empty batch has the size of the filler, but may end earlier
			}
			err = pf.writeManifest(&m)
		}
		if err == nil {
			err = h.to.commit()
		}
		if err == nil {
			h.to = nil
			pf.endRewrite()
		}
		return err
	})
	if err != nil {
		return err
	}
	return l.deleteBelowStart()
}

// dropDerivedState durably removes the files that were derived without the new records. segments
// begin with that of the filler. The files of the log are closed, and the caller holds slot.mu.
func (h *Healing) dropDerivedState(segments []*segment.Segment) error {
	l, pf := h.l, &h.l.files
	if err := pf.unlink(AbortSumsName); err != nil {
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

// Close removes the files of a healing that is not complete. It blocks.
func (h *Healing) Close() {
	if h.to != nil {
		h.to.abandon()
		h.to = nil
	}
}

// splitFiller makes two fillers of one that has an offset inside. A truncation at that offset then
// keeps the offsets below it, which may be committed. It blocks.
func (l *Log) splitFiller(offset int64) error {
	v, i, err := SegmentsOf(l).find(offset)
	if err != nil {
		return nil // the offset is outside the log, or the truncation meets the error again
	}
	b := v.segments[i].Loss()
	if b == nil || offset <= b.BaseOffset() || offset >= b.NextOffset() {
		return nil
	}
	h := newHealing(l, b)
	defer h.Close()
	if err := h.begin(); err != nil {
		return err
	}
	for _, end := range []int64{offset, b.NextOffset()} {
		h.lacks = true
		if err := h.fillUpTo(end); err != nil {
			return err
		}
	}
	return h.install()
}
