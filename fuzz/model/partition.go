package model

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// partition is the model of a log.
type partition struct {
	topic  string
	number int32
	id     wire.UUID
	config engine.Config
	log    *engine.Log // nil before its first use in this process
	move   *engine.Move
	held   *heldSlice // a response that is not sent yet; nil: there is none

	batches       []batch // the appended batches that no truncation or crash has removed
	end           int64
	written       int64 // a kill keeps the records below this offset
	durable       int64 // a power cut keeps the records below this offset
	highWatermark int64
	lostWatermark int64 // the largest high watermark that a crash has left above the end of the log
	start         int64 // records below this offset may be missing
	deleted       int64 // a request has deleted the records below this offset, so they must not return
	splitAt       int64 // a truncation may have split a filler at this offset; 0: none runs
	resetTo       int64 // the offset at which the log was reset
	// isChanging means that an operation removes the end of the log, so its marks promise nothing.
	isChanging bool
	revision   int64 // the number of operations that have removed records

	cleaning  *cleaning // the compaction that runs, or that a crash has interrupted
	cleanedTo int64
	// inexactBelow is the offset below which a compaction or an interrupted reset may have made the
	// engine forget batches of producers.
	inexactBelow int64
	removedTo    int64 // the end of the last tombstone or marker that has expired
	// forgotten is the offset below which the engine may take a marker for replicated, whatever the
	// high watermark is. Producer files do not hold finished transactions.
	forgotten    int64
	closesUnused bool // any tick may close the log, which then forgets its finished transactions

	leaderEpoch    int32
	producerEpochs [5]int16 // epochs by producer ID
	isExhausted    [5]bool  // the producer has needed an epoch above the largest one
}

// batch is an appended batch.
type batch struct {
	bytes      record.Batch // the batch as it was appended
	records    []secondreader.Record
	appendedAt int64

	// The following fields describe what compaction has left.

	removed uint8 // one bit for each record
	isGone  bool  // the header is removed, too
	size    int
	horizon int64
}

func (b *batch) has(i int) bool { return b.removed>>i&1 == 0 }

func (p *partition) String() string { return fmt.Sprint(p.topic, "-", p.number) }

// promise notes that the records below an offset are durable.
func (p *partition) promise(offset int64) {
	p.durable, p.written = max(p.durable, offset), max(p.written, offset)
}

// mayLoseFrom takes back the promises from an offset on, before an operation removes those records.
func (p *partition) mayLoseFrom(offset int64) {
	p.durable = min(p.durable, offset)
	p.written = min(p.written, offset)
	p.deleted = min(p.deleted, offset)
	p.isChanging = true
	p.revision++
}

// endAt removes the batches from an offset on. They must not return.
func (p *partition) endAt(end int64) {
	p.batches = slices.DeleteFunc(p.batches, func(b batch) bool { return b.bytes.NextOffset() > end })
	p.end = end
	p.written = end
	p.forgotten = end
	p.isChanging = false
	for _, offset := range []*int64{&p.durable, &p.highWatermark, &p.start, &p.deleted, &p.resetTo, &p.cleanedTo, &p.inexactBelow, &p.removedTo} {
		*offset = min(*offset, end)
	}
}

// recoveredTo takes the end of the log that a start has found.
func (p *partition) recoveredTo(w *world, end int64) {
	// The directory of a log without durable records may be missing, so an empty log may begin at 0
	// again.
	if end < p.written && (end > 0 || p.written > p.resetTo) {
		w.failf("%v ends at %d, but the records below %d were acknowledged", p, end, p.written)
	}
	if end > p.end && p.start != math.MaxInt64 {
		w.failf("%v ends at %d, but the appended records end at %d", p, end, p.end)
	}
	if end < p.end {
		w.reach("a crash loses records that were not acknowledged")
	}
	if end < p.highWatermark {
		p.lostWatermark = max(p.lostWatermark, p.highWatermark)
	}
	p.endAt(end)
}

// markers returns the index of the marker for each batch with records of a transaction. It is
// len(batches) for an open transaction, and -1 for all other batches.
func (p *partition) markers() []int {
	list, next := make([]int, len(p.batches)), map[int64]int{}
	for i, b := range slices.Backward(p.batches) {
		marker, isEnded := next[b.bytes.ProducerID()]
		switch list[i] = -1; {
		case b.bytes.Control():
			next[b.bytes.ProducerID()] = i
		case b.bytes.Transactional() && isEnded:
			list[i] = marker
		case b.bytes.Transactional():
			list[i] = len(p.batches)
		}
	}
	return list
}

// aborts reports whether a value of markers is the index of an abort marker.
func (p *partition) aborts(marker int) bool {
	if marker < 0 || marker == len(p.batches) {
		return false
	}
	_, commits := secondreader.Batch(p.batches[marker].bytes).Marker()
	return !commits
}

