// Package index reads and writes the sparse indexes of one log segment in Kafka's format: .index,
// .timeindex and .txnindex. docs/format.md has their layouts under "Files of a partition".
//
// The files are caches. Use [OffsetFile] and [TimeFile] for the mapped index of a segment, and
// [ReadOffsets] and Check for a file that may be damaged.
package index

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Sizes of an entry in bytes.
const (
	OffsetEntrySize = 8
	TimeEntrySize   = 12
	TxnEntrySize    = 34
)

// Offsets is a view of the entries of an offset index. It owns nothing and is passed by value.
type Offsets struct {
	Base    int64 // offset of the segment
	Entries []byte
}

// Len is the number of entries.
func (x Offsets) Len() int { return len(x.Entries) / OffsetEntrySize }

// At returns entry i: the last offset of a batch and the position where that batch begins.
func (x Offsets) At(i int) (offset, position int64) {
	e := x.Entries[i*OffsetEntrySize:][:OffsetEntrySize]
	return x.Base + int64(binary.BigEndian.Uint32(e)), int64(binary.BigEndian.Uint32(e[4:]))
}

// Slot returns the last entry with an offset <= the given one, or low-1 if there is none. It looks
// only at entry low and later ones.
func (x Offsets) Slot(offset int64, low int) int {
	high := x.Len() // entries before low are <= offset, those from high on are > offset
	for low < high {
		mid := int(uint(low+high) / 2)
		if at, _ := x.At(mid); at <= offset {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low - 1
}

// Times is a view of the whole entries of a time index.
type Times struct {
	Base    int64
	Entries []byte
}

// Len is the number of entries.
func (x Times) Len() int { return len(x.Entries) / TimeEntrySize }

// At returns entry i.
func (x Times) At(i int) (timestamp, offset int64) {
	e := x.Entries[i*TimeEntrySize:][:TimeEntrySize]
	return int64(binary.BigEndian.Uint64(e)), x.Base + int64(binary.BigEndian.Uint32(e[8:]))
}

// Slot returns the last entry with a smaller timestamp, or -1. The first record that is not older
// than timestamp comes after the offset of that entry, and not after the offset of the next one.
func (x Times) Slot(timestamp int64) int {
	low, high := 0, x.Len()
	for low < high {
		mid := int(uint(low+high) / 2)
		if at, _ := x.At(mid); at < timestamp {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low - 1
}

// OffsetsIn returns the entries in the bytes of an offset index, without the unused space at the
// end.
func OffsetsIn(base int64, b []byte) Offsets { return Offsets{base, trim(b, OffsetEntrySize)} }

// TimesIn returns the entries in the bytes of a time index, without the unused space at the end.
func TimesIn(base int64, b []byte) Times {
	t := trim(b, TimeEntrySize)
	if len(t) == 0 && len(b) == TimeEntrySize {
		t = b // timestamp 0 at relative offset 0
	}
	return Times{base, t}
}

// CheckError describes the first bad entry of an index.
type CheckError struct {
	Entry  int // index of the entry; earlier entries are good
	Reason string
}

func (e *CheckError) Error() string { return fmt.Sprintf("index entry %d: %s", e.Entry, e.Reason) }

// Check verifies every entry. Offsets and positions ascend, and offsets lie in [base, next).
// Positions are below size and above 0, because the first batch gets no entry.
func (x Offsets) Check(next, size int64) error {
	lastOffset, lastPosition := x.Base-1, int64(0)
	for i := range x.Len() {
		offset, position := x.At(i)
		switch {
		case offset <= lastOffset || offset-x.Base > math.MaxInt32:
			return &CheckError{i, fmt.Sprintf("offset %d after %d", offset, lastOffset)}
		case position <= lastPosition:
			return &CheckError{i, fmt.Sprintf("position %d after %d", position, lastPosition)}
		case offset >= next:
			return &CheckError{i, fmt.Sprintf("offset %d, the segment ends before %d", offset, next)}
		case position >= size:
			return &CheckError{i, fmt.Sprintf("position %d, the segment has %d bytes", position, size)}
		}
		lastOffset, lastPosition = offset, position
	}
	return nil
}

// Check verifies every entry. Timestamps ascend, offsets do not descend, and offsets lie in [base,
// next).
func (x Times) Check(next int64) error {
	lastTimestamp, lastOffset := int64(-1), x.Base
	for i := range x.Len() {
		timestamp, offset := x.At(i)
		switch {
		case timestamp <= lastTimestamp:
			return &CheckError{i, fmt.Sprintf("timestamp %d after %d", timestamp, lastTimestamp)}
		case offset < lastOffset:
			return &CheckError{i, fmt.Sprintf("offset %d after %d", offset, lastOffset)}
		case offset >= next:
			return &CheckError{i, fmt.Sprintf("offset %d, the segment ends before %d", offset, next)}
		}
		lastTimestamp, lastOffset = timestamp, offset
	}
	return nil
}

// trim removes an incomplete entry and the zeros that were allocated ahead. No entry is all zeros:
// in .index the first batch gets none. TimesIn handles the one exception of a time index, a
// timestamp of 0 at relative offset 0.
func trim(b []byte, entrySize int) []byte {
	end := len(b) / entrySize * entrySize
	for end > 0 && b[end-1] == 0 {
		end--
	}
	return b[:(end+entrySize-1)/entrySize*entrySize]
}

func appendOffset(e []byte, relative, position uint32) {
	binary.BigEndian.PutUint32(e, relative)
	binary.BigEndian.PutUint32(e[4:], position)
}

func appendTime(e []byte, timestamp int64, relative uint32) {
	binary.BigEndian.PutUint64(e, uint64(timestamp))
	binary.BigEndian.PutUint32(e[8:], relative)
}
