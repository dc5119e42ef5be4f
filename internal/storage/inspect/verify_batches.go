package inspect

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"slices"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// This file checks the batches of one log file, and finds the next good one behind damage.

// step reads the batch at a position and returns the position of the next one. done means that no
// batch follows.
func (v *verifier) step(at int) (to int, done bool) {
	v.position = at
	b, _, err := record.Next(v.b[at:])
	if err == nil {
		err = checkRecords(b)
		if isReadable(err) {
			v.noteUnchecked(b, err)
			v.batch(b, at)
			return at + len(b), false
		}
		if record.CRC32C(b[coveredAt:]) == b.CRC() {
			v.reportDamaged(BadRecords, at, at+len(b), "%v", err)
			return at + len(b), false
		}
	}
	if e, _, err := next(v.b[at:]); err == nil && e.Old != nil && e.Old.CheckSum() == nil {
		if err := e.check(); !isReadable(err) {
			v.reportDamaged(BadRecords, at, at+len(e.Old), "%v", err)
		} else {
			v.noteUnchecked(e.Header, err)
			v.old(&e, at)
		}
		return at + len(e.Old), false
	}
	size := len(b)
	if to = at + size; size == 0 || (to < len(v.b) && !v.begins(to, 0) && !zeros(v.b[to:])) {
		to = v.resume(at + 1)
	} else if !v.begins(to, 0) || record.Batch(v.b[to:]).BaseOffset() != b.NextOffset() {
		// A corrupt length may happen to end in free space, or at bytes that look like a header.
		next := v.resume(at + 1)
		if _, _, ok := mendHeader(v.b[at:next]); ok || (next < to && followsInside(b, v.b[next:], to-next)) {
			to = next
		}
	}
	if to == len(v.b) && zeros(v.b[at:]) {
		v.out.Allocated += int64(len(v.b) - at)
		return at, true // end checks whether there were batches once
	}
	v.unreadable(b, at, to)
	return to, false
}

// followsInside reports whether the whole batch at the start of rest is part of the log, although
// the length of a damaged batch includes its first bytes. Otherwise it may be the value of a
// record.
func followsInside(damaged record.Batch, rest []byte, included int) bool {
	b, _, err := record.Next(rest)
	return err == nil && (b.BaseOffset() == damaged.NextOffset() || len(b) > included)
}

// unreadable reports the bytes between two good batches, or behind the last one. b is a batch with
// a wrong checksum, or nil.
func (v *verifier) unreadable(b record.Batch, at, to int) {
	p := v.b[at:to]
	if b != nil && len(b) == len(p) {
		if c, detail, ok := mendFlip(b); ok {
			v.reportMendable(BitFlip, at, c, detail)
			v.batch(patched(b, c), at)
			return
		}
	} else if c, detail, ok := mendHeader(p); ok {
		v.reportMendable(BadHeader, at, c, detail)
		v.batch(patched(p, c), at)
		return
	}
	switch {
	case v.last() && v.next >= v.out.Folder.Durable && zeros(v.b[to:]):
		v.reportDamaged(TornTail, at, to, "%d bytes behind the last whole batch are not a batch: an interrupted write", len(p))
		if v.begins(at, v.next) {
			v.endLostRange(record.Batch(p).NextOffset())
			v.pending = len(v.out.Damages) - 1 // no good batch follows
		}
	case zeros(p):
		v.reportDamaged(Zeros, at, to, "%d zero bytes between two batches", len(p))
	case b != nil && len(b) == len(p):
		v.reportDamaged(Checksum, at, to, "the batch of %s has checksum %08x, its bytes %08x",
			span(b.BaseOffset(), b.NextOffset()), b.CRC(), record.CRC32C(b[coveredAt:]))
		v.noteDamagedBatch(b)
	default:
		v.reportDamaged(Checksum, at, to, "%d bytes are not a batch", len(p))
	}
}

// checkRecords checks a batch and its records.
func checkRecords(b record.Batch) error {
	return b.Check(&record.CheckOptions{MaxRaw: checkLimits.MaxRaw, MaxHeld: checkLimits.MaxHeld})
}