// lastStable returns the lowest and the highest last stable offset that the engine may have.
func (p *partition) lastStable() (lowest, highest int64) {
	lowest, highest = p.highWatermark, math.MaxInt64
	for i, marker := range p.markers() {
		b, endsAt := &p.batches[i], int64(math.MaxInt64)
		if marker >= 0 && marker < len(p.batches) {
			endsAt = p.batches[marker].bytes.BaseOffset()
		}
		if marker < 0 || endsAt < p.highWatermark {
			continue
		}
		lowest = min(lowest, b.bytes.BaseOffset())
		isRemembered := endsAt >= p.forgotten && (!p.closesUnused || marker == len(p.batches))
		if isRemembered && !b.isGone && b.bytes.NextOffset() > p.start {
			highest = min(highest, max(b.bytes.BaseOffset(), p.start))
		}
	}
	return lowest, highest
}

// readAll returns the batches of a log by their base offsets.
func (w *world) readAll(p *partition, l *engine.Log) (map[int64]secondreader.Batch, error) {
	found := map[int64]secondreader.Batch{}
	for offset := l.LogStart(); offset < p.end; {
		var content []byte
		err := w.retry(func() error {
			s, err := l.Read(offset, p.end, 1<<20, true, true)
			if err != nil {
				return err
			}
			defer s.Release()
			content = make([]byte, s.Length)
			if s.Length > 0 {
				_, err = s.ReadAt(content, 0)
			}
			return err
		})
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		if len(content) == 0 {
			break
		}
		batches, rest := secondreader.Split(content, 0)
		for _, b := range batches {
			if !b.ChecksumIsRight() || b.End() <= offset {
				w.failf("a fetch of %v returns the batch %x at offset %d", p, b, offset)
			}
			found[b.Base()], offset = b, b.End()
		}
		if len(rest) > 0 {
			w.failf("a fetch of %v returns %d bytes that are no batch at offset %d", p, len(rest), offset)
		}
	}
	return found, nil
}

// place names a record by the index of its batch and its index in that batch.
type place struct{ batch, record int }

// check compares a log with the model. Afterwards the model knows what a compaction has removed.
func (w *world) check(p *partition, l *engine.Log) error {
	w.plan.overlaps = 0                                                                   // the jobs that a check runs must not bring appends between its reads
	if err := w.retry(func() error { _, err := l.Producers(); return err }); err != nil { // opens the log
		return err
	}
	start := l.LogStart()
	if l.LogEnd() != p.end || start < p.deleted {
		w.failf("%v has the offsets %d to %d, but it must begin at %d or later, and end at %d", p, start, l.LogEnd(), p.deleted, p.end)
	}
	found, err := w.readAll(p, l)
	if err != nil {
		return err
	}
	after, matched := slices.Clone(p.batches), 0
	var missing []place
	for i := range after {
		got := found[after[i].bytes.BaseOffset()]
		if got != nil {
			matched++
		}
		for _, j := range w.compareBatch(p, &after[i], got, start) {
			missing = append(missing, place{i, j})
		}
	}
	if matched != len(found) {
		w.failf("%v has %d batches that were never appended, or that were removed", p, len(found)-matched)
	}
	w.checkRemovals(p, after, missing)
	p.batches = after
	if b := sharedSegment(l, after); b != nil {
		w.failf("the filler at offset %d of %v shares its segment", b.BaseOffset(), p)
	}
	w.checkRelativeOffsets(p, l)
	if err := w.checkAcceptedLosses(p, l); err != nil {
		return err
	}
	if err := w.checkState(p, l, found); err != nil {
		return err
	}
	return w.checkLookups(p, l, found)
}

// compareBatch compares a batch of the log, or nil, with the appended one. It updates b, and
// returns the indexes of the records that are missing for the first time.
func (w *world) compareBatch(p *partition, b *batch, got secondreader.Batch, start int64) (missing []int) {
	var records []secondreader.Record
	if got != nil {
		header, want := record.Batch(got), b.bytes
		var err error
		records, err = got.Records()
		w.must(err)
		if header.NextOffset() != want.NextOffset() || header.LeaderEpoch() != want.LeaderEpoch() || header.ProducerID() != want.ProducerID() ||
			header.ProducerEpoch() != want.ProducerEpoch() || header.BaseSequence() != want.BaseSequence() ||
			header.Transactional() != want.Transactional() || header.Control() != want.Control() {
			w.failf("%v has the batch %x, but %x was appended", p, got, want)
		}
		b.size = len(got)
		if len(records) > 0 {
			b.horizon = header.DeleteHorizonMs()
		}
	}
	b.isGone = got == nil && (b.isGone || b.bytes.NextOffset() > p.start)
	for i, want := range b.records {
		isThere := len(records) > 0 && records[0].Offset == want.Offset
		if isThere {
			if !sameRecord(records[0], want) {
				w.failf("%v has the record %+v, but %+v was appended", p, records[0], want)
			}
			records = records[1:]
		}
		switch {
		case want.Offset < p.start:
		case isThere && !b.has(i):
			w.failf("offset %d of %v has returned after its removal", want.Offset, p)
		case want.Offset < start && b.has(i):
			w.failf("%v begins at %d, but only the records below %d may be deleted", p, start, p.start)
		case !isThere && b.has(i):
			b.removed |= 1 << i
			missing = append(missing, i)
		}
	}
	if len(records) > 0 {
		w.failf("%v has the record %+v, which was never appended", p, records[0])
	}
	return missing
}

