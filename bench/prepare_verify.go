package bench

import (
	"bytes"
	"time"

	"github.com/millrace/millrace/wire/record"
)

// batchIdentity is what the header of a prepared batch says about its use.
type batchIdentity struct {
	isKnown    bool // a producer of the topic is named
	baseOffset int64
	producer   int32
	first      int64 // number of the first record
}

// sequenceMask has the bits of a record's number that fit into the sequence of a header.
const sequenceMask = 1<<31 - 1

// startBatch must be called before the records of a batch are verified.
func (t *tracker) startBatch(b record.Batch) {
	if t.prepared == nil {
		return
	}
	t.header = batchIdentity{baseOffset: b.BaseOffset(), producer: int32(b.ProducerEpoch())}
	var base int64 // number of the record with the sequence 0
	if b.ProducerID() >= 0 {
		o, ok := t.prepared.owners[b.ProducerID()]
		if !ok {
			return
		}
		t.header.producer = o.log.producer
		if !o.isBacklog {
			base = o.log.partitions[t.partition].backlog
		}
	}
	if !t.writes(t.header.producer) {
		return
	}
	// Of the numbers that match the sequence, the one nearest to the expected number is meant.
	next := t.producers[t.header.producer-t.firstProducer].next
	distance := (b.BaseSequence() - int32(next-base)) << 1 >> 1
	t.header.first = next + int64(distance)
	t.header.isKnown = t.header.first >= 0
}

// verifyWhole counts all records of the current batch without decompressing them, if it is the next
// one of its producer and has the prepared bytes. It returns their due time and their size.
// Otherwise it changes nothing, and the caller verifies each record.
func (t *tracker) verifyWhole(b record.Batch) (due time.Duration, size int64, ok bool) {
	h := &t.header
	if !h.isKnown || h.baseOffset <= t.lastOffset {
		return 0, 0, false
	}
	p := &t.producers[h.producer-t.firstProducer]
	i := t.prepared.indexOf(h.producer, t.partition, h.first)
	if h.first != p.next || h.first%t.prepared.records != 0 || i < 0 {
		return 0, 0, false
	}
	want := t.prepared.batches[i]
	if b.Codec() != want.Codec() || b.Count() != want.Count() || b.LastOffsetDelta() != want.LastOffsetDelta() || !bytes.Equal(b.Records(), want.Records()) {
		return 0, 0, false
	}
	p.next += t.prepared.records
	t.lastOffset = b.LastOffset()
	return p.dues.find(h.first / t.prepared.records), want.payload, true
}

// identify completes the stamp of a prepared record with its producer, number and due time. ok is
// false if the record is not prepared, or belongs to another batch.
func (t *tracker) identify(st stamp, offset int64) (_ stamp, ok bool) {
	h, records := &t.header, t.prepared.records
	if st.producer != preparedProducer {
		return st, false
	}
	if !h.isKnown {
		t.found.example("%s, offset %d: the header of the batch names no producer of this run; use --mode kgo for a broker that rewrites these headers",
			t.place(), offset)
		return st, false
	}
	number := h.first + offset - h.baseOffset
	i := t.prepared.indexOf(h.producer, t.partition, number)
	if number < 0 || st.sequence != int64(i)*records+number%records {
		return st, false
	}
	due := t.producers[h.producer-t.firstProducer].dues.find(number / records)
	return stamp{run: st.run, producer: h.producer, sequence: number, due: due}, true
}
