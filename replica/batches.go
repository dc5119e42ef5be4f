package replica

import (
	"fmt"
	"io"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// This file finds the batches that a leader sends to a follower. It needs only the log.

// firstBatch returns the start of the log, and the base offset of the first batch that a follower
// may need. That batch holds the start of the log or, if the follower has no records, the end of
// the follower's log. In an empty log it is the start.
//
// It may wait for the disk, but not if the follower continues behind the start of the log. After an
// election that is true for nearly all followers, and the oldest records are seldom in memory.
func firstBatch(log *engine.Log, at *peer.Position) (start, first int64, err error) {
	if err := log.Ready(); err != nil {
		return -1, -1, err
	}
	start = log.LogStart()
	first, end := start, log.LogEnd()
	if at.LastFetchedEpoch < 0 && at.LogEnd < end {
		first = max(start, at.LogEnd)
	}
	if first == 0 || first == end || (at.LastFetchedEpoch >= 0 && at.LogEnd > start) {
		return start, first, nil
	}
	s, err := log.Read(first, end, 0, true, true)
	if err != nil {
		return -1, -1, err
	}
	defer s.Release()
	if s.Length == 0 { // the log ends with a gap
		return start, first, nil
	}
	length, first, _, err := wholeBatches(s, first)
	if err == nil && length == 0 {
		_, first, _, err = legacyBatches(log, s, first, 0, true)
	}
	return start, first, err
}

// wholeBatches returns how many bytes of a slice are whole batches, perhaps none, and their first
// offset and end. It stops before a batch that ends more than maxFrameOffsets after the offset
// from, unless that is the first batch.
func wholeBatches(s vfs.Slice, from int64) (length int, base, end int64, err error) {
	var rest []byte
	for len(rest) == 0 && length < s.Length {
		loan := s.Borrow(length) // a buffer ends with a batch
		if rest = loan.Bytes; rest == nil {
			if rest, err = bytesOf(s.Part(length, s.Length-length)); err != nil {
				return 0, 0, 0, err
			}
		}
		for len(rest) > 0 {
			b, more, err := record.Next(rest)
			if err != nil || (length > 0 && b.NextOffset()-from > maxFrameOffsets) {
				break // an incomplete batch, or one for the next frame
			}
			if length == 0 {
				base = b.BaseOffset()
			}
			length += len(b)
			end, rest = b.NextOffset(), more
		}
		loan.Return()
	}
	return length, base, end, nil
}

// clipFiller returns the part of a filler that one frame can bring to a follower whose log ends at from, or
// nil if the slice has another batch. That log may end inside the filler, and a frame spans less than 2^31 offsets.
func clipFiller(s vfs.Slice, from int64) (record.Batch, error) {
	b, err := bytesOf(s)
	if err != nil || !record.Batch(b).IsFiller() {
		return nil, err
	}
	return filler.Clip(b, batchcheck.Range{From: from, To: from + maxFrameOffsets}), nil
}

func bytesOf(s vfs.Slice) ([]byte, error) {
	if b := s.Bytes(); b != nil {
		return b, nil
	}
	b := make([]byte, s.Length)
	if _, err := s.ReadAt(b, 0); err != nil && err != io.EOF {
		return nil, err
	}
	return b, nil
}

// legacyBatches converts the entries of formats 0 and 1 at the start of a slice to batches of
// format 2: as many as fit into room, but at least one. They get the leader epoch that the log has
// for their offsets, because epochs must not go down in a log. Without wait it returns
// segment.ErrCold, because the entries may have to be decompressed.
func legacyBatches(log *engine.Log, s vfs.Slice, from int64, room int, wait bool) (batches []byte, base, end int64, err error) {
	if s.Length == 0 {
		return nil, 0, 0, nil
	}
	if !wait {
		return nil, 0, 0, segment.ErrCold
	}
	rest, err := bytesOf(s)
	if err != nil {
		return nil, 0, 0, err
	}
	var u record.Upgrader
	for {
		entry, more, err := record.NextLegacy(rest)
		if err != nil || (len(batches) > 0 && (len(batches)+len(entry) > room || entry.LastOffset()-from >= maxFrameOffsets)) {
			return batches, base, end, nil // the end, another format, or an incomplete entry
		}
		if err := entry.CheckSum(); err != nil {
			log.Changed(entry.LastOffset(), err)
			return nil, 0, 0, err
		}
		out, b, err := u.Append(batches, entry, log.Limits())
		if err != nil && len(batches) > 0 {
			return batches, base, end, nil // the next frame begins with this entry
		} else if err != nil {
			return nil, 0, 0, unsendableError{fmt.Errorf("an entry of an old message format cannot be converted: %w; "+
				"raise max.message.bytes or remove it with millrace topic trim", err)}
		}
		epoch, err := log.EpochAt(b.BaseOffset())
		if err != nil {
			return nil, 0, 0, err
		}
		b.Stamp(b.BaseOffset(), epoch)
		if len(batches) == 0 {
			base = b.BaseOffset()
		}
		batches = out
		end = b.NextOffset()
		rest = more
	}
}
