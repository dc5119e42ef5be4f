package model

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// scrub reads the whole log of the subject, as the weekly check does. It returns false if only a
// copy of the whole log can repair it.
func (w *twins) scrub() bool {
	n := w.subject
	damage := engine.DamageOf(n.log)
	err := n.call(func(l *engine.Log) (err error) {
		engine.CheckFiles(l)
		for at, next := int64(-1), int64(0); next > at && err == nil; {
			at = next
			next, _, err = damage.Check(at, 500)
		}
		if err != nil {
			return err
		}
		return damage.Examine()
	})
	if n.log.Damaged() && !w.faults.allowErrors() {
		w.failf("the log counts as damaged at %v, but its records are intact", damage.Ranges())
	}
	return w.succeeds(err) && !damage.Whole()
}

// repair heals the subject as a broker does: with pieces of the twin, or else with a whole copy.
// Bit 0 of the argument makes the pieces single batches, and with bit 4 a first attempt loses its
// source after one of them. A log without other replicas accepts its loss instead.
func (w *twins) repair(argument byte) {
	n := w.subject
	if n.config.Alone && w.faults.allowErrors() && !w.takesFillersOfTwin(argument) {
		w.acceptLoss(argument)
		return
	}
	w.dropDeletedSegments()
	if argument&16 != 0 && !n.config.Alone {
		w.repairPartly(argument)
	}
	isRepaired, hadMovedBatch := false, w.faults.hasMovedBatch
	hasCrashed := w.mayCrashIn(argument, func() { isRepaired = w.scrub() && w.repairRanges([2]int{1 << 20, 1}[argument&1]) })
	switch {
	case hasCrashed:
		w.reach("a crash during a repair")
		w.faults.hasPiecesOfTwin = true
	case !isRepaired:
		w.copyTwin()
	default:
		// Retention does not sync its deletions, so a power cut could bring a damaged segment back.
		_ = n.disk.SyncDir(twinPartition) // an empty log has no directory
		w.faults.forgetSegments()
	}
	w.compare(argument)
	if hasCrashed && n.config.Alone {
		w.noteReturnedBatches()
	}
	if hadMovedBatch && !w.faults.allowErrors() && w.hasMisplacedDeletedBatch() {
		w.restartFromTwin()
	}
}

// noteReturnedBatches notes which removed batches an interrupted repair has brought back.
// Compaction may remove them from then on.
func (w *twins) noteReturnedBatches() {
	for base, b := range w.read(w.subject, false, 1<<20).batches {
		if !record.Batch(b).MarksLoss() {
			delete(w.faults.removed, base)
		}
	}
}

// repairPartly keeps the first batch that the twin sends for the first damaged range. With bit 5 of
// the argument, the rest of the range is then divided, as if another source had its second half.
func (w *twins) repairPartly(argument byte) {
	damage := engine.DamageOf(w.subject.log)
	if !w.scrub() || len(damage.Ranges()) == 0 {
		return
	}
	repair := damage.NewRepair(damage.Ranges()[0])
	isDone := false
	err := w.offerPiece(repair.Need(), 1, func(piece *batchcheck.Piece) (err error) { isDone, err = repair.Add(piece); return err })
	if err == nil && !isDone {
		need := repair.Need()
		w.reach("a partial repair")
		resume := w.appended.batchBase(need.From + (need.To-need.From)/2*int64(argument>>5&1))
		err = w.subject.retry(func() error { return engine.KeepPartial(repair, resume) })
	}
	repair.Close()
	if !errors.Is(err, batchcheck.ErrUnfit) && w.succeeds(err) {
		w.faults.hasPiecesOfTwin = true
		w.compare(argument)
	}
}

// hasMisplacedDeletedBatch reports whether the subject has a changed header below its start. No check sees
// a wrong leader epoch there, so no repair corrects it, and it takes the log offline if the epochs are rebuilt.
func (w *twins) hasMisplacedDeletedBatch() bool {
	return slices.ContainsFunc(w.files()[".log"], func(name string) bool {
		batches, _ := secondreader.Split(w.readFile(name), 0)
		return slices.ContainsFunc(batches, func(b secondreader.Batch) bool { return b.Base() < w.appended.start && w.isMisplaced(b) })
	})
}

