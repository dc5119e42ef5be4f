package model

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// The low two bits of the argument of probeRemovedFiles select the files that are removed.
const (
	removesDirectory = iota
	removesLastSegments
	removesFirstSegments
	returnsFirstSegments // the files are put back while the broker runs
)

// probeRemovedFiles commits a batch, and checks what its only replica does if files are removed
// after a kill. DamageTwin damages only settled files, whereas here the journal may have the last
// records. Bits 2 and 3 of the argument select the number of segments.
func (w *world) probeRemovedFiles(p *partition, argument byte) error {
	if err := w.burst(p, 0); err != nil {
		return err
	}
	w.runJobs() // until a roll is complete, a log without its new segment looks like an older copy
	start, bases := p.log.LogStart(), w.segmentBases(p)
	if w.plan.hasFailed || w.wasFull || p.move != nil || start >= p.end || len(bases) == 0 {
		return nil
	}
	if w.probesLeft--; w.probesLeft < 0 {
		return nil
	}
	next, dir := w.fork(killed), path.Join(p.log.Dir().Path(), p.String())
	next.past += fmt.Sprint(" and the removal ", argument&15)
	own := next.partitions[slices.Index(w.partitions, p)]
	own.config.Alone = true
	removed := next.removeFiles(dir, bases, argument)
	next.must(next.start(false))
	in := p.log.Dir().ID()
	l := next.openAlone(own, in)
	if !l.Failed() && !l.Damaged() && len(engine.Losses(l)) == 0 {
		w.reach("the journal restores removed files")
		next.checkFilled(own, l, start, false)
		return nil
	}
	hasReturned := argument&3 == returnsFirstSegments
	if hasReturned {
		w.reach("removed segments return")
		next.putBack(removed)
	}
	err := next.retry(func() error { return engine.FillLosses(l) })
	if errors.As(err, new(*segment.CorruptError)) && slices.ContainsFunc(p.batches, func(b batch) bool { return b.bytes.Transactional() }) {
		return nil // the lost offsets may be too few for the abort markers
	}
	next.must(err)
	w.reach("an acceptance after a kill")
	next.checkFilled(own, l, start, !hasReturned)
	next = next.fork(nothingUnsynced)
	next.must(next.start(false))
	next.checkFilled(own, next.openAlone(own, in), start, !hasReturned)
	return nil
}

// removeFiles durably removes a partition directory or some of its log files, and returns the latter.
func (w *world) removeFiles(dir string, bases []int64, argument byte) map[string][]byte {
	count := 1 + int(argument>>2&3)
	switch argument & 3 {
	case removesDirectory:
		w.must(errors.Join(w.disk.RemoveAll(dir), w.disk.SyncDir(path.Dir(dir))))
		return nil
	case removesLastSegments:
		bases = bases[max(len(bases)-count, 0):]
	default:
		bases = bases[:min(count, len(bases)-1)]
	}
	removed := map[string][]byte{}
	for _, base := range bases {
		name := segment.Path(dir, base, ".log")
		content, err := vfs.ReadFile(w.disk, name, 1<<20)
		w.must(errors.Join(err, w.disk.Remove(name)))
		removed[name] = content
	}
	w.must(w.disk.SyncDir(dir))
	return removed
}

func (w *world) putBack(files map[string][]byte) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		_ = w.disk.Remove(name) // an empty file may have taken its place
		f, err := w.disk.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
		w.must(err)
		_, err = f.WriteAt(files[name], 0)
		w.must(errors.Join(err, f.Sync(), f.Close(), w.disk.SyncDir(path.Dir(name))))
	}
}

// openAlone opens a log that may be offline because of damage. in is the log directory that it was
// in.
func (w *world) openAlone(p *partition, in wire.UUID) *engine.Log {
	l := w.dirs.Log(p.topic, p.id, p.number, p.config, in)
	err := w.retry(func() error { _, err := l.Producers(); return err })
	if !l.Failed() {
		w.must(err)
	}
	return l
}

// checkFilled checks that a log has its old start and end, and that each batch is served or listed
// as lost.
func (w *world) checkFilled(p *partition, l *engine.Log, start int64, mayHaveLost bool) {
	if l.LogStart() != start || l.LogEnd() != p.end || l.Damaged() || len(engine.Losses(l)) > 0 {
		w.failf("%v has the offsets %d to %d and lacks %v, want %d to %d", p, l.LogStart(), l.LogEnd(), engine.Losses(l), start, p.end)
	}
	found, err := w.readAll(p, l)
	w.must(err)
	w.must(checkFilesAfterLoss(readStateFiles(w.disk, path.Join(l.Dir().Path(), p.String())), l, found))
	var losses []engine.AcceptedLoss
	w.must(w.retry(func() (err error) { losses, err = engine.AcceptedLosses(l); return err }))
	for _, b := range p.batches {
		got, last := record.Batch(found[b.bytes.BaseOffset()]), b.bytes.LastOffset()
		isServed := got != nil && !got.MarksLoss()
		isListed := slices.ContainsFunc(losses, func(a engine.AcceptedLoss) bool { return a.From <= last && last < a.To })
		if last >= start && !b.isGone && !isServed && !(isListed && (mayHaveLost || b.marksLoss())) {
			w.failf("%v lacks offset %d, and lists the losses %+v", p, last, losses)
		}
	}
}
