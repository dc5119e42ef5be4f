package share

import "slices"

// A log may lose records that a group has got, for example in an unclean election. New records then
// get their offsets, and the stored state would hide them. So a new leader compares the state with
// its log, as a consumer does (KIP-320). It tells the coordinator where the stored leader epoch
// ends in its log, and the coordinator forgets all records from there on.
//
// The request is a write whose only range has a negative delivery count. The coordinator of release
// 0.3.0 ignores that range.

// truncationCount is the delivery count that marks a write as a result of Truncation.
const truncationCount = -1

// Truncation returns a write that makes the coordinator forget all records at offset end and above.
// The argument summary is the stored state that the new leader has got from OpSummarize. The
// argument end is the offset at which summary.LeaderEpoch ends in the log of the new leader. The
// write has no effect if another leader has read the state in the meantime.
func Truncation(summary State, end int64) State {
	return State{StateEpoch: summary.StateEpoch, Start: NoOffset, Complete: summary.LeaderEpoch,
		Ranges: []Range{{First: end, Last: end, Deliveries: truncationCount}}}
}

// End returns the offset behind all records that the state knows, or NoOffset.
func (s *State) End() int64 {
	if n := len(s.Ranges); n > 0 {
		return max(s.Start, s.Ranges[n-1].Last+1)
	}
	return s.Start
}

// asTruncation is the opposite of Truncation.
func (s *State) asTruncation() (leaderEpoch int32, end int64, ok bool) {
	if s.Start != NoOffset || len(s.Ranges) != 1 || s.Ranges[0].Deliveries != truncationCount || s.Ranges[0].First < 0 {
		return 0, 0, false
	}
	return s.Complete, s.Ranges[0].First, true
}

// truncate removes the records from end on, if the state has any. It then stores the epoch of the
// requesting leader, so that a repeated request about an earlier epoch changes nothing.
func (s *Shard) truncate(k Key, e *entry, end int64, leaderEpoch int32) {
	if e.End() <= end {
		return
	}
	next := State{StateEpoch: e.StateEpoch, LeaderEpoch: leaderEpoch, Start: min(e.Start, end)}
	for _, r := range e.Ranges {
		if r.Last = min(r.Last, end-1); r.First > r.Last {
			break
		}
		next.Ranges = append(next.Ranges, r)
		if r.State.final() {
			next.Complete += int32(r.Last - r.First + 1)
		}
	}
	next.Ranges = slices.Clip(next.Ranges)
	s.update(e, next)
	e.snapshotEpoch++
	s.emitSnapshot(k, e) // an update cannot lower the start
}