// takesFillersOfTwin reports whether a log without other replicas is repaired all the same, so that pieces
// with fillers are tested. Bit 3 of the argument selects that after an acceptance. The damage must be
// missing segments from the start on: a lost end keeps its alarm, and corruption needs millrace log repair.
func (w *twins) takesFillersOfTwin(argument byte) bool {
	return argument&8 != 0 && w.acceptedTo > 0 && w.appended.start == 0 && !w.faults.hasLostEnd && !w.faults.hasChangedBytes
}

// dropDeletedSegments removes the segments below the start, whose missing records are not repaired.
func (w *twins) dropDeletedSegments() {
	w.succeeds(w.subject.call(func(l *engine.Log) error {
		_, err := engine.SegmentsOf(l).Retain(w.now, l.LogStart(), -1, -1)
		return err
	}))
}

// mayCrashIn calls work. If the script has planned a power cut and work makes enough changes of the disk,
// the subject then starts with the files of that moment. The argument tells how much unsynced data stays.
func (w *twins) mayCrashIn(argument byte, work func()) (hasCrashed bool) {
	n := w.subject
	var crashed *vfs.Mem
	if w.crashAt > 0 {
		w.flush()
		n.changed = func() {
			if w.crashAt--; w.crashAt == 0 {
				crashed = n.disk.CrashClone(w.random, 50*int(argument>>1%3))
			}
		}
	}
	work()
	n.changed, w.crashAt = nil, 0
	if crashed == nil {
		return false
	}
	n.disk, w.faults.hasChangedEpochs = crashed, true
	n.boot++
	w.start(n)
	return true
}

// repairRanges returns false if a piece does not fit, because compaction has changed either log,
// because the subject has lost leader epochs with their batches, or because a transaction spans a filler.
func (w *twins) repairRanges(pieceBytes int) bool {
	damage := engine.DamageOf(w.subject.log)
	firstEpoch, _ := w.subject.log.EpochAt(w.appended.start) // after an error it is unknown, too
	mayNotFit := w.appended.cleanedTo > 0 || w.faults.hasChangedEpochs || firstEpoch < 0 || (w.acceptedTo > 0 && w.hasTransactions())
	for round := 0; len(damage.Ranges()) > 0; round++ {
		if round > 4*longestScript {
			w.failf("the repair of %v does not end", damage.Ranges())
		}
		err := w.repairSegment(damage.NewRepair(damage.Ranges()[0]), pieceBytes)
		if errors.Is(err, batchcheck.ErrUnfit) && mayNotFit {
			return false
		}
		if err != nil && w.subject.log.Failed() {
			return w.succeeds(err)
		}
		w.must(err)
		w.reach("a repair with pieces")
		if !w.scrub() {
			return false
		}
	}
	return true
}

func (w *twins) repairSegment(repair *engine.Repair, pieceBytes int) (err error) {
	defer repair.Close()
	for done := false; !done && err == nil; {
		err = w.offerPiece(repair.Need(), pieceBytes, func(piece *batchcheck.Piece) (err error) { done, err = repair.Add(piece); return err })
	}
	return err
}

// offerPiece passes the twin's batches from the start of a range on to the subject. The twin may find
// that they do not fit, too.
func (w *twins) offerPiece(r batchcheck.Range, maxBytes int, add func(*batchcheck.Piece) error) error {
	var piece batchcheck.Piece
	err := w.twin.call(func(l *engine.Log) (err error) {
		piece, err = engine.DamageOf(l).Piece(r, maxBytes, false)
		return err
	})
	if err != nil {
		return err
	}
	return w.subject.retry(func() error { return add(&piece) })
}

// copyTwin replaces the subject by a copy of the twin.
func (w *twins) copyTwin() {
	n := w.subject
	w.reach("a copy of the whole log")
	hasAllFiles := len(w.files()[".log.torn"]) == 0
	w.must(n.log.Renew())
	if n.log.LogEnd() != 0 || n.log.Damaged() {
		w.failf("a log that needs a copy does not start again")
	}
	if hasAllFiles {
		w.compareSalvage()
	}
	w.restartFromTwin()
}

func (w *twins) restartFromTwin() {
	n := w.subject
	n.disk, n.boot = w.twin.disk.CrashClone(w.random, 100), w.twin.boot
	w.start(n)
	w.faults = faults{story: w.faults.story}
	w.abortedByLoss, w.leftOpen = nil, nil
	w.kept, w.settledTo = nil, 0
	clear(w.versions)
}
