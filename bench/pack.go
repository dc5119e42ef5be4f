package bench

import (
	"fmt"
	"math"

	"github.com/millrace/millrace/wire/record"
)

// Packed batches are compressed in advance. Compressing a batch costs more than all the broker's
// work on it, so a generator that compressed every batch would measure itself. A compressed batch
// cannot be patched either. If no record has to carry its due time, each thread compresses a few
// batches in advance and sends them repeatedly. The records identify their batch among these. The
// header identifies its use. It is not compressed, and brokers leave these fields unchanged in
// batches without a producer id:
//
// header: producer epoch = producer, base sequence = lower 32 bits of the first record's number
//
//	record: producer = packedProducer, sequence = number modulo the records of all packed batches,
//	        due = 0
//
// The header shows when a batch is lost, repeated or late. The records show when they are in the
// wrong batch.
const (
	packedProducer = -1
	// half a megabyte with batches of 64 KB, which stays in the processor's cache
	packedBatches = 16
)

// packed reports whether batches are compressed in advance.
func (s *Spec) packed() bool {
	return s.Mode == "raw" && s.Codec != "none" && s.Consume == "after" && s.Keys == "none" && !s.Idempotent && s.PayloadFile == "" &&
		s.topics()*s.Producers <= math.MaxInt16
}

// packedRecords returns the number of records in all packed batches, or 0 when each batch is built
// again.
func (s *Spec) packedRecords() int64 {
	if !s.packed() {
		return 0
	}
	return int64(packedBatches * s.BatchRecords)
}

// pack turns the template into a compressed batch. Afterwards only its header changes.
func (t *template) pack(run uint64, number int) error {
	first := int64(number * len(t.records))
	frame, err := t.ready(&batchFields{producerID: -1, stamp: stamp{run: run, producer: packedProducer, sequence: first}}, new(sealer))
	if err != nil {
		return fmt.Errorf("pack a batch of %s: %w", t.codec, err)
	}
	t.frame = frame
	t.coded = nil
	t.builder = record.Builder{}
	t.records = nil
	t.codec, t.packed = record.None, true
	t.patched = newPatchSum(frame[t.at.batch+batchAttributes:], [][2]int{{batchBaseTimestamp - batchAttributes, batchCount - batchAttributes}}, shifts{})
	return nil
}

// packedHeader holds the identity of the current batch from its header.
type packedHeader struct {
	baseOffset int64
	producer   int32
	first      int32
}

// startBatch must be called before the records of a batch are verified.
func (t *tracker) startBatch(b record.Batch) {
	t.header = packedHeader{b.BaseOffset(), int32(b.ProducerEpoch()), b.BaseSequence()}
}

// unpacked completes the stamp of a packed record with the producer and the number. ok is false if
// the record is not packed or belongs to another batch.
func (t *tracker) unpacked(st stamp, offset int64) (_ stamp, ok bool) {
	h := &t.header
	if st.producer != packedProducer || !t.writes(h.producer) {
		return st, false
	}
	// The header has only the lower 32 bits. The number is the matching one that is nearest to the
	// expected number.
	next := t.producers[h.producer-t.firstProducer].next
	number := next + int64(h.first-int32(next)) + offset - h.baseOffset
	ok = number >= 0 && st.sequence == number%t.packed
	st.producer, st.sequence = h.producer, number
	return st, ok
}