// isReadable reports whether a check of records has found no damage. A batch that is too large to
// be decompressed here counts as good.
func isReadable(err error) bool { return err == nil || record.IsTooLarge(err) }

// noteUnchecked counts a batch whose check has ended at a limit. err may be nil.
func (v *verifier) noteUnchecked(b record.Batch, err error) {
	if err == nil {
		return
	}
	if v.out.tooLarge++; v.out.tooLarge == 1 {
		v.out.firstTooLarge = fmt.Errorf("%s: %w", span(b.BaseOffset(), b.NextOffset()), err)
	}
}

// begins reports whether a batch can begin at a position. It checks only that the header is
// possible and that its offset is not below from.
func (v *verifier) begins(at int, from int64) bool {
	p := v.b[at:]
	if len(p) < record.HeaderSize {
		return false
	}
	b := record.Batch(p)
	return b.Magic() == 2 && b.Size() >= record.HeaderSize && b.BaseOffset() >= max(from, v.base) &&
		b.BaseOffset()-v.base <= math.MaxInt32 && b.LastOffsetDelta() >= 0
}

// resume returns the position of the first whole batch at or after a position, or the end of the
// file. resyncLeft bounds its work.
func (v *verifier) resume(at int) int {
	to := v.resumeBatch(at)
	last := min(at+len(trimZeros(v.b[at:to])), to-record.LegacyHeaderSize)
	for ; at <= last; at++ { // an old entry may come first
		old, _, err := record.NextLegacy(v.b[at:])
		if err != nil || old.LastOffset() < v.next || old.LastOffset() >= v.nextBase || old.LastOffset()-v.base > math.MaxInt32 {
			continue
		}
		if v.resyncLeft -= int64(len(old)); v.resyncLeft < 0 {
			break
		}
		if old.CheckSum() == nil {
			return at
		}
	}
	return to
}

func (v *verifier) resumeBatch(at int) int {
	for ; at+record.HeaderSize <= len(v.b); at++ {
		i := bytes.IndexByte(v.b[at+magicAt:], 2)
		if i < 0 {
			break
		}
		at += i
		if !v.begins(at, v.next) {
			continue
		}
		b, _, err := record.Next(v.b[at:])
		if err != nil {
			continue
		}
		if v.resyncLeft -= int64(len(b)); v.resyncLeft < 0 {
			break
		}
		if b.CheckHeader() == nil {
			return at
		}
	}
	return len(v.b)
}

// batch adds a whole batch to the log, if it fits there.
func (v *verifier) batch(b record.Batch, at int) {
	to := at + len(b)
	after := int64(-1) // the offset of the following batch
	var afterEpoch int32 = -1
	if to < len(v.b) && v.begins(to, 0) {
		h := record.Batch(v.b[to:])
		after, afterEpoch = h.BaseOffset(), h.LeaderEpoch()
	} else if !v.last() {
		after = v.nextBase
	} else if v.out.Folder.Durable > 0 {
		after = v.out.Folder.Durable
	}
	size := int64(b.LastOffsetDelta()) + 1
	// The batch fits between its neighbours if it gets the expected offset.
	fits := v.next+size == after
	switch base := b.BaseOffset(); {
	case base != v.next && fits && v.pending < 0:
		fixed := binary.BigEndian.AppendUint64(nil, uint64(v.next))
		v.reportMendable(BadOffset, at, patch{0, fixed}, fmt.Sprintf("the batch has offset %d, but offset %d fits between its neighbours", base, v.next))
		b = patched(b, patch{0, fixed})
	case base < v.next:
		v.dropMisplaced(at, to, fmt.Sprintf("%s again, although the log is at offset %d", span(base, b.NextOffset()), v.next))
		return
	case base == v.next && v.pending >= 0 && at > 0 && b.NextOffset() < after && v.pendingClass != DupOffset:
		// Only a duplicate has no offsets of its own.
		v.dropMisplaced(at, to, fmt.Sprintf("%s directly behind damage, but the log continues at offset %d", span(base, b.NextOffset()), after))
		return
	case b.LastOffset() >= v.nextBase || b.LastOffset()-v.base > math.MaxInt32:
		v.dropMisplaced(at, to, fmt.Sprintf("%s within the next segment, which begins at offset %d", span(base, b.NextOffset()), v.nextBase))
		return
	case base > v.next && v.pending < 0 && !v.hasOffsetGaps():
		v.report(Damage{File: v.path, Position: int64(at), Class: Hole, From: v.next, To: base, Detail: fmt.Sprintf("offset %d follows %d", base, v.next-1)})
		v.incomplete = true
		v.fill(&v.pieces, v.base, base, b.LeaderEpoch())
	case v.pending >= 0:
		v.fill(&v.pieces, v.base, b.BaseOffset(), b.LeaderEpoch())
	}
	v.endLostRange(b.BaseOffset())
	if right := v.rightEpoch(b, afterEpoch); right != b.LeaderEpoch() {
		fixed := binary.BigEndian.AppendUint32(nil, uint32(right))
		v.reportMendable(BadEpoch, at, patch{epochAt, fixed}, fmt.Sprintf("leader epoch %d, but %d fits between its neighbours", b.LeaderEpoch(), right))
		b = patched(b, patch{epochAt, fixed})
	}
	v.accept(b, at)
}

