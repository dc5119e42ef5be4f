package meta

import "slices"

// contest compares the reported logs of one partition, and puts the result into its change.
type contest struct {
	*change
	reports       []*report
	now, patience int64
}

// decide returns false if nothing changes yet.
func (x *contest) decide() bool {
	if x.was.Leader == NoLeader {
		return x.electBest()
	}
	return x.comparePending()
}

// electBest elects the witness with the best log, when two witnesses have reported or the wait for a
// second one is over. In that case all other replicas become pending. A suspect has no such time limit.
func (x *contest) electBest() bool {
	eligible := slices.DeleteFunc(slices.Clone(x.reports), func(r *report) bool { return !x.isEligible(r) })
	if len(eligible) == 0 {
		return !x.awaitsComparison() && x.electUnclean()
	}
	best := eligible[0]
	for _, r := range eligible {
		if x.leadsBetter(r, best) {
			best = r
		}
	}
	witnesses, suspects := x.countWitnesses(eligible)
	confirmed, silent := witnesses > 1, x.silent()
	loneSuspect := witnesses == 1 && suspects == 1
	// Without a witness, the best log may be that of a late replica which has since left the ISR.
	needsAll := loneSuspect || (witnesses == 0 && (x.was.AllowsLate || len(x.comparison.Suspects) > 0))
	// One of two witnesses may have been late, and the other may have lost its end without noticing.
	needsThird := witnesses == 2 && suspects > 0
	if x.now-eligible[0].first < x.waitFor(silent, confirmed, needsThird)*x.patience {
		return false
	}
	witness := best
	for _, r := range x.reports {
		// Two witnesses settle the matter, unless both are known to be short or were not yet confirmed.
		inQuestion := !confirmed || needsThird || contains(x.comparison.Pending, r.broker) || r.HighWatermark > x.counted(best).End
		// Two logs may continue a suspect in different ways. A late commit has the epoch of its leader, so the later one is right.
		isLater := suspects > 0 && x.extends(r, witness) && compareEnds(x.counted(r), x.counted(best)) > 0
		if inQuestion && !x.isEligible(r) && (x.extends(r, best) || isLater) {
			best = r
		}
	}
	if witnesses == 0 {
		best = x.bestWithoutWitness(best)
		if x.awaitsBetterCopy(best) || x.awaitsRepair(best) {
			return x.electUnclean()
		}
	}
	// Reports with CommittedTo prove a loss. Without suspects, one witness outweighs them.
	lacksCommitted := (witnesses == 0 || loneSuspect || needsThird) && x.lacksCommitted(best)
	if len(silent) > 0 && (needsAll || (needsThird && lacksCommitted)) {
		return x.electUnclean()
	}
	if lacksCommitted { // no replica has these records, so waiting would not help
		x.uncleanWinner = best
		return true
	}
	x.isr = []int32{best.broker}
	x.notePassedOver(best, witnesses)
	x.notePending(best, witness, silent, confirmed)
	if loneSuspect && best != witness {
		x.lost = witness.broker // it is the late replica, and must not confirm another one
	}
	if needsThird {
		x.awaitThird(silent)
	}
	return true
}

// countWitnesses counts the eligible replicas whose logs are not known to be short, and the suspects
// among them.
func (x *contest) countWitnesses(eligible []*report) (witnesses, suspects int) {
	for _, r := range eligible {
		if x.isShort(r) {
			continue
		}
		witnesses++
		if contains(x.comparison.Suspects, r.broker) {
			suspects++
		}
	}
	return witnesses, suspects
}

// awaitThird follows an election by two witnesses, of which one is a suspect. The silent replicas
// truncate nothing before they are compared with the leader, and then keep a copy.
func (x *contest) awaitThird(silent []int32) {
	state := &x.comparison
	state.Pending = silent
	for _, id := range silent {
		state.passOver(id, true)
	}
	if len(silent) > 0 && state.UncountedFrom == 0 {
		state.UncountedFrom = x.was.LeaderEpoch + 1
	}
}

