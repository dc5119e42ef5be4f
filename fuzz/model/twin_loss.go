package model

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/wire/record"
)

// acceptLoss gives up the missing records of a log without other replicas, and checks the result
// against the batches that were appended. The script then continues with the fillers in place of
// the lost ones.
func (w *twins) acceptLoss(argument byte) {
	n := w.subject
	if w.faults.hasChangedBytes || !w.scrub() {
		return // the log needs millrace log repair
	}
	w.compare(0)
	var err error
	if w.abortedByLoss, err = n.log.LostTransactions(); !w.succeeds(err) {
		return
	}
	if argument&16 != 0 {
		w.fillSkipped(argument)
	}
	fill := func() { err = n.retry(func() error { return engine.FillLosses(n.log) }) }
	if w.mayCrashIn(argument, fill) {
		w.reach("a crash during an acceptance")
		w.compare(argument)
		fill()
	}
	if err != nil && w.lacksRoomForMarkers() && !w.succeeds(err) {
		w.abortedByLoss = nil
		return // the damage stays reported
	}
	w.must(err)
	if len(w.abortedByLoss) > 0 {
		w.reach("an accepted loss aborts a transaction")
	}
	if w.acceptedTo > 0 {
		w.reach("a second acceptance")
	}
	w.faults.segments = nil
	w.acceptedTo = w.appended.end
	w.compare(argument)
	w.faults.hasChangedEpochs = true
	w.interrupt("pqk"[argument%3], func() {})
	w.compare(argument + 1)
	w.adoptSubject()
}

// fillSkipped writes the fillers that readers have got, as a log does before it is copied to a new
// replica. That must leave no damage, and must not end the alarm.
func (w *twins) fillSkipped(argument byte) {
	n := w.subject
	var isFilled bool
	if !w.succeeds(n.retry(func() (err error) { isFilled, err = engine.FillSkipped(n.log); return err })) || !isFilled {
		return
	}
	w.reach("a log fills the offsets that readers skip")
	if refused := w.read(n, true, 1<<20).refused; len(refused) > 0 || len(engine.Losses(n.log)) == 0 {
		w.failf("after filling, the log refuses the offsets %v, and reports %v", refused, engine.Losses(n.log))
	}
	w.compare(argument)
}

// lacksRoomForMarkers reports whether both transactional producers may need an abort marker where
// only one offset was lost. The engine then refuses the acceptance.
func (w *twins) lacksRoomForMarkers() bool {
	return len(w.abortedByLoss) > 1 && slices.ContainsFunc(w.appended.batches, func(b batch) bool {
		return w.isLost(b.bytes.BaseOffset()) && b.bytes.LastOffsetDelta() == 0
	})
}

// adoptSubject makes the model and the twin copies of the subject.
func (w *twins) adoptSubject() {
	p := &w.appended
	for id := int64(1); id <= idempotent; id++ {
		w.sequences[id] = w.nextSequence(id)
	}
	served := w.read(w.subject, false, 1<<20).batches
	p.batches = nil
	w.adoptedTo = p.end
	for _, base := range slices.Sorted(maps.Keys(served)) {
		records, err := served[base].Records()
		w.must(err)
		p.batches = append(p.batches, batch{bytes: record.Batch(served[base]), records: records})
		if record.Batch(served[base]).MarksLoss() {
			delete(w.compactedAway, base) // an abort marker may have taken that offset
		}
	}
	for _, k := range engine.KeptIn(w.subject.dir) {
		_, err := engine.AcceptKept(w.subject.dir, k.TopicID, k.Partition)
		w.must(errors.Join(err, w.subject.disk.RemoveAll(k.Path)))
	}
	w.kept = nil
	w.settle()
	w.twin.disk, w.twin.boot = w.subject.disk.CrashClone(w.random, 100), w.subject.boot
	w.start(w.twin)
	w.faults.forgetSegments()
	w.abortedByLoss, w.leftOpen = nil, nil
	clear(w.versions)
}

// fillAndHeal gives up the missing records of one replica, and then takes them back from the twin.
func (w *twins) fillAndHeal(argument byte) {
	n := w.subject
	if n.config.Alone || !w.faults.allowErrors() || w.faults.hasChangedBytes {
		return
	}
	w.dropDeletedSegments()
	if !w.scrub() {
		return
	}
	aborted, err := n.log.LostTransactions()
	if !w.succeeds(err) || !w.succeeds(n.retry(func() error { return engine.FillLosses(n.log) })) {
		return
	}
	w.abortedByLoss = aborted
	w.heal(argument)
}

