package share

import (
	"cmp"
	"slices"
)

// Merge returns the ranges of a stored state after a change, without the records below start. Where
// ranges overlap, the higher delivery count wins, and then the higher state. A record only moves
// upwards in that order, so a repeated or late write does no harm.
//
// stored must be a result of Merge. change may be in any order and overlap. Its impossible ranges
// are ignored. Merge changes neither argument.
func Merge(stored, change []Range, start int64) []Range {
	if !ordered(change) {
		// Halving keeps the work for overlapping ranges at n log n.
		half := len(change) / 2
		if half == 0 {
			change = nil
		} else {
			change = Merge(Merge(nil, change[:half], start), change[half:], start)
		}
	}
	out := make([]Range, 0, len(stored)+len(change))
	for next := max(start, 0); ; {
		stored, change = dropBelow(stored, next), dropBelow(change, next)
		if len(stored) == 0 && len(change) == 0 {
			return slices.Clip(out)
		}
		r := firstPiece(stored, change, next)
		out, next = appendRange(out, r), r.Last+1
	}
}

// ordered reports whether all ranges are possible, ascending and without overlap.
func ordered(ranges []Range) bool {
	last := int64(-1)
	for _, r := range ranges {
		if r.First <= last || !r.possible() {
			return false
		}
		last = r.Last
	}
	return true
}

func (r Range) possible() bool {
	return 0 <= r.First && r.First <= r.Last && r.Last < maxOffset && r.State >= Available && r.State <= Archived && r.Deliveries >= 0
}

func dropBelow(ranges []Range, offset int64) []Range {
	for len(ranges) > 0 && ranges[0].Last < offset {
		ranges = ranges[1:]
	}
	return ranges
}

// firstPiece returns the merged records from offset on, up to the next edge of a range. One of the
// lists may be empty.
func firstPiece(as, bs []Range, offset int64) Range {
	a, b := Range{First: maxOffset, Last: maxOffset}, Range{First: maxOffset, Last: maxOffset}
	if len(as) > 0 {
		a = as[0]
	}
	if len(bs) > 0 {
		b = bs[0]
	}
	a.First, b.First = max(a.First, offset), max(b.First, offset)
	if cmp.Or(cmp.Compare(b.First, a.First), cmp.Compare(a.Deliveries, b.Deliveries), cmp.Compare(a.State, b.State)) < 0 {
		a, b = b, a
	}
	if a.First < b.First {
		a.Last = min(a.Last, b.First-1)
	} else {
		a.Last = min(a.Last, b.Last)
	}
	return a
}

// appendRange appends r, or extends the last range if r continues it.
func appendRange(ranges []Range, r Range) []Range {
	if n := len(ranges); n > 0 {
		if last := &ranges[n-1]; last.Last+1 == r.First && last.State == r.State && last.Deliveries == r.Deliveries {
			last.Last = r.Last
			return ranges
		}
	}
	return append(ranges, r)
}
