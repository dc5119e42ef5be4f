package model

import (
	"errors"
	"os"
	"path"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/segment"
)

// damageAndRepair changes a bit of the batch with an offset in its file. The check of the log must
// find that, and pieces from the model must heal it. The model has no damaged state, so no crash
// and no failure falls in between.
func (w *world) damageAndRepair(p *partition, offset int64, argument byte) error {
	if p.cleanedTo > 0 || w.hasGaps || w.wasFull || p.move != nil || offset >= p.end || p.batchBase(offset) < p.start {
		return nil
	}
	if p.hasFillerInTransaction(offset) {
		return nil // the filler might replace the marker, so such a replica needs a whole copy
	}
	w.plan = plan{}
	w.disk.SetHook(nil)
	w.releaseSlice(p)
	if err := errors.Join(w.check(p, p.log), p.log.Roll(), w.sync(p, true)); err != nil {
		return err
	}
	w.flipBit(p, p.batchBase(offset), argument)
	damage := engine.DamageOf(p.log)
	for at, next := int64(-1), int64(0); next > at; {
		at = next
		w.must(w.retry(func() (err error) { next, _, err = damage.Check(at, 200); return err }))
	}
	w.must(w.retry(damage.Examine))
	ranges := damage.Ranges()
	if len(ranges) != 1 || ranges[0].From > offset || ranges[0].To <= offset {
		w.failf("a bit of offset %d of %v has changed, and the damaged ranges are %v", offset, p, ranges)
	}
	repair := damage.NewRepair(ranges[0])
	for done := false; !done; {
		w.must(w.retry(func() (err error) { done, err = repair.Add(p.piece(repair.Need().From)); return err }))
	}
	repair.Close()
	if p.log.Damaged() {
		w.failf("%v has the damaged ranges %v after its repair", p, damage.Ranges())
	}
	w.complaint = "" // the engine has reported the damage
	w.reach("a repair")
	p.revision++
	return w.check(p, p.log)
}

// hasFillerInTransaction reports whether an offset lies in a filler at which a transaction is open.
func (p *partition) hasFillerInTransaction(offset int64) bool {
	at := slices.IndexFunc(p.batches, func(b batch) bool { return b.bytes.NextOffset() > offset })
	return at >= 0 && p.batches[at].bytes.IsFiller() && slices.ContainsFunc(p.markers()[:at], func(marker int) bool { return marker > at })
}

// flipBit durably changes a bit of the batch with a base offset. The argument selects the byte.
func (w *world) flipBit(p *partition, base int64, argument byte) {
	first := int64(0)
	for _, b := range w.segmentBases(p) {
		if b <= base {
			first = b
		}
	}
	position := p.bytesFrom(first) - p.bytesFrom(base)
	for _, b := range p.batches {
		if b.bytes.BaseOffset() != base {
			continue
		}
		at := 7 * int(argument) % len(b.bytes)
		f, err := w.disk.OpenFile(segment.Path(path.Join(p.log.Dir().Path(), p.String()), first, ".log"), os.O_RDWR, 0)
		w.must(err)
		_, err = f.WriteAt([]byte{b.bytes[at] ^ 4}, position+int64(at))
		w.must(errors.Join(err, f.Sync(), f.Close()))
	}
}

// piece returns what another replica would send from an offset on: one batch.
func (p *partition) piece(from int64) *batchcheck.Piece {
	piece := &batchcheck.Piece{Range: batchcheck.Range{From: from, To: from}}
	for _, b := range p.batches {
		if b.bytes.BaseOffset() == from {
			piece.To, piece.Batches = b.bytes.NextOffset(), b.bytes
		}
	}
	return piece
}