// dropMisplaced leaves out a whole batch whose offsets are taken. It may be a duplicate, or have a
// corrupt base offset. In a log without gaps, the missing offsets then show its place. In any other
// log, all the offsets up to the next good batch count as lost.
func (v *verifier) dropMisplaced(from, to int, detail string) {
	v.patches = nil
	if v.hasOffsetGaps() {
		v.reportDamaged(DupOffset, from, to, "%s", detail)
		return
	}
	v.report(Damage{File: v.path, Position: int64(from), Class: DupOffset, From: v.next, To: v.next, Detail: detail})
	v.offsets.skip(to)
}

// rightEpoch returns the leader epoch of a batch, or a correction if it is out of order. No
// checksum covers that field. If the next batch has a lower epoch, the checkpoint decides which of
// the two is wrong. after is the epoch of the next batch in the segment, or -1.
func (v *verifier) rightEpoch(b record.Batch, after int32) int32 {
	own, listed := b.LeaderEpoch(), int32(-1)
	if !v.epochsBad {
		listed = v.epochs.At(b.BaseOffset())
	}
	if v.patches != nil && own < listed && (after < 0 || listed <= after) {
		return listed // the damage that a patch corrects may have reached this field, too
	}
	if own == v.epoch || (own > v.epoch && own == listed) {
		return own
	}
	if after < 0 {
		after = v.epochOfNextSegment()
	}
	if after < max(v.epoch, 0) {
		after = math.MaxInt32
	}
	switch {
	case v.epoch < own && own <= after:
		return own
	case max(v.epoch, listed) < 0 && own > after: // the first batch of a log without a checkpoint
		return after
	}
	return max(v.epoch, min(listed, after))
}

// epochOfNextSegment returns the leader epoch of the first batch behind the current segment, or -1.
func (v *verifier) epochOfNextSegment() int32 {
	bases := v.out.Folder.Bases
	first, _ := slices.BinarySearch(bases, v.base+1)
	for _, base := range bases[first:] {
		f, err := v.fs.OpenFile(segment.Path(v.out.Folder.Path, base, ".log"), os.O_RDONLY, 0)
		if err != nil {
			continue // the check of that segment reports the error
		}
		h := make(record.Batch, record.HeaderSize)
		n, _ := f.ReadAt(h, 0)
		_ = f.Close() // it was only read
		if n == len(h) && h.Magic() == 2 && h.BaseOffset() >= base {
			return h.LeaderEpoch()
		}
	}
	return -1
}

