package meta

import "slices"

// An unclean election has two steps. The decision that finds no clean leader sets Comparison.Unclean,
// which makes the running replicas report their logs. LogEnds.Decide then elects the best of them.

// UncleanCause tells why an unclean election is in progress. Zero means that none is.
type UncleanCause int8

const (
	// UncleanBySetting is an election that unclean.leader.election.enable allows.
	UncleanBySetting UncleanCause = 1
	// UncleanByRequest is an election that an operator has asked for with ElectLeaders.
	UncleanByRequest UncleanCause = 2
)

// AwaitsUncleanElection reports whether an unclean election waits for the reports of the replicas.
func (p *Partition) AwaitsUncleanElection() bool { return p.comparison().Unclean != 0 }

// comparesBeforeUnclean reports whether an unclean election needs the reports of the replicas. A
// request with a single candidate does not, because it waits for no absent replica.
func (c *change) comparesBeforeUnclean() bool {
	if c.im.Level() < bestCopyLevel || len(c.replicas) == 1 {
		return false
	}
	return c.comparison.Unclean != UncleanByRequest || len(pick(c.replicas, c.canLead)) > 1
}

// uncleanCause returns the next value of Comparison.Unclean.
func (c *change) uncleanCause(leader int32) UncleanCause {
	switch {
	case leader != NoLeader || !slices.ContainsFunc(c.replicas, c.canLead):
		return 0
	case c.comparison.Unclean == UncleanByRequest:
		return UncleanByRequest
	case c.rules.Unclean && (c.election == unclean || c.comparison.Unclean != 0):
		return UncleanBySetting
	}
	return 0
}

// electUnclean elects the best of the reported logs, if an unclean election is allowed and the wait
// for the other replicas is over.
func (x *contest) electUnclean() bool {
	if len(x.reports) == 0 || x.uncleanCause(NoLeader) == 0 {
		return false
	}
	best := x.mostComplete()
	if x.now-x.reports[0].first < x.waitBeforeUnclean(best)*x.patience {
		return false
	}
	x.uncleanWinner = best
	return true
}

// waitBeforeUnclean returns how long an unclean election waits for the replicas that have not
// reported, in multiples of the patience.
func (x *contest) waitBeforeUnclean(best *report) int64 {
	silent := x.silent()
	switch {
	case slices.ContainsFunc(silent, x.canLead):
		return recoveryWait
	case len(silent) > 0 && best.Restarted && x.comparison.Unclean != UncleanByRequest:
		return leadWait // the other nodes may be starting, too
	}
	return 0
}

// mostComplete returns the best of all reported logs, whether or not they belong to witnesses.
func (x *contest) mostComplete() *report {
	best := x.reports[0]
	for _, r := range x.reports[1:] {
		if order := x.compareCopies(r, best); order > 0 || (order == 0 && x.leadsBetter(r, best)) {
			best = r
		}
	}
	return best
}

// compareCopies is rank for replicas of which none is known to have all committed records.
func (x *contest) compareCopies(a, b *report) int {
	order := firstPreference(a, b,
		// A log that cannot be opened still has records after a repair.
		func(a, b *report) bool { return a.Unreadable && !b.Unreadable && b.end().End == 0 },
		func(a, b *report) bool { return !a.Unreadable && b.Unreadable },
		func(a, b *report) bool { return a.Unreadable && a.CommittedTo > b.CommittedTo },
		// A high watermark from before the last unclean election may belong to abandoned records.
		func(a, b *report) bool {
			return len(b.Epochs) > 0 && b.end().Epoch < x.was.LastUncleanEpoch && x.was.LastUncleanEpoch <= a.end().Epoch
		},
		func(a, b *report) bool { return a.HighWatermark > b.end().End },
	)
	if order != 0 {
		return order
	}
	return compareEnds(a.verified(a.end()), b.verified(b.end()))
}
