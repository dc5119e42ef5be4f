package fetch

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire/record"
)

// A log records a loss as batches that take the place of the lost records (record.Batch.MarksLoss).
// A backup, a link or a mirror may have the last copy of those records, so all three follow one rule:
// where the source has such a batch and the copy has records, the copy keeps its records and says so.
// They apply the rule to the fetched batches before they replace or truncate anything.
//
// Two properties of fillers matter to every copy. A filler need not begin or end where a batch of the
// copy does. And its leader epoch is 0 if the source has lost its list of epochs, too, so a diverging
// epoch proves nothing while the source has a filler in place of the copy's last batch.

// IsOwnClient reports whether a client ID is that of Millrace's commands, console or links, which
// get all fillers and the reports of losses. The tools of earlier releases have the same IDs.
func IsOwnClient(id string) bool {
	return id == "millrace-cli" || id == "millrace-console" || strings.HasPrefix(id, "millrace-link-")
}

// Range is the offsets from From up to To, exclusive.
type Range struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// RangeOf returns the offsets of a batch. It reads only the header.
func RangeOf(b record.Batch) Range { return Range{b.BaseOffset(), b.NextOffset()} }

func (r Range) String() string { return fmt.Sprintf("offsets %d to %d", r.From, r.To-1) }

// Intersect returns the offsets that both ranges have, and whether there are any.
func (r Range) Intersect(other Range) (Range, bool) {
	both := Range{max(r.From, other.From), min(r.To, other.To)}
	return both, both.From < both.To
}

// AddRange adds a range to a sorted list, and merges the ranges that touch. It leaves the old list
// unchanged.
func AddRange(list []Range, added Range) []Range {
	var result []Range
	for _, r := range list {
		if r.To < added.From || r.From > added.To {
			result = append(result, r)
		} else {
			added = Range{min(r.From, added.From), max(r.To, added.To)}
		}
	}
	i := slices.IndexFunc(result, func(r Range) bool { return r.From > added.To })
	if i < 0 {
		i = len(result)
	}
	return slices.Insert(result, i, added)
}

// Copy describes the offsets of a copy.
type Copy struct {
	Start, End int64
	// Filled has the sorted ranges in which the copy itself has only batches that mark a loss.
	Filled []Range
}

// MustKeep is the rule. It reports whether b, a batch of the source, marks a loss at offsets where the
// copy may have records, and returns the first such range. It reads only the header of b.
func (c Copy) MustKeep(b record.Batch) (Range, bool) {
	kept, overlaps := RangeOf(b).Intersect(Range{c.Start, c.End})
	if !b.MarksLoss() || !overlaps {
		return Range{}, false
	}
	for _, filled := range c.Filled {
		if filled.From <= kept.From {
			kept.From = max(kept.From, filled.To)
		} else {
			kept.To = min(kept.To, filled.From)
		}
	}
	return kept, kept.From < kept.To
}

// Lacks reports whether b, a batch of the source, has records at offsets that the copy has filled. That
// happens if the source has got its records back after the copy took the filler.
func (c Copy) Lacks(b record.Batch) bool {
	return !b.MarksLoss() && b.Count() > 0 && slices.ContainsFunc(c.Filled, func(filled Range) bool {
		_, overlaps := filled.Intersect(Range{max(b.BaseOffset(), c.Start), b.NextOffset()})
		return overlaps
	})
}

// LossAtEnd is the result of CompareLoss.
type LossAtEnd uint8

const (
	// NoLoss means that no filler is involved, so the caller compares the batches as usual.
	NoLoss LossAtEnd = iota
	// LostInBoth means that both logs have lost the copy's last offset. The copy can continue.
	LostInBoth
	// LostInSource means that the copy keeps records which the source has lost. It can continue,
	// because the source has not reused the offsets.
	LostInSource
	// LostInCopy means that the copy ends with a loss which the source no longer has.
	LostInCopy
)

// CompareLoss compares the last batch of a copy with theirs, the first batch that the source sends for
// the copy's last offset. ourMark is the result of MarksLoss for the copy's batch. Checksums and leader
// epochs of fillers are not compared, because the source may fill the same offsets in other ways later.
func CompareLoss(ourMark bool, end int64, theirs record.Batch) LossAtEnd {
	switch theirMark := theirs.MarksLoss() && theirs.BaseOffset() < end; {
	case ourMark && theirMark:
		return LostInBoth
	case theirMark:
		return LostInSource
	case ourMark:
		return LostInCopy
	}
	return NoLoss
}

// Fit returns the batch that a copy appends for b, which ends after the copy's end. That is b itself
// unless it marks a loss. A filler loses its offsets below the end, and both kinds of mark get at least
// the copy's last leader epoch, because the epochs of a log never fall. Fit does not change b.
func Fit(b record.Batch, end int64, lastEpoch int32) record.Batch {
	switch {
	case !b.MarksLoss() || (b.BaseOffset() >= end && b.LeaderEpoch() >= lastEpoch):
		return b
	case b.IsFiller():
		return record.AppendFiller(nil, max(b.BaseOffset(), end), b.NextOffset(), max(b.LeaderEpoch(), lastEpoch))
	}
	marker := slices.Clone(b)
	marker.Stamp(b.BaseOffset(), max(b.LeaderEpoch(), lastEpoch))
	return marker
}