// heal replaces the fillers of the subject by the records of the twin. Bit 0 of the argument makes
// the pieces single batches. With bit 3 a first attempt loses its source after one piece, and with
// bit 4 the source of a first attempt has deleted the first half of each loss. The script goes on
// with a copy of the twin unless the subject has all the batches of the twin afterwards.
func (w *twins) heal(argument byte) {
	n, p := w.subject, &w.appended
	hasLosses := slices.ContainsFunc(p.batches, batch.marksLoss)
	// The engine refuses records that contradict a compaction, a leader epoch or an abort marker.
	mayNotFit := p.cleanedTo > 0 || p.start > 0 || w.faults.hasChangedEpochs || len(w.abortedByLoss) > 0 || hasLosses
	pieceBytes := [2]int{1 << 20, 1}[argument&1]
	if argument&24 != 0 {
		w.healFillers(pieceBytes, [2]int{math.MaxInt, 1}[argument>>3&1], argument&16 != 0)
	}
	heal := func() { w.healFillers(pieceBytes, math.MaxInt, false) }
	if w.mayCrashIn(argument, heal) {
		w.reach("a crash during a healing")
		heal()
	}
	heal() // an earlier loss may have had the marker that a later one needs
	var left []engine.AcceptedLoss
	w.must(n.retry(func() (err error) { left, err = engine.AcceptedLosses(n.log); return err }))
	// The first attempt has split a loss, and each part waits for a marker in the other.
	isSplit := argument&16 != 0 && len(left) > 1 && left[len(left)-1].HasMarkers
	if len(left) > 0 && !mayNotFit && !isSplit {
		w.failf("the twin has all records, but the losses %+v stay", left)
	}
	w.faults.hasPiecesOfTwin = true
	w.noteGivenUp()
	isWhole := len(left) == 0 && (p.start == 0 || len(w.leftOpen) == 0) // a deleted marker does not return
	if isWhole {
		w.abortedByLoss, w.leftOpen = nil, nil
	}
	w.compare(argument)
	if !isWhole || hasLosses || slices.ContainsFunc(p.batches, func(b batch) bool { return b.bytes.Control() && w.isLost(b.bytes.BaseOffset()) }) {
		w.restartFromTwin() // an abort marker that an offline repair has restored has another timestamp
		return
	}
	_ = n.disk.SyncDir(twinPartition) // as after a repair
	w.faults.forgetSegments()
	clear(w.versions)
	w.compare(argument)
}

// healFillers offers the subject the twin's records for each of its fillers, from the last one on.
func (w *twins) healFillers(pieceBytes, maxPieces int, lacksFirstHalf bool) {
	for below := w.appended.end; ; {
		healing, err := engine.DamageOf(w.subject.log).NewHealing(below)
		w.must(err)
		if healing == nil {
			return
		}
		below = healing.Need().From
		sourceStart := below
		if lacksFirstHalf {
			sourceStart = w.appended.batchBase((below + healing.Need().To) / 2)
		}
		for i := 0; i < maxPieces && err == nil && healing.Need().From < healing.Need().To; i++ {
			need := healing.Need()
			need.From = max(need.From, sourceStart)
			err = w.offerPiece(need, pieceBytes, healing.Add)
		}
		if err == nil {
			err = w.subject.retry(func() error { _, err := healing.Complete(); return err })
		}
		healing.Close()
		if !errors.Is(err, batchcheck.ErrUnfit) {
			w.must(err)
			w.reach("a healing")
		}
	}
}

// hasTransactions reports whether the script has written a transaction, which may be lost since.
func (w *twins) hasTransactions() bool {
	return w.sequences[1]+w.sequences[2] > 0 || slices.ContainsFunc(w.appended.batches, func(b batch) bool { return b.bytes.Transactional() })
}

// nextSequence returns the sequence of the next batch of a producer, which does not know of a loss.
func (w *twins) nextSequence(producer int64) int32 {
	return max(w.appended.nextSequence(producer), w.sequences[producer])
}

// isAbortedByLoss reports whether a batch belongs to a transaction that acceptLoss has aborted. That
// is allowed only if a batch was lost before the end of the transaction.
func (w *twins) isAbortedByLoss(index, marker int) bool {
	batches := w.appended.batches
	b := batches[index].bytes
	return marker >= 0 && slices.ContainsFunc(w.abortedByLoss, func(t engine.AbortedTxn) bool {
		return t.ProducerID == b.ProducerID() && t.FirstOffset <= b.BaseOffset()
	}) && slices.ContainsFunc(batches[index:min(marker+1, len(batches))], func(later batch) bool { return w.isLost(later.bytes.BaseOffset()) })
}

// compareLosses checks that no loss passes for a gap: each offset of a lost batch is refused or
// lies in a filler, and each filler stays. compareRecords checks that fillers hide no record.
func (w *twins) compareLosses(got *reading) {
	p, l := &w.appended, w.subject.log
	var served []batch
	for b := range maps.Values(got.batches) {
		served = append(served, batch{bytes: record.Batch(b)})
	}
	slices.SortFunc(served, func(a, b batch) int { return cmp.Compare(a.bytes.BaseOffset(), b.bytes.BaseOffset()) })
	filled := acceptedLosses(served, p.start)
	for _, b := range p.batches {
		// An older copy of a segment may have brought a batch back, and compaction may have removed
		// it since.
		isLost := w.isLost(b.bytes.BaseOffset()) && !w.faults.hasChangedBytes
		if isLost && w.faults.hasPiecesOfTwin && p.cleanedTo > 0 {
			isLost = w.read(w.twin, false, 1<<20).batches[b.bytes.BaseOffset()] != nil // otherwise the repair has brought a gap
		}
		if !isLost && !b.marksLoss() {
			continue
		}
		for offset := max(b.bytes.BaseOffset(), p.start); offset < b.bytes.NextOffset(); offset++ {
			if !got.filled[offset] && !got.refused[offset] && got.batches[b.bytes.BaseOffset()] == nil {
				w.failf("the lost offset %d is skipped without an error or a filler", offset)
			}
		}
	}
	var listed []engine.AcceptedLoss
	if !w.succeeds(w.subject.retry(func() (err error) { listed, err = engine.AcceptedLosses(l); return err })) {
		return
	}
	if w.faults.allowErrors() {
		// Readers pass a lost beginning or end before it is accepted, but then it must be reported.
		if !slices.Equal(listed, filled) && !l.Damaged() && len(engine.Losses(l)) == 0 {
			w.failf("readers get fillers for %+v, but the log lists only %+v, and no damage", filled, listed)
		}
		return
	}
	if !slices.Equal(listed, filled) {
		w.failf("the log lists the losses %+v, and has fillers for %+v", listed, filled)
	}
	if b := sharedSegment(l, served); b != nil {
		w.failf("the filler at offset %d shares its segment", b.BaseOffset())
	}
}
