// Package batchcheck decides which batches of a log file are the ones that were written.
//
// The checksum of a batch covers neither its base offset nor its leader epoch. So a batch is also
// compared with its neighbours, and with the leader epochs of its log. A gap between two batches is
// never damage by itself, because compaction leaves gaps. In a log without gaps, each changed base
// offset makes a batch overlap a neighbour.
package batchcheck

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/wire/record"
)

// Range is the offsets from From up to To, exclusive.
type Range struct{ From, To int64 }

func (r Range) String() string { return fmt.Sprintf("offsets %d to %d", r.From, r.To-1) }

// Overlaps reports whether two ranges have an offset in common.
func (r Range) Overlaps(other Range) bool { return max(r.From, other.From) < min(r.To, other.To) }

// Epochs tells the leader epochs of a log.
type Epochs interface {
	// At returns the leader epoch of the record at an offset, or -1 if it is unknown.
	At(offset int64) int32
}

// NoEpochs are the Epochs of a reader that knows none.
type NoEpochs struct{}

// At returns -1.
func (NoEpochs) At(int64) int32 { return -1 }

// Header is the place of a batch in its log. The zero value is a batch that is unknown.
type Header struct {
	Base, Next int64
	Epoch      int32 // -1 for an entry of format 0 or 1
	Known      bool
}

// HeaderOf returns the place of a batch, or of a result of record.LegacyHeader.
func HeaderOf(b record.Batch) Header {
	return Header{b.BaseOffset(), b.NextOffset(), b.LeaderEpoch(), true}
}

// Overlaps reports whether the offsets of a batch reach into the following one.
func (h Header) Overlaps(after Header) bool { return after.Known && h.Next > after.Base }

// Continues reports whether a batch directly follows another one in the same leader epoch.
func (h Header) Continues(before Header) bool {
	return before.Known && h.Base == before.Next && h.Epoch == before.Epoch
}

// Fits returns an error if a batch does not belong between its neighbours. before.Next is a lower
// limit for its offsets also if that batch is unknown, and end is an upper limit.
func (h Header) Fits(before, after Header, end int64, epochs Epochs) error {
	switch {
	case h.Base < before.Next || h.Next > end || h.Next <= h.Base:
		return fmt.Errorf("a batch has the offsets %d to %d, where only those from %d to %d can be", h.Base, h.Next-1, before.Next, end-1)
	case h.Base != before.Next && h.Overlaps(after):
		return fmt.Errorf("a batch has the offsets %d to %d, but the next one begins at %d", h.Base, h.Next-1, after.Base)
	// The file with the leader epochs has no checksum either, so the neighbours count for more.
	case before.Known && h.Epoch == before.Epoch, after.Known && h.Epoch == after.Epoch:
		return nil
	case before.Known && after.Known && before.Epoch < h.Epoch && h.Epoch < after.Epoch:
		return nil
	case h.Epoch == record.NoLeaderEpoch:
		return nil
	}
	if want := epochs.At(h.Next - 1); want >= 0 && want != h.Epoch {
		return fmt.Errorf("the batch at offset %d has the leader epoch %d instead of %d", h.Base, h.Epoch, want)
	}
	return nil
}

// ErrSum means that the checksum of a batch does not match its bytes.
var ErrSum = errors.New("checksum does not match")

// sumFrom is the position in a batch of format 2 at which the bytes of its checksum begin.
const sumFrom = 21

// Sum verifies the checksum of a whole batch, or of an entry of format 0 or 1.
func Sum(raw []byte) error {
	if b := record.Batch(raw); b.Magic() == 2 {
		if sumOfColdBytes(b[sumFrom:]) != b.CRC() {
			return ErrSum
		}
		return nil
	}
	if record.LegacyBatch(raw).CheckSum() != nil {
		return ErrSum
	}
	return nil
}

// Next splits the first batch or entry of format 0 or 1 off p, and verifies its checksum. h is the
// batch itself, or a header for the entry. The error is io.EOF or io.ErrUnexpectedEOF at the end.
func Next(p []byte) (h record.Batch, raw, rest []byte, err error) {
	b, rest, err := record.Next(p)
	if err == nil {
		return b, b, rest, Sum(b)
	}
	if !errors.Is(err, record.ErrBatch) {
		return nil, nil, nil, err
	}
	entry, rest, err := record.NextLegacy(p)
	if err == nil {
		err = Sum(entry)
	}
	if err != nil {
		return nil, nil, nil, err
	}
	return entry.Header(record.Limits{}), entry, rest, nil
}
