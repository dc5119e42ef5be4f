package meta

import (
	"cmp"
	"slices"
)

// best returns the best of some logs. Of equal ones it takes the first.
func (b *ballot) best(logs candidates) *candidate {
	return slices.MaxFunc(b.withoutExceptions(logs), compareLogs)
}

// compareLogs is the order of logs: the later leader epoch wins, and then the longer log. Among equal
// ones it prefers no damage, more records of acks=1, no known loss, a disk with room, and no demotion.
func compareLogs(a, b *candidate) int {
	return cmp.Or(compareEnds(a.counted, b.counted), falseWins(a.isDamaged(), b.isDamaged()), compareEnds(a.end(), b.end()),
		falseWins(a.short, b.short), falseWins(a.full, b.full), falseWins(a.demoted, b.demoted))
}

func compareEnds(a, b EpochEnd) int {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.End, b.End))
}

func falseWins(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return 1
	}
	return -1
}

// withoutExceptions removes the logs whose last epoch and end mislead. The exceptions apply in turn, each
// to the logs that the earlier ones have left, and never to all of them.
func (b *ballot) withoutExceptions(logs candidates) candidates {
	for _, applies := range exceptions {
		logs = orAll(logs.where(func(r *candidate) bool { return !applies(b, r, logs) }), logs)
	}
	return logs
}

var exceptions = []func(b *ballot, r *candidate, rivals candidates) bool{
	isUnreadable, isAbandoned, endsBelowCommit, hasCorruptEpoch, lacksLoneRecords,
	isDamagedBeyondRepair, isContradictedSubstitute, isShorterThanWholeLog, hasDisputedGap,
}

func isUnreadable(_ *ballot, r *candidate, rivals candidates) bool {
	return r.Unreadable && rivals.any(func(a *candidate) bool { return !a.Unreadable || a.CommittedTo > r.CommittedTo })
}

// isAbandoned applies to a log from before the last unclean election, whose high watermark proves nothing.
func isAbandoned(b *ballot, r *candidate, rivals candidates) bool {
	isSince := func(a *candidate) bool { return b.LastUncleanEpoch <= a.end().Epoch && a.end().Epoch <= b.LeaderEpoch }
	return len(r.Epochs) > 0 && r.end().Epoch < b.LastUncleanEpoch && rivals.any(isSince)
}

// endsBelowCommit counts the start of a rival, too, because a log that retention has emptied has no epoch.
func endsBelowCommit(_ *ballot, r *candidate, rivals candidates) bool {
	return rivals.any(func(a *candidate) bool { return a != r && max(a.HighWatermark, a.Start) > r.counted.End })
}

func hasCorruptEpoch(b *ballot, r *candidate, rivals candidates) bool {
	return r.end().Epoch > b.LeaderEpoch && rivals.any(func(a *candidate) bool { return a.end().Epoch <= b.LeaderEpoch && a.end().End >= r.end().End })
}

// lacksLoneRecords prefers records that were certainly acknowledged to those that only may have been.
func lacksLoneRecords(b *ballot, r *candidate, rivals candidates) bool {
	return !b.hasLoneRecords(r) && rivals.any(b.hasLoneRecords)
}

// isDamagedBeyondRepair applies to damage beyond the end of a witness, which might stop all followers.
func isDamagedBeyondRepair(b *ballot, r *candidate, _ candidates) bool {
	return b.covers(b.logs.where(func(a *candidate) bool { return !a.isDamaged() && (!a.eligible || a.end().End < r.DamagedTo) }))
}

// isContradictedSubstitute applies to a log from outside the ELR that lacks records of a pending witness.
func isContradictedSubstitute(b *ballot, r *candidate, rivals candidates) bool {
	return b.state.Substitute && !r.pending && rivals.any(func(a *candidate) bool { return a.eligible && a.pending && !r.has(a.counted) })
}

