package meta

import "slices"

// A log is short if its replica knows that it has lost its end, or cannot open it. Its remaining
// records compete in a comparison, but it confirms no other log.

func (x *contest) isShort(r *report) bool {
	return (r.LostEnd || r.Unreadable) && x.im.Level() >= bestCopyLevel
}

// bestWithoutWitness improves the choice of the ordinary rules if all eligible replicas that have
// reported are short. A log without records need not be continued, so any readable one may replace it.
// An unreadable one may not: it would report its damage, lose the leadership, and be elected again.
func (x *contest) bestWithoutWitness(best *report) *report {
	if other := x.mostComplete(); len(best.Epochs) == 0 && !other.Unreadable {
		return other
	}
	return best
}

// awaitsRepair reports whether an eligible replica that cannot be opened may have more records than
// best. An operator has to choose between its repair and an unclean election.
func (x *contest) awaitsRepair(best *report) bool {
	return !best.Unreadable && slices.ContainsFunc(x.reports, func(r *report) bool {
		return x.isEligible(r) && r.Unreadable && (r.LastKnownEnd < 0 || r.LastKnownEnd > best.end().End)
	})
}

// lacksCommitted reports whether a short replica knows of committed records beyond the end of best.
func (x *contest) lacksCommitted(best *report) bool {
	return !best.Unreadable && slices.ContainsFunc(x.reports, func(r *report) bool {
		return x.isEligible(r) && r.CommittedTo > best.end().End
	})
}

// awaitsBetterCopy reports whether best is known to be incomplete, while a replica that has not
// reported may have the records. This wait has no time limit. An unclean election ends it.
func (x *contest) awaitsBetterCopy(best *report) bool {
	isRegistered := func(id int32) bool { return x.im.Broker(id) != nil }
	incomplete := x.isShort(best) || x.lacksCommitted(best) || best.end().End == 0
	return incomplete && slices.ContainsFunc(x.silent(), isRegistered)
}
