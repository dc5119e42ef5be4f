package model

import (
	"bytes"
	"cmp"
	"path"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
)

// keepFrom makes the copy that precedes the truncation of records which may be committed. After a
// power cut, the copy must have each of these batches that the log has served.
func (w *twins) keepFrom(offset int64) {
	n := w.subject
	served := w.read(n, false, 1<<20).batches
	var dir string
	if !w.succeeds(n.call(func(l *engine.Log) (err error) { dir, err = l.KeepFrom(offset, true); return err })) {
		return
	}
	w.reach("a copy of truncated records")
	w.kept = append(w.kept, batchcheck.Range{From: offset, To: w.appended.end})
	disk := n.disk.CrashClone(w.random, 0)
	entries, err := disk.ReadDir(dir)
	w.must(err)
	var content []byte
	for _, e := range entries {
		file, err := vfs.ReadFile(disk, path.Join(dir, e.Name()), 1<<20)
		w.must(err)
		content = append(content, file...)
	}
	for _, b := range served {
		if b.End() > offset && !bytes.Contains(content, b) {
			w.failf("the copy from offset %d on lacks the batch at offset %d", offset, b.Base())
		}
	}
}

// compareKept checks that the subject lists its copies of truncated records, also after a restart.
func (w *twins) compareKept() {
	var got []batchcheck.Range
	for _, k := range engine.KeptIn(w.subject.dir) {
		got = append(got, batchcheck.Range{From: k.From, To: k.To})
	}
	byOffsets := func(a, b batchcheck.Range) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) }
	slices.SortFunc(got, byOffsets)
	slices.SortFunc(w.kept, byOffsets)
	if !slices.Equal(got, w.kept) {
		w.failf("the directory lists copies of the %v, want the %v", got, w.kept)
	}
}

// compareSalvage checks the pieces from the directory that a whole copy has replaced. They must
// have each intact batch, and must not pass off a damaged one as a gap. A new topic with the same
// name must get none.
func (w *twins) compareSalvage() {
	p, f := &w.appended, &w.faults
	if len(w.kept) > 0 || f.hasMovedBatch || f.lacksWitness { // the files may have another history, or no topic ID
		return
	}
	for i, first := range p.batches {
		from := first.bytes.BaseOffset()
		if from < max(p.start, p.cleanedTo) || first.marksLoss() {
			continue
		}
		to := p.batches[min(i+3, len(p.batches)-1)].bytes.NextOffset()
		piece, found := engine.DamageOf(w.subject.log).Salvage(batchcheck.Range{From: from, To: to}, [2]int{1 << 20, 1}[i%2])
		if !found {
			if f.allowErrors() && !f.isNear(from) && from < w.settledTo {
				w.failf("the replaced directory does not supply the intact offset %d", from)
			}
			continue
		}
		w.reach("a piece from a replaced directory")
		batches, _ := secondreader.Split(piece.Batches, 0)
		isSame := func(got secondreader.Batch, want batch) bool {
			return bytes.Equal(got, want.bytes) && !want.marksLoss()
		}
		if piece.From != from || piece.To > to || piece.To != batches[len(batches)-1].End() || !piece.Unconfirmed ||
			!slices.EqualFunc(batches, p.batches[i:min(i+len(batches), len(p.batches))], isSame) {
			w.failf("the replaced directory supplies the %v with the batches %x", piece.Range, batches)
		}
	}
	recreated := w.subject.dir.Log("t", wire.UUID{2}, 0, w.subject.config)
	if piece, found := engine.DamageOf(recreated).Salvage(batchcheck.Range{From: p.start, To: p.end}, 1<<20); found {
		w.failf("a new topic gets the %v of the old one", piece.Range)
	}
}