// isShorterThanWholeLog ignores the last epoch of a short log, which may be the corruption that has cut it.
func isShorterThanWholeLog(_ *ballot, r *candidate, rivals candidates) bool {
	return r.short && rivals.any(func(a *candidate) bool { return !a.short && a.counted.End > r.counted.End })
}

// hasDisputedGap applies to a last batch whose base offset may be corrupt. If the gap before it is real, the
// logs that reach the gap have all committed records, too. Where no log is known to have them, any one counts.
func hasDisputedGap(b *ballot, r *candidate, rivals candidates) bool {
	reaches := func(a *candidate) bool { return !a.short && a.reachesGapOf(r) }
	return b.covers(b.logs.where(reaches)) || (rivals.any(reaches) && !b.covers(b.logs))
}

// hasLoneRecords reports whether a log has records that a leader took with acks=1 after the wait for a
// second witness had ended.
func (b *ballot) hasLoneRecords(r *candidate) bool {
	return b.level >= bestCopyLevel && r.end() != r.counted
}

// extends reports whether r, which is not eligible, has all counted records of base and more. Only such a
// log may replace an eligible one. A later epoch proves nothing, because its records may stand in the
// place of committed ones (figure 8 of the Raft paper).
func (b *ballot) extends(r, base *candidate) bool {
	own, other := r.verified(r.counted), base.counted
	abandoned := b.LastUncleanEpoch > 0 && own.Epoch < b.LastUncleanEpoch
	if b.copy.Copied(own.Epoch) {
		// Every leader of a cluster link copies the same records, so only a takeover abandons some.
		abandoned = !b.copy.Copied(other.Epoch)
	}
	if r.Unreadable || base.Unreadable || abandoned || (b.hasLoneRecords(base) && r.HighWatermark <= other.End) {
		return false
	}
	// A sure copy that retention has emptied has no epoch to compare. Only the high watermark of r
	// then shows that r has not diverged below that copy's start.
	if len(base.Epochs) == 0 && !base.short && !base.suspect && r.HighWatermark < base.Start {
		return false
	}
	return own.End > other.End && r.StoredTo >= other.End && r.has(other)
}

func (r *candidate) isDamaged() bool { return r.StoredTo < 0 }

// end returns the last epoch of the log with its end.
func (r *candidate) end() EpochEnd { return r.endBefore(0) }

// endBefore returns the last epoch below limit with its end. The epoch is -1 if the log has no such
// record. The limit 0 stands for none.
func (r *candidate) endBefore(limit int32) EpochEnd {
	for _, e := range r.Epochs {
		if limit == 0 || e.Epoch < limit {
			return e
		}
	}
	return EpochEnd{-1, r.Start}
}

// verified limits an end of this log to the offsets that do not depend on an unverified gap.
func (r *candidate) verified(end EpochEnd) EpochEnd {
	end.End = min(end.End, r.end().End-r.Unverified)
	return end
}

// reachesGapOf reports whether another log ends with an unverified gap, and this log reaches that gap
// without having the same doubt.
func (r *candidate) reachesGapOf(other *candidate) bool {
	own, gap := r.verified(r.end()).End, other.verified(other.end()).End
	return other.Unverified > 0 && (own > gap || (own == gap && r.Unverified == 0))
}

// omitsEpochOf reports whether the report ends before it reaches back to the last epoch of another log.
func (r *candidate) omitsEpochOf(other *candidate) bool {
	return len(r.Epochs) >= MaxReportedEpochs && other.counted.Epoch >= 0 && r.Epochs[len(r.Epochs)-1].Epoch > other.counted.Epoch
}

// has reports whether the log has or has deleted all records of another log that ends there.
func (r *candidate) has(end EpochEnd) bool {
	return end.End <= r.Start || slices.ContainsFunc(r.Epochs, func(e EpochEnd) bool {
		return (e.Epoch == end.Epoch || end.Epoch < 0) && e.End >= end.End
	})
}