// old adds a whole entry of format 0 or 1 to the log. Such an entry has no leader epoch and shows
// no sign of compaction, so from here on offsets may be missing.
func (v *verifier) old(e *Entry, at int) {
	first, last := e.Header.BaseOffset(), e.Old.LastOffset()
	problem := ""
	switch {
	case first < v.next:
		problem = fmt.Sprintf("%s again, although the log is at offset %d", span(first, last+1), v.next)
	case last >= v.nextBase:
		problem = fmt.Sprintf("%s within the next segment, which begins at offset %d", span(first, last+1), v.nextBase)
	}
	if problem != "" {
		v.report(Damage{File: v.path, Position: int64(at), Class: DupOffset, From: v.next, To: v.next, Detail: problem})
		v.offsets.skip(at + len(e.Old))
		return
	}
	v.compacted = true
	if v.pending >= 0 {
		v.fill(&v.pieces, v.base, first, v.epoch)
	}
	v.endLostRange(first)
	v.out.Batches++
	v.out.Bytes += int64(len(e.Old))
	v.keep(at, at+len(e.Old))
	v.checkSnapshots(first)
	v.offsets.see(e.Header, at)
	v.times.see(e.Header)
	v.next, v.lastWhole = last+1, at+len(e.Old)
	v.out.Next = v.next
}

// hasOffsetGaps reports whether offsets may be missing. If the log is not known to be compacted,
// its batches show it: some have fewer records than offsets.
func (v *verifier) hasOffsetGaps() bool {
	if v.compacted || v.looked {
		return v.compacted
	}
	v.looked = true
	for _, base := range v.out.Folder.Bases {
		// walk reports a file or a page that cannot be read.
		_ = Content(v.fs, segment.Path(v.out.Folder.Path, base, ".log"), func(rest []byte) error {
			for !v.compacted {
				e, behind, err := next(rest)
				if err != nil {
					break
				}
				b := e.Header
				isThinned := b.Count() >= 0 && !RecordsLoss(b) && int64(b.Count()) < int64(b.LastOffsetDelta())+1
				if e.Old != nil {
					v.compacted = e.Old.CheckSum() == nil
				} else if b.DeleteHorizon() || isThinned {
					v.compacted = b.CheckSum() == nil
				}
				rest = behind
			}
			return nil
		})
		if v.compacted {
			break
		}
	}
	return v.compacted
}

// accept compares a good batch with the files beside the log.
func (v *verifier) accept(b record.Batch, at int) {
	v.out.Batches++
	v.out.Bytes += int64(len(b))
	v.incomplete = v.incomplete || RecordsLoss(b)
	v.out.Accepted = addAccepted(v.out.Accepted, b, v.out.Folder.LogStart)
	v.keep(at, at+len(b))
	v.epoch = b.LeaderEpoch()
	v.checkSnapshots(b.BaseOffset())
	if e := v.epochs.At(b.BaseOffset()); e >= 0 && e != v.epoch && v.epoch <= v.epochs.Latest() && !v.epochsBad {
		v.epochsBad = true
		v.reportSmall("leader-epoch-checkpoint", BadCheckpoint, fmt.Errorf("leader epoch %d at offset %d, the log has %d", e, b.BaseOffset(), v.epoch))
	}
	for ; len(v.starts) > 0 && v.starts[0].FirstOffset <= b.LastOffset(); v.starts = v.starts[1:] {
		if a := v.starts[0]; a.FirstOffset >= b.BaseOffset() && a.ProducerID != b.ProducerID() && !RecordsLoss(b) {
			v.ends = slices.DeleteFunc(v.ends, func(end index.Aborted) bool { return end == a }) // the entry is damaged
			v.endsMissing = true
		} else {
			v.commitBefore(a)
		}
	}
	v.commitBeforeEmptyAbort(b)
	needsEntry := !v.mayBeForgotten(b.ProducerID())
	aborted, ended := v.apply(b)
	v.offsets.see(b, at)
	v.times.see(b)
	if ended {
		v.aborted = append(v.aborted, aborted)
	}
	if ended && needsEntry {
		v.txns.see(v, aborted)
	}
	v.next, v.lastWhole = b.NextOffset(), at+len(b)
	v.out.Next = v.next
}
