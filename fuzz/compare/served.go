package compare

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// predict returns the logs that the second reader finds in the files.
func (w *world) predict() (logs [2]*secondreader.Log, errs [2]error) {
	d, err := secondreader.Open(w.files, w.bootID())
	must(w.t, err)
	for i, p := range w.partitions {
		logs[i], errs[i] = d.Recover(p.topic, 0)
	}
	return logs, errs
}

// compareWithScript compares the files with the appended records. All below kept must be there,
// unless they were deleted or compaction has replaced them.
func (w *world) compareWithScript(p *partition, log *secondreader.Log, kept int64) {
	records, err := log.Records(log.End)
	must(w.t, err)
	if log.HasUnseenDamage || (log.Start > p.deleted && len(records) > 0 && !p.hasGaps) {
		w.t.Fatalf("%s begins at %d, and records were deleted below %d; damaged: %v", p.dirName(), log.Start, p.deleted, log.HasUnseenDamage)
	}
	for _, r := range records {
		if want := p.appended[r.Offset]; r.Timestamp != want.Timestamp || !sameBytes(r.Key, want.Key) || !sameBytes(r.Value, want.Value) {
			w.t.Fatalf("%s has the record %+v, but %+v was appended", p.dirName(), r, want)
		}
	}
	for offset := max(p.deleted, log.Start); offset < kept; offset++ {
		_, wasAppended := p.appended[offset]
		isThere := slices.ContainsFunc(log.Batches, func(b secondreader.Batch) bool { return b.Base() <= offset && offset < b.End() })
		if wasAppended && !isThere && (!p.topic.Compact || offset >= p.visible) {
			w.t.Fatalf("%s has lost offset %d; it ends at %d, and had to keep all below %d", p.dirName(), offset, log.End, kept)
		}
	}
}