// silent returns the replicas without a report.
func (x *contest) silent() []int32 {
	return pick(x.replicas, func(id int32) bool { return x.reportOf(id) == nil })
}

// waitFor returns how long the election waits for the silent replicas, in multiples of the patience.
func (x *contest) waitFor(silent []int32, confirmed, needsThird bool) int64 {
	running := pick(silent, x.canLead)
	switch {
	case !confirmed && overlap(running, x.was.ELR), needsThird && len(running) > 0:
		return longWait
	case needsThird && len(silent) > 0:
		return leadWait
	case !confirmed && (overlap(silent, x.was.ELR) || len(running) > 0), overlap(running, x.comparison.Pending):
		return leadWait
	}
	return 0
}

// notePending sets the state that follows the election of best. witness is the best of the witnesses.
func (x *contest) notePending(best, witness *report, silent []int32, confirmed bool) {
	state := &x.comparison
	state.RefusesProducers = false
	switch {
	case confirmed && overlap(minus(state.Pending, silent...), x.was.ELR):
		state.Pending = nil // the awaited witness is back
	case confirmed:
		state.Pending = pick(silent, func(id int32) bool { return contains(state.Pending, id) })
	case overlap(silent, x.was.ELR):
		state.Pending = minus(x.replicas, best.broker)
		state.RefusesProducers = true
		if best != witness {
			x.lost, state.Substitute = witness.broker, true
		}
	default: // there is no second witness to wait for
		state.Pending = silent
	}
	if !confirmed && state.UncountedFrom == 0 {
		state.UncountedFrom = x.was.LeaderEpoch + 1
	}
}

// comparePending compares the pending replicas with the leader. A better log ends the leadership. The
// logs then stand still, and electBest compares them again. Other replicas begin to follow.
func (x *contest) comparePending() (changed bool) {
	leader, state := x.reportOf(x.was.Leader), &x.comparison
	if leader == nil {
		return false
	}
	wait := x.waitToFollow()
	pending := state.Pending
	for _, r := range x.reports {
		isEligible := x.isEligible(r)
		switch {
		case !contains(state.Pending, r.broker):
		case (isEligible && x.rank(r, leader) > 0) || (!isEligible && x.extends(r, leader)):
			state.Doubted, x.isr = x.replicas, nil
			return true
		case isEligible && !x.isShort(r):
			pending = nil
			x.noteOutranked(r, leader)
		case x.now-r.first >= wait*x.patience:
			pending = minus(pending, r.broker)
			x.noteOutranked(r, leader)
		}
	}
	changed = len(pending) < len(state.Pending)
	state.Pending = pending
	if state.RefusesProducers && (changed || x.now-leader.first >= wait*x.patience) {
		state.RefusesProducers = false
		return true
	}
	return changed
}

// waitToFollow returns how long a pending replica that is no witness waits, in multiples of the patience.
func (x *contest) waitToFollow() int64 {
	awaited := pick(x.comparison.Pending, func(id int32) bool {
		r := x.reportOf(id)
		return contains(x.was.ELR, id) && (r == nil || !x.isShort(r))
	})
	switch {
	case len(awaited) == 0:
		return 0
	case slices.ContainsFunc(awaited, x.canLead):
		return recoveryWait
	case x.comparison.Substitute:
		return longWait
	}
	return commitWait
}

// isEligible reports whether a replica is in the ELR. It is a witness unless its log is short.
func (x *contest) isEligible(r *report) bool { return contains(x.was.ELR, r.broker) }

func (x *contest) reportOf(id int32) *report {
	if i := slices.IndexFunc(x.reports, func(r *report) bool { return r.broker == id }); i >= 0 {
		return x.reports[i]
	}
	return nil
}

// counted returns the end of the records that may be committed.
func (x *contest) counted(r *report) EpochEnd { return r.endBefore(x.comparison.UncountedFrom) }

