package engine

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// view is a list of segments in ascending order. The last one is active. A view never changes, so
// readers use it without a lock. The view of an open log is never empty.
type view struct {
	segments []*segment.Segment
}

func (v *view) active() *segment.Segment { return v.segments[len(v.segments)-1] }

// find returns the index of the segment that contains offset, or -1 if offset is below all
// segments.
func (v *view) find(offset int64) int {
	return sort.Search(len(v.segments), func(i int) bool { return v.segments[i].Base() > offset }) - 1
}

// findOrFirst is find, but returns 0 for records that were deleted or never existed.
func (v *view) findOrFirst(offset int64) int { return max(0, v.find(offset)) }

// hasBase reports whether a segment begins at offset.
func (v *view) hasBase(offset int64) bool {
	i := v.find(offset)
	return i >= 0 && v.segments[i].Base() == offset
}

// findSealed returns the index at which the list has a group of sealed segments, or -1.
func (v *view) findSealed(group []*segment.Segment) int {
	at := slices.Index(v.segments, group[0])
	if at < 0 || at+len(group) >= len(v.segments) || !slices.Equal(v.segments[at:at+len(group)], group) {
		return -1
	}
	return at
}

// nextBase returns an upper limit for the end offset of the segment at index i.
func (v *view) nextBase(i int) int64 {
	if i+1 < len(v.segments) {
		return v.segments[i+1].Base()
	}
	return v.segments[i].NextOffset()
}

func (v *view) bases() []int64 {
	list := make([]int64, len(v.segments))
	for i, s := range v.segments {
		list[i] = s.Base()
	}
	return list
}

func (v *view) size() (bytes int64) {
	for _, s := range v.segments {
		bytes += s.Size()
	}
	return bytes
}

// segmentList holds the segments of an open log, each with its transaction index. A change makes a
// new slice or appends beyond the length of all earlier views, so a view never changes. Log.mu
// guards the list. Segments are added and removed only under Log.work, so its holder may read the
// view without Log.mu.
type segmentList struct {
	view
	txns      []txnIndex         // one for each segment
	unflushed []*segment.Segment // the sealed segments that were not synced yet
}

// newView returns the current segments for readers.
func (sl *segmentList) newView() *view { return &view{slices.Clip(sl.segments)} }

// add appends a segment. If t has no index, the segment has no aborted transactions yet.
func (sl *segmentList) add(s *segment.Segment, t txnIndex) {
	sl.segments = append(sl.segments, s)
	sl.txns = append(sl.txns, t)
}

// seal ends the appends to the last segment. The next flush syncs it.
func (sl *segmentList) seal() {
	sl.active().Seal()
	sl.unflushed = append(sl.unflushed, sl.active())
}

// replace puts one segment in the place of n synced segments that begin at index at.
func (sl *segmentList) replace(at, n int, s *segment.Segment, t txnIndex) {
	sl.segments = slices.Concat(sl.segments[:at], []*segment.Segment{s}, sl.segments[at+n:])
	sl.txns = slices.Concat(sl.txns[:at], []txnIndex{t}, sl.txns[at+n:])
}

// drop removes the first n segments and returns them.
func (sl *segmentList) drop(n int) []*segment.Segment {
	gone := sl.segments[:n:n]
	sl.segments, sl.txns = slices.Clone(sl.segments[n:]), slices.Clone(sl.txns[n:])
	sl.forgetUnflushed(gone)
	return gone
}

// unsynced returns the segments that may have records which were not synced.
func (sl *segmentList) unsynced() []*segment.Segment {
	return append(slices.Clone(sl.unflushed), sl.active())
}

// forgetUnflushed notes that sealed segments need no further sync.
func (sl *segmentList) forgetUnflushed(sealed []*segment.Segment) {
	if n := len(sealed); n <= len(sl.unflushed) && slices.Equal(sl.unflushed[:n], sealed) {
		sl.unflushed = slices.Delete(sl.unflushed, 0, n) // after a recovery these may be all segments
		return
	}
	sl.unflushed = slices.DeleteFunc(sl.unflushed, func(s *segment.Segment) bool { return slices.Contains(sealed, s) })
}

// errNoBatch means that there is no batch from the offset up to the end of the log, because
// compaction has removed them.
var errNoBatch = errors.New("no batch")

// headerAt reads the header of the batch that contains offset, or of the first batch above it. For
// an entry of format 0 or 1 it returns the result of record.LegacyBatch.Header. It blocks.
func (v *view) headerAt(offset int64) (record.Batch, error) {
	for i := v.findOrFirst(offset); i < len(v.segments); i++ {
		s, err := v.segments[i].Slice(max(offset, v.segments[i].Base()), math.MaxInt64, record.HeaderSize, true, true)
		if err != nil {
			return nil, err
		}
		if s.Length == 0 {
			s.Release()
			continue
		}
		h := make(record.Batch, record.HeaderSize)
		_, err = s.ReadAt(h, 0)
		if h.Magic() < 2 {
			h, err = legacyHeader(s)
		}
		s.Release()
		return h, err
	}
	return nil, fmt.Errorf("%w at or above offset %d", errNoBatch, offset)
}

// legacyHeader returns a header for the entry of format 0 or 1 at the start of a slice. The slice
// must contain the whole entry.
func legacyHeader(s vfs.Slice) (record.Batch, error) {
	p := make([]byte, s.Length)
	if _, err := s.ReadAt(p, 0); err != nil && err != io.EOF {
		return nil, err
	}
	b, _, err := record.NextLegacy(p)
	if err != nil {
		return nil, err
	}
	return b.Header(record.Limits{}), nil
}
