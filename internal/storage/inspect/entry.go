package inspect

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/wire/record"
)

// Entry is a batch of a log file, or an entry of message format 0 or 1, which Kafka wrote before
// 0.11. Such entries stay in a log for ever.
type Entry struct {
	// Header is the whole batch. For an old entry it is only a header with the offsets, codec,
	// timestamps and number of records.
	Header   record.Batch
	Old      record.LegacyBatch // nil in format 2
	Position int64
}

// The tools do not know the settings of a topic. A check goes as far as a topic with a
// max.message.bytes of 128 MiB allows, which is above the default limit for a request. A dump needs
// the records, so it reads whatever any topic may have accepted.
var (
	checkLimits = record.LimitsFor(128 << 20)
	dumpLimits  = record.LimitsFor(math.MaxInt32)
)

// next reads the entry at the start of p. It returns the errors of record.Next.
func next(p []byte) (e Entry, rest []byte, err error) {
	b, rest, err := record.Next(p)
	if err == nil || len(p) <= magicAt || p[magicAt] > 1 {
		return Entry{Header: b}, rest, err
	}
	old, rest, err := record.NextLegacy(p)
	if err != nil {
		return Entry{}, rest, err
	}
	return Entry{Header: headerOf(old), Old: old}, rest, nil
}

// Positions in the header of a batch.
const (
	attributesAt = 21
	lastDeltaAt  = 23
	timesAt      = 27 // the base and the largest timestamp, then the producer and the base sequence
	countAt      = 57
)

// headerOf makes a header for an old entry. The first offset comes from the records. Without
// readable records it is the last offset.
func headerOf(old record.LegacyBatch) record.Batch {
	first := old.LastOffset()
	count := 0
	earliest := old.MaxTimestamp()
	// The caller checks the records where it needs them.
	_ = old.Iterate(checkLimits, func(r record.Record) error {
		if count == 0 {
			first, earliest = r.Offset, r.Timestamp
		}
		count++
		return nil
	})
	h := make(record.Batch, record.HeaderSize)
	h.Stamp(first, record.NoLeaderEpoch)
	binary.BigEndian.PutUint32(h[lengthAt:], uint32(len(old)-overhead))
	h[magicAt] = byte(old.Magic())
	binary.BigEndian.PutUint32(h[sumAt:], old.CRC())
	h[attributesAt+1] = byte(old.Codec())
	if old.LogAppendTime() {
		h[attributesAt+1] |= 8
	}
	binary.BigEndian.PutUint32(h[lastDeltaAt:], uint32(old.LastOffset()-first))
	binary.BigEndian.PutUint64(h[timesAt:], uint64(earliest))
	binary.BigEndian.PutUint64(h[timesAt+8:], uint64(old.MaxTimestamp()))
	for i := timesAt + 16; i < countAt; i++ { // no producer
		h[i] = 0xff
	}
	binary.BigEndian.PutUint32(h[countAt:], uint32(count))
	return h
}

// Sound reports whether the checksum is right.
func (e *Entry) Sound() bool {
	if e.Old != nil {
		return e.Old.CheckSum() == nil
	}
	return record.CRC32C(e.Header[coveredAt:]) == e.Header.CRC()
}

// Records calls f for each record. It returns the errors of record.Batch.Iterate.
func (e *Entry) Records(f func(record.Record) error) error {
	if e.Old != nil {
		return e.Old.Iterate(dumpLimits, f)
	}
	return e.Header.Iterate(dumpLimits, f)
}

// check returns an error if the checksum is wrong or the records cannot be read.
func (e *Entry) check() error {
	if e.Old == nil {
		return checkRecords(e.Header)
	}
	if err := e.Old.CheckSum(); err != nil {
		return err
	}
	return e.Old.Iterate(checkLimits, func(record.Record) error { return nil })
}
