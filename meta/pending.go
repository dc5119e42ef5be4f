package meta

import "slices"

// stateAfter returns the state that follows a clean election. Unless the logs are confirmed, the leader is
// provisional: the silent replicas are pending, and a better log among them still replaces it. replaced is
// the witness that leaves the ELR because its log has turned out to be short, or NoLeader.
func (b *ballot) stateAfter(leader *candidate) (x Comparison, replaced int32) {
	x, replaced = b.state, NoLeader
	witnesses := b.logs.witnesses()
	awaitsWitness := len(witnesses) == 1 && overlap(b.silent, b.ELR) && !b.logs.isConfirmed()
	x.RefusesProducers = awaitsWitness
	switch {
	case awaitsWitness:
		x.Pending = minus(b.Replicas, leader.id)
		x.Substitute = x.Substitute || !leader.eligible
	case !b.logs.isConfirmed():
		x.Pending = b.silent
	case witnesses.any(func(r *candidate) bool { return r.pending }): // the awaited witness is back
		x.Pending = nil
	default:
		x.Pending = pick(b.silent, func(id int32) bool { return contains(x.Pending, id) })
	}
	if !b.logs.isConfirmed() && x.UncountedFrom == 0 {
		x.UncountedFrom = b.LeaderEpoch + 1
	}
	if !leader.eligible && len(witnesses) == 1 && (awaitsWitness || witnesses[0].suspect) {
		replaced = b.best(b.logs.where(isEligible)).id
	}
	// Beside a suspect two intact logs have elected the leader, so the third one is kept as a precaution.
	for _, id := range b.silent {
		x.passOver(id, len(witnesses) == 0 || (awaitsWitness && contains(b.ELR, id) && !witnesses[0].suspect))
	}
	for _, r := range b.logs {
		if !leader.has(r.end()) || r.CommittedTo > leader.end().End {
			x.passOver(r.id, !b.covers(b.logs) || b.hasLoneRecords(r) || (r.eligible && b.hasLoneRecords(leader)))
		}
		if len(witnesses) > 1 {
			x.AtRisk = b.clearedOfRisk(x.AtRisk, r, leader)
		}
	}
	return x, replaced
}

// review compares the pending replicas with the leader, and returns the next state. If one of them is
// better, the leadership ends. The logs then stand still, and decide compares them again.
func (b *ballot) review() (x Comparison, isDeposed bool) {
	x = b.state
	i := slices.IndexFunc(b.logs, func(r *candidate) bool { return r.id == b.Leader })
	if i < 0 {
		return x, false
	}
	leader, wait := b.logs[i], b.waitToFollow()
	pending := b.logs.where(func(r *candidate) bool { return r.pending })
	released := pending.where(func(r *candidate) bool { return r.waited >= wait })
	switch {
	case pending.any(func(r *candidate) bool { return b.isBetter(r, leader) }):
		x.Doubted = b.Replicas
		return x, true
	case len(pending.witnesses()) > 0:
		x.Pending, released = nil, pending
	}
	for _, r := range released {
		x.Pending = minus(x.Pending, r.id)
		x.AtRisk = b.clearedOfRisk(x.AtRisk, r, leader)
	}
	x.RefusesProducers = x.RefusesProducers && len(released) == 0 && leader.waited < wait
	return x, false
}

func (b *ballot) isBetter(r, leader *candidate) bool {
	if !r.eligible {
		return b.extends(r, leader)
	}
	left := b.withoutExceptions(candidates{leader, r})
	disputesDamage := r.suspect && !r.short && r.end().End < leader.DamagedTo // only all reports can settle that
	return disputesDamage || left[0] == r || (len(left) == 2 && compareEnds(r.counted, leader.counted) > 0)
}

// waitToFollow returns how long the other replicas wait for a pending witness, in multiples of the patience.
func (b *ballot) waitToFollow() int64 {
	awaited := pick(b.silent, func(id int32) bool { return contains(b.ELR, id) && contains(b.state.Pending, id) })
	switch {
	case len(awaited) == 0:
		return 0
	case overlap(awaited, b.starting):
		return recoveryWait
	case b.state.Substitute && !b.AllowsLate:
		return longWait
	}
	return commitWait
}

// clearedOfRisk removes an eligible replica from a list if its log has lost a fair comparison, which
// means that neither log has got records since the first election.
func (b *ballot) clearedOfRisk(atRisk []int32, r, leader *candidate) []int32 {
	if r.eligible && !b.hasLoneRecords(r) && !b.hasLoneRecords(leader) {
		return minus(atRisk, r.id)
	}
	return atRisk
}

// passOver adds a replica to PassedOver. changedComparison removes duplicates.
func (x *Comparison) passOver(id int32, atRisk bool) {
	x.PassedOver = append(slices.Clip(x.PassedOver), id)
	if atRisk {
		x.AtRisk = append(slices.Clip(x.AtRisk), id)
	}
}