// read returns the bytes of one fetch.
func (w *world) read(l *engine.Log, offset, bound int64, maxBytes int) ([]byte, error) {
	var s vfs.Slice
	if err := w.retry(func() (err error) { s, err = l.Read(offset, bound, maxBytes, true, true); return err }); err != nil {
		return nil, err
	}
	defer s.Release()
	content := make([]byte, s.Length)
	if s.Length == 0 {
		return nil, nil
	}
	if _, err := s.ReadAt(content, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return content, nil
}

// compareBatches compares the ends of the log, and fetches from each batch on. It returns the batches
// that have readable offsets, or the error of a fetch.
func (w *world) compareBatches(p *partition, want *secondreader.Log) ([]secondreader.Batch, error) {
	if got := [2]int64{p.log.LogStart(), p.log.LogEnd()}; got != [2]int64{want.Start, want.End} {
		w.t.Fatalf("%s has the offsets %d to %d, but the second reader finds %d to %d", p.dirName(), got[0], got[1], want.Start, want.End)
	}
	batches := slices.DeleteFunc(slices.Clone(want.Batches), func(b secondreader.Batch) bool { return b.End() <= want.Start })
	next := want.Start
	for i, b := range batches {
		// The fetches begin in turn behind the previous batch and at the last offset of this one.
		offset, expected := next, batches[i:min(i+3, len(batches))]
		if i%2 == 1 {
			offset = b.End() - 1
		}
		got, err := w.read(p.log, offset, expected[len(expected)-1].End(), 1+i%3*400)
		if err != nil {
			return nil, err
		}
		if len(got) < len(b) || !bytes.HasPrefix(slices.Concat(expected...), got) {
			w.t.Fatalf("a fetch of %s at offset %d returns\n%x, but the second reader finds\n%x", p.dirName(), offset, got, expected)
		}
		next = b.End()
	}
	got, err := w.read(p.log, next, want.End, 1000)
	if len(got) > 0 {
		w.t.Fatalf("a fetch of %s behind the last batch, at offset %d, returns %x", p.dirName(), next, got)
	}
	return batches, err
}

// compareTransactions reads committed records as a client does, from the start and from the middle.
func (w *world) compareTransactions(p *partition, want *secondreader.Log, batches []secondreader.Batch) {
	must(w.t, w.retry(func() error { _, err := p.log.Producers(); return err })) // opens the log
	stable := p.log.LastStable(want.End)
	mayHaveDeletedGap := want.Start > 0 && (p.hasGaps || p.topic.Compact)
	if mayHaveDeletedGap && want.LastStable(want.End) == want.Start {
		return // a start may have forgotten the transaction that is open there
	}
	mustEqual(w.t, "the last stable offset of "+p.dirName(), stable, want.LastStable(want.End))
	committed, err := want.CommittedRecords(want.End)
	must(w.t, err)
	middle := (want.Start + stable) / 2
	for _, span := range [][2]int64{{want.Start, stable}, {want.Start, middle}, {middle, stable}} {
		from, to := span[0], span[1]
		var aborted []engine.AbortedTxn
		must(w.t, w.retry(func() (err error) { aborted, err = p.log.Aborted(nil, from, to); return err }))
		var got, expected []int64
		for _, r := range committed {
			if r.Offset >= from && r.Offset < to {
				expected = append(expected, r.Offset)
			}
		}
		dropping, list := map[int64]bool{}, aborted
		for _, b := range batches {
			for ; len(list) > 0 && list[0].FirstOffset < b.End() && b.End() > from; list = list[1:] {
				dropping[list[0].ProducerID] = true
			}
			header := record.Batch(b)
			if isMarker, commits := b.Marker(); isMarker && !commits {
				delete(dropping, b.ProducerID())
			}
			if header.Control() || (header.Transactional() && dropping[b.ProducerID()]) {
				continue
			}
			records, _ := b.Records()
			for _, r := range records {
				if r.Offset >= from && r.Offset < to {
					got = append(got, r.Offset)
				}
			}
		}
		if !slices.Equal(got, expected) {
			w.t.Fatalf("%s from %d to %d has the aborted transactions %v and so the committed offsets %v, want %v",
				p.dirName(), from, to, aborted, got, expected)
		}
	}
}

// compareLookups compares the results of the caches with the batches: epochs, timestamps and
// producers.
func (w *world) compareLookups(p *partition, want *secondreader.Log, batches []secondreader.Batch) {
	lastBatch := map[int64]record.Batch{}
	var records []secondreader.Record
	for _, b := range batches {
		epoch, err := p.log.EpochAt(b.End() - 1)
		must(w.t, err)
		if epoch != b.LeaderEpoch() {
			w.t.Fatalf("the leader epoch of %s at offset %d is %d, want %d", p.dirName(), b.End()-1, epoch, b.LeaderEpoch())
		}
		if b.ProducerID() >= 0 && !record.Batch(b).Control() {
			lastBatch[b.ProducerID()] = record.Batch(b)
		}
		own, _ := b.Records()
		records = append(records, slices.DeleteFunc(own, func(r secondreader.Record) bool { return r.Offset < want.Start })...)
	}
	for i := 0; i < len(records); i += 1 + len(records)/6 {
		timestamp := records[i].Timestamp + int64(i%2)
		got, expected := [2]int64{}, [2]int64{-1, -1}
		if at := slices.IndexFunc(records, func(r secondreader.Record) bool { return r.Timestamp >= timestamp }); at >= 0 {
			expected = [2]int64{records[at].Offset, records[at].Timestamp}
		}
		must(w.t, w.retry(func() (err error) { got[0], got[1], _, err = p.log.OffsetForTime(timestamp, true); return err }))
		mustEqual(w.t, fmt.Sprint("the first record from the time ", timestamp, " on"), got, expected)
	}
	producers, err := p.log.Producers()
	must(w.t, err)
	for id := int64(1); id <= 3 && !p.topic.Compact; id++ {
		b, at := lastBatch[id], slices.IndexFunc(producers, func(known engine.Producer) bool { return known.ID == id })
		if (b != nil && (at < 0 || producers[at].LastOffset != b.LastOffset() || producers[at].LastSequence != b.LastSequence())) ||
			(at >= 0 && producers[at].Last && producers[at].LastOffset >= want.End) {
			w.t.Fatalf("%s has the producers %+v, but the last batch of producer %d is %x", p.dirName(), producers, id, b)
		}
	}
}