func sameBytes(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }

func sameRecord(a, b secondreader.Record) bool {
	return a.Timestamp == b.Timestamp && sameBytes(a.Key, b.Key) && sameBytes(a.Value, b.Value) &&
		slices.EqualFunc(a.Headers, b.Headers, func(a, b secondreader.Header) bool { return sameBytes(a.Key, b.Key) && sameBytes(a.Value, b.Value) })
}

// checkState checks what readers of committed records, producers and followers learn about the log.
func (w *world) checkState(p *partition, l *engine.Log, found map[int64]secondreader.Batch) error {
	var producers []engine.Producer
	var aborted []engine.AbortedTxn
	var marks engine.CompactionMarks
	err := w.retry(func() (err error) {
		if producers, err = l.Producers(); err == nil {
			marks, err = l.CompactionMarks()
		}
		if err == nil {
			aborted, err = l.Aborted(nil, l.LogStart(), p.end)
		}
		return err
	})
	if err != nil {
		return err
	}
	if marks.RemovedTo < p.removedTo {
		w.failf("compaction has removed offset %d of %v, but tells followers of removals below %d", p.removedTo-1, p, marks.RemovedTo)
	}
	lowest, highest := p.lastStable()
	if stable := l.LastStable(p.highWatermark); stable < lowest || stable > min(highest, p.highWatermark) {
		w.failf("the last stable offset of %v is %d, want %d to %d", p, stable, lowest, min(highest, p.highWatermark))
	}
	dropping, last := map[int64]bool{}, map[int64]*batch{}
	for i, marker := range p.markers() {
		b := &p.batches[i]
		id, got := b.bytes.ProducerID(), found[b.bytes.BaseOffset()]
		if id >= 0 && (!b.bytes.Control() || (last[id] != nil && b.bytes.ProducerEpoch() > last[id].bytes.ProducerEpoch())) {
			last[id] = b
		}
		if got == nil {
			continue
		}
		// A client drops the batches of a producer from the first offset of an aborted transaction
		// up to its marker.
		for ; len(aborted) > 0 && aborted[0].FirstOffset < got.End(); aborted = aborted[1:] {
			dropping[aborted[0].ProducerID] = true
		}
		if isMarker, commits := got.Marker(); isMarker && !commits {
			delete(dropping, id)
		}
		if marker >= 0 && record.Batch(got).Count() > 0 && got.Base() >= p.start && dropping[id] != p.aborts(marker) {
			w.failf("a reader takes the batch at offset %d of %v for aborted: %v", got.Base(), p, dropping[id])
		}
	}
	for id, b := range last {
		isKnown := slices.ContainsFunc(producers, func(known engine.Producer) bool {
			return known.ID == id && known.Last && known.LastOffset == b.bytes.LastOffset() && known.LastSequence == b.lastSequence()
		})
		if !isKnown && !b.bytes.Control() && !b.isGone && b.bytes.BaseOffset() >= p.start {
			w.failf("%v has the producers %+v, but the last batch of producer %d ends at %d", p, producers, id, b.bytes.NextOffset())
		}
	}
	return nil
}

// lastData returns the last batch with records of a producer in an epoch, or nil.
func (p *partition) lastData(producer int64, epoch int16) *batch {
	for i, b := range slices.Backward(p.batches) {
		if b.bytes.ProducerID() == producer && !b.bytes.Control() && b.bytes.ProducerEpoch() == epoch {
			return &p.batches[i]
		}
	}
	return nil
}

// nextSequence returns the sequence with which a producer continues the batches of the model.
func (p *partition) nextSequence(producer int64) int32 {
	if b := p.lastData(producer, p.producerEpochs[producer]); b != nil {
		return sequenceAfter(b.lastSequence(), 1)
	}
	return 0
}

// producers returns the producers that the log must know, because it still has their last batches.
func (p *partition) producers() (list []engine.Producer) {
	seen := map[int64]bool{-1: true}
	for _, b := range slices.Backward(p.batches) {
		known := engine.Producer{ID: b.bytes.ProducerID(), Epoch: b.bytes.ProducerEpoch()}
		if seen[known.ID] {
			continue
		}
		seen[known.ID] = true
		if data := p.lastData(known.ID, known.Epoch); data != nil {
			b, known.Last = *data, true
			known.LastOffset, known.LastSequence = b.bytes.LastOffset(), b.lastSequence()
		}
		if !b.isGone && b.bytes.BaseOffset() >= p.start && (known.Last || b.removed == 0) {
			list = append(list, known)
		}
	}
	return list
}

// latestEpoch returns the leader epoch of the last batch, or -1 if the log may lack that batch.
func (p *partition) latestEpoch() int32 {
	if n := len(p.batches); n > 0 && !p.batches[n-1].isGone && p.batches[n-1].bytes.BaseOffset() >= p.start {
		return p.batches[n-1].bytes.LeaderEpoch()
	}
	return -1
}
