package model

import (
	"bytes"
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// reading is what a consumer gets from a log if it skips each offset that returns an error.
type reading struct {
	batches map[int64]secondreader.Batch  // by base offset
	records map[int64]secondreader.Record // by offset, without those that the consumer drops
	refused map[int64]bool                // the offsets that have returned an error
	filled  map[int64]bool                // the offsets of fillers and of their abort markers
}

func (r *reading) has(offset int64) bool {
	_, ok := r.records[offset]
	return ok
}

// compare asks both logs all questions. The argument selects the size of the fetches, and whether
// the consumer of committed records comes before any other reader has met the damage.
func (w *twins) compare(argument byte) {
	p, l := &w.appended, w.subject.log
	w.compareKept()
	w.compareClosedEpochs()
	if !w.succeeds(w.subject.call(func(*engine.Log) error { return nil })) {
		return
	}
	if engine.DamageOf(l).Whole() && w.faults.allowErrors() {
		return // such a replica leaves the ISR
	}
	if l.LogStart() != p.start || l.LogEnd() != p.end {
		w.failf("the log has the offsets %d to %d, want %d to %d", l.LogStart(), l.LogEnd(), p.start, p.end)
	}
	maxBytes := [4]int{1 << 20, 1, 250, 1 << 20}[argument&3]
	var committed *reading
	if argument&4 == 0 {
		committed = w.read(w.subject, true, maxBytes)
	}
	times := w.askTimes()
	got, want := w.read(w.subject, false, maxBytes), w.read(w.twin, false, 1<<20)
	if committed == nil {
		committed = w.read(w.subject, true, maxBytes)
	}
	if l.Failed() && w.faults.allowErrors() {
		return
	}
	w.compareRecords(got, want)
	w.compareLosses(got)
	w.compareCommitted(committed, got)
	w.compareTimes(times, got)
	w.compareEpochs(got)
	w.compareProducers()
	if isReported := l.Damaged() || len(engine.Losses(l)) > 0; len(got.refused)+len(committed.refused) > 0 && !isReported {
		w.failf("reads fail, but the log does not count as damaged")
	} else if isReported && !w.faults.allowErrors() {
		w.failf("the log counts as damaged at %v, but its records are intact", engine.DamageOf(l).Ranges())
	}
	for offset := range got.refused {
		if !w.faults.isNear(offset) && !(got.refused[offset+1] && w.isInGap(offset)) { // a read passes a gap, and meets the damage
			w.failf("offset %d is refused, although its segment and the next one are intact", offset)
		}
	}
	w.comparePieces(got)
}

// fetch returns the whole batches of one response, and its aborted transactions.
func (n *node) fetch(offset int64, committed bool, maxBytes int) (batches []secondreader.Batch, aborted []engine.AbortedTxn, err error) {
	err = n.call(func(l *engine.Log) (err error) {
		bound := l.LogEnd()
		var s vfs.Slice
		if committed {
			s, bound, err = engine.DamageOf(l).ReadCommitted(offset, l.LastStable(bound), maxBytes, true, true)
		} else {
			s, err = l.Read(offset, bound, maxBytes, true, true)
		}
		if err != nil {
			return err
		}
		defer s.Release()
		content, err := contentOf(s)
		batches, _ = secondreader.Split(content, 0)
		if err == nil && committed && s.Length > 0 {
			aborted, err = l.AbortedIn(nil, offset, bound, s)
		}
		return err
	})
	return batches, aborted, err
}

func (w *twins) read(n *node, committed bool, maxBytes int) *reading {
	r := &reading{map[int64]secondreader.Batch{}, map[int64]secondreader.Record{}, map[int64]bool{}, map[int64]bool{}}
	for offset := w.appended.start; offset < w.appended.end; {
		batches, aborted, err := n.fetch(offset, committed, maxBytes)
		if n == w.twin {
			w.must(err)
		}
		if !w.succeeds(err) {
			r.refused[offset] = true
			offset++
			continue
		}
		if len(batches) == 0 {
			break
		}
		dropping := map[int64]bool{}
		for _, b := range batches {
			records, err := b.Records()
			if err != nil || !b.ChecksumIsRight() || b.End() <= offset {
				w.failf("a fetch at offset %d returns the batch %x", offset, b)
			}
			r.batches[b.Base()], offset = b, b.End()
			for at := b.Base(); at < b.End() && record.Batch(b).MarksLoss(); at++ {
				r.filled[at] = true
			}
			for ; len(aborted) > 0 && aborted[0].FirstOffset < b.End(); aborted = aborted[1:] {
				dropping[aborted[0].ProducerID] = true
			}
			if isMarker, commits := b.Marker(); isMarker && !commits {
				delete(dropping, b.ProducerID())
			}
			for _, one := range records {
				if !dropping[b.ProducerID()] {
					r.records[one.Offset] = one
				}
			}
		}
	}
	return r
}

// compareRecords checks that the subject serves the twin's records. Either may have compacted
// further than the other, but both must give each key the same last value.
func (w *twins) compareRecords(got, want *reading) {
	p := &w.appended
	markers, matched := p.markers(), 0
	staleAt := map[string]int64{} // the keys whose last served value was replaced or deleted
	for i, b := range p.batches {
		base := b.bytes.BaseOffset()
		mayBeGone := base < max(p.start, p.cleanedTo) && !b.marksLoss() // a new filler may then begin there
		if served := got.batches[base]; served != nil && !w.isLost(base) && !(mayBeGone && record.Batch(served).MarksLoss()) {
			matched++
			if served.End() != b.bytes.NextOffset() || served.LeaderEpoch() != b.bytes.LeaderEpoch() ||
				(base >= p.cleanedTo && !bytes.Equal(served, want.batches[base])) {
				w.failf("the log has the batch %x, want %x", served, b.bytes)
			}
		}
		for j, r := range b.records {
			isData := !b.bytes.Control() && !p.aborts(markers[i])
			isReplaced := isData && p.replacement(place{i, j}, markers) >= 0
			isNeeded := r.Offset >= p.cleanedTo || (isData && !isReplaced && r.Value != nil)
			isExcused := r.Offset < p.start || got.refused[r.Offset] || w.isLost(base)
			switch {
			case isExcused, got.filled[r.Offset] && !isNeeded:
			case got.has(r.Offset) && w.compactedAway[r.Offset]:
				w.failf("offset %d has returned after both replicas had removed it", r.Offset)
			case got.has(r.Offset) && !sameRecord(got.records[r.Offset], r):
				w.failf("the log has the record %+v, want %+v", got.records[r.Offset], r)
			case isNeeded && (!got.has(r.Offset) || !want.has(r.Offset)):
				w.failf("offset %d is skipped without an error; the twin has it: %v", r.Offset, want.has(r.Offset))
			}
			if isData && (isExcused || got.has(r.Offset)) {
				delete(staleAt, string(r.Key))
			}
			if !isExcused && isReplaced && r.Value != nil && got.has(r.Offset) {
				staleAt[string(r.Key)] = r.Offset
			}
		}
	}
	if matched != len(got.batches) && !w.mayLose() {
		w.failf("the log has %d batches that were never appended", len(got.batches)-matched)
	}
	if len(staleAt) > 0 {
		w.failf("deleted keys have returned, at the offsets %v", staleAt)
	}
}

// compareCommitted checks that a consumer of committed records gets exactly these, or an error.
func (w *twins) compareCommitted(committed, all *reading) {
	p := &w.appended
	stable := slices.Min(append([]int64{w.twin.log.LastStable(p.end)}, w.leftOpen...))
	for i, marker := range p.markers() {
		b := &p.batches[i]
		isCommitted := marker < len(p.batches) && !p.aborts(marker)
		for _, r := range b.records {
			switch {
			case b.bytes.Control() || r.Offset < p.start || w.isLost(b.bytes.BaseOffset()):
			case committed.filled[r.Offset]: // a loss marker has taken the offset of a compacted record
			case committed.has(r.Offset) && !isCommitted:
				w.failf("offset %d is served as committed", r.Offset)
			case w.isAbortedByLoss(i, marker):
			case isCommitted && r.Offset < stable && all.has(r.Offset) && !committed.has(r.Offset) && !committed.refused[r.Offset]:
				w.failf("the committed offset %d is withheld without an error", r.Offset)
			}
		}
	}
}

// askTimes returns the results of the look-ups by time that have not failed. The key -1 has the
// record with the largest timestamp.
func (w *twins) askTimes() map[int64]stamp {
	answers := map[int64]stamp{}
	ask := func(timestamp int64) {
		var s stamp
		err := w.subject.call(func(l *engine.Log) (err error) {
			if timestamp < 0 {
				s.offset, s.timestamp, s.leaderEpoch, err = l.MaxTimestamp(true)
			} else {
				s.offset, s.timestamp, s.leaderEpoch, err = l.OffsetForTime(timestamp, true)
			}
			return err
		})
		if w.succeeds(err) {
			answers[timestamp] = s
		}
	}
	if w.appended.start == 0 && w.appended.cleanedTo == 0 { // the largest timestamp of a segment may be that of a deleted record
		ask(-1)
	}
	for _, b := range w.appended.batches {
		ask(max(b.newest(0), 0))
	}
	return answers
}

func (w *twins) compareTimes(answers map[int64]stamp, got *reading) {
	p := &w.appended
	for timestamp, answer := range answers {
		if got.refused[answer.offset] || w.isLost(p.batchBase(answer.offset)) || (got.filled[answer.offset] && w.faults.allowErrors()) {
			continue // the first fetch of the consumer meets the damage
		}
		if answer.offset >= 0 && (got.records[answer.offset].Timestamp != answer.timestamp || answer.timestamp < timestamp) {
			w.failf("the time %d is at %+v, where the log has %+v", timestamp, answer, got.records[answer.offset])
		}
		for _, b := range p.batches {
			base := b.bytes.BaseOffset()
			for _, r := range b.records {
				isBetter := r.Timestamp >= timestamp && (answer.offset < 0 || r.Offset < answer.offset)
				if timestamp < 0 {
					isBetter = r.Timestamp > answer.timestamp
				}
				isServed := got.has(r.Offset) && !got.filled[r.Offset]
				exists := isServed || (r.Offset >= p.cleanedTo && !w.faults.hidesTimestamp[base] && !w.faults.hasChangedLength)
				if isBetter && exists && r.Offset >= p.start && !w.isLost(base) {
					w.failf("the time %d is at %+v, but offset %d has the time %d", timestamp, answer, r.Offset, r.Timestamp)
				}
			}
		}
	}
}

// compareEpochs checks the leader epoch of each batch that the subject serves or will get back.
func (w *twins) compareEpochs(got *reading) {
	p, l := &w.appended, w.subject.log
	for _, b := range p.batches {
		base, want := b.bytes.BaseOffset(), b.bytes.LeaderEpoch()
		isRemoved := base < p.cleanedTo && (got.batches[base] == nil || got.filled[base]) && !b.marksLoss()
		if base < p.start || w.isLost(base) || isRemoved {
			continue
		}
		first, err1 := l.EpochAt(base)
		last, err2 := l.EpochAt(b.bytes.LastOffset())
		epoch, end, err3 := l.EpochEnd(want)
		if got.refused[base] && (first < 0 || w.faults.hasChangedEpochs || w.subject.config.Alone) {
			continue // both places that had the epoch are damaged
		}
		if w.succeeds(errors.Join(err1, err2, err3)) && (first != want || last != want || epoch != want || end < b.bytes.NextOffset()) {
			w.failf("the batch at offset %d has the leader epochs %d and %d, want %d, which ends as %d at %d", base, first, last, want, epoch, end)
		}
	}
}

// compareClosedEpochs checks the leader epochs that an intact log tells without opening its
// segments.
func (w *twins) compareClosedEpochs() {
	p, epochs := &w.appended, engine.EpochsOf(w.subject.log)
	if w.faults.allowErrors() || w.faults.hasChangedEpochs || w.faults.lacksWitness || w.faults.hasGivenUp {
		return
	}
	for _, b := range slices.Backward(p.batches) {
		base, want := b.bytes.BaseOffset(), b.bytes.LeaderEpoch()
		if base < max(p.start, p.cleanedTo, w.acceptedTo) {
			return
		}
		var at, found int32
		var end int64
		w.must(w.subject.retry(func() (err error) { at, err = epochs.At(base); return err }))
		w.must(w.subject.retry(func() (err error) { found, end, err = epochs.End(want); return err }))
		wantEnd := p.end
		if i := slices.IndexFunc(p.batches, func(later batch) bool { return later.bytes.LeaderEpoch() > want }); i >= 0 {
			wantEnd = p.batches[i].bytes.BaseOffset()
		}
		if at != want || found != want || end != wantEnd {
			w.failf("offset %d has the leader epoch %d, and %d ends at %d; want %d, which ends at %d", base, at, found, end, want, wantEnd)
		}
	}
}

// comparePieces checks that the subject would give another replica no batch that is damaged or
// outdated, and would not pass off a missing batch as a gap.
func (w *twins) comparePieces(got *reading) {
	p, damage := &w.appended, engine.DamageOf(w.subject.log)
	for offset := p.start; offset < p.end && len(got.refused) > 0 && !w.subject.config.Alone; offset++ {
		piece, err := damage.Piece(batchcheck.Range{From: offset, To: p.end}, 1<<20, false)
		if err != nil {
			continue
		}
		for _, loss := range engine.Losses(w.subject.log) {
			if max(loss.From, piece.From) < min(loss.To, piece.To) {
				w.failf("the log lacks %v, but offers the %v to other replicas", loss, piece.Range)
			}
		}
		for _, b := range p.batches {
			if base := b.bytes.BaseOffset(); base >= max(offset, p.cleanedTo) && base < piece.To && !bytes.Contains(piece.Batches, b.bytes) {
				w.failf("the piece with the %v lacks offset %d", piece.Range, base)
			}
		}
		offset = max(offset, piece.To-1)
	}
}

// compareProducers sends the last batch of each producer again, which must count as a duplicate.
func (w *twins) compareProducers() {
	p, l := &w.appended, w.subject.log
	if w.subject.config.Alone && w.faults.allowErrors() {
		return // the first copy may be lost for good
	}
	seen := map[int64]bool{-1: true}
	for _, b := range slices.Backward(p.batches) {
		id, base := b.bytes.ProducerID(), b.bytes.BaseOffset()
		if seen[id] || b.bytes.Control() || base < max(p.start, p.cleanedTo, w.acceptedTo) {
			continue
		}
		seen[id] = true
		var a engine.Appended
		err := w.subject.call(func(l *engine.Log) (err error) {
			a, err = l.Append(record.Batch(slices.Clone(b.bytes)), p.leaderEpoch, w.now)
			return err
		})
		if w.succeeds(err) && (!a.Duplicate || a.BaseOffset != base) {
			w.failf("a retry of the batch at offset %d returns %+v", base, a)
		}
	}
	hasAllBatches := p.start == 0 && (w.acceptedTo == 0 || !w.mayLose())
	got, want := l.LastStable(p.end), w.twin.log.LastStable(p.end)
	// Only the producer files know that a transaction began in a filler, and the subject may have
	// lost them.
	beganInFiller := got > want && slices.ContainsFunc(p.batches, func(b batch) bool {
		return b.marksLoss() && b.bytes.BaseOffset() <= want && want < b.bytes.NextOffset()
	})
	if got != want && hasAllBatches && !beganInFiller && !w.faults.allowErrors() {
		w.failf("the last stable offset is %d, want %d", got, want)
	}
}