// rank is positive if the log of witness a is better than that of witness b, and negative if it is worse.
func (x *contest) rank(a, b *report) int {
	order := firstPreference(a, b,
		func(a, b *report) bool { return !a.Unreadable && b.Unreadable },
		func(a, b *report) bool { return a.HighWatermark > x.counted(b).End },
		func(a, b *report) bool {
			return x.hasCorruptEpoch(b) && !x.hasCorruptEpoch(a) && a.end().End >= b.end().End
		},
		// Records that were certainly acknowledged outrank those that only may have been.
		func(a, b *report) bool { return x.hasAcknowledgedAlone(a) && !x.hasAcknowledgedAlone(b) },
		// Damage beyond the end of a witness has no source for a repair, so no follower could catch up.
		func(a, b *report) bool { return b.DamagedTo > a.end().End && a.StoredTo >= 0 && !x.isShort(a) },
		func(a, b *report) bool {
			pending := x.comparison.Pending
			return x.comparison.Substitute && contains(pending, a.broker) && !contains(pending, b.broker) && !b.has(x.counted(a))
		},
		// The last epoch of a short log may be the corruption at which its recovery has stopped.
		func(a, b *report) bool { return x.isShort(b) && !x.isShort(a) && x.counted(a).End > x.counted(b).End },
		x.disputesGap,
	)
	if order != 0 {
		return order
	}
	return compareEnds(x.counted(a), x.counted(b))
}

// disputesGap reports whether witness a outranks a log that ends with an unverified gap. If the gap is
// real, a has all committed records, too. A suspect may have been late instead, so it needs a second log
// that reaches the gap.
func (x *contest) disputesGap(a, b *report) bool {
	reaches := func(r *report) bool { return r.reachesGapOf(b) && !x.isShort(r) }
	if !reaches(a) {
		return false
	}
	confirms := func(r *report) bool { return r != a && x.isEligible(r) && reaches(r) }
	return !contains(x.comparison.Suspects, a.broker) || slices.ContainsFunc(x.reports, confirms)
}

// hasCorruptEpoch reports whether a log ends with a leader epoch that the partition has not reached.
func (x *contest) hasCorruptEpoch(r *report) bool { return r.end().Epoch > x.was.LeaderEpoch }

// firstPreference applies the first rule that prefers one of two logs. It returns 1 for a, -1 for b,
// and 0 if no rule decides.
func firstPreference(a, b *report, rules ...func(a, b *report) bool) int {
	for _, wins := range rules {
		if wins(a, b) {
			return 1
		}
		if wins(b, a) {
			return -1
		}
	}
	return 0
}

// leadsBetter reports whether witness a is a better leader than b. Among equal logs it prefers, in
// this order: no known loss, no damage, more records of acks=1, a disk with room, and a node that is
// not demoted.
func (x *contest) leadsBetter(a, b *report) bool {
	if order := x.rank(a, b); order != 0 {
		return order > 0
	}
	if short := x.isShort(b); short != x.isShort(a) && a.end() == b.end() {
		return short
	}
	if damaged := b.StoredTo < 0; damaged != (a.StoredTo < 0) {
		return damaged
	}
	if order := compareEnds(a.end(), b.end()); order != 0 {
		return order > 0
	}
	if full := x.full.holds(x.was, b.broker); full != x.full.holds(x.was, a.broker) {
		return full
	}
	return x.im.demoted(b.broker) && !x.im.demoted(a.broker)
}

// extends reports whether r, which is no witness, has all counted records of best and more. Only such
// a log may replace that of a witness. A later epoch proves nothing, because its records may stand in
// the place of committed ones (figure 8 of the Raft paper).
func (x *contest) extends(r, best *report) bool {
	own, other := r.verified(x.counted(r)), x.counted(best)
	abandoned := x.was.LastUncleanEpoch > 0 && own.Epoch < x.was.LastUncleanEpoch
	if x.topic.Copy.Copied(own.Epoch) {
		// Every leader of a cluster link copies the same records, so only a takeover abandons some.
		abandoned = !x.topic.Copy.Copied(other.Epoch)
	}
	if r.Unreadable || best.Unreadable || abandoned {
		return false
	}
	if x.hasAcknowledgedAlone(best) && r.HighWatermark <= other.End {
		return false
	}
	return own.End > other.End && r.StoredTo >= other.End && r.has(other)
}
