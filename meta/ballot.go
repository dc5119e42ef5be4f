package meta

import (
	"cmp"
	"slices"
)

// ballot is the input of a comparison of logs: the partition, the reports, and how long they have waited.
// Its methods change nothing. docs/design/elections.md has their cases, in the same order.
type ballot struct {
	*Partition
	state      Comparison
	copy       *TopicCopy
	level      int16
	unclean    UncleanCause // 0 unless an unclean election is allowed
	logs       candidates   // in the order of the replicas
	silent     []int32      // replicas without a report
	starting   []int32      // silent replicas whose brokers run, and may be recovering their logs
	writtenOff bool         // an operator has unregistered each silent replica, and none may have been late
}

// candidate is a reported log.
type candidate struct {
	LogEnd
	id      int32
	waited  int64    // time since its first report, in multiples of the patience
	counted EpochEnd // end of the records that may be committed
	// eligible is set for a member of the ISR or the ELR. That is a witness unless it is short, which means
	// that it cannot be opened, or knows that it has lost its end.
	eligible, short          bool
	suspect, intact, pending bool // Comparison lists the replica
	unrestarted              bool // Comparison.Unrestarted lists the replica
	full, demoted            bool
}

type candidates []*candidate

func (l candidates) where(holds func(*candidate) bool) candidates {
	return slices.DeleteFunc(slices.Clone(l), func(r *candidate) bool { return !holds(r) })
}

func (l candidates) any(holds func(*candidate) bool) bool { return slices.ContainsFunc(l, holds) }

func (l candidates) witnesses() candidates {
	return l.where(func(r *candidate) bool { return r.eligible && !r.short })
}

func (l candidates) mayBeLate() bool {
	return l.witnesses().any(func(r *candidate) bool { return r.suspect })
}

func isEligible(r *candidate) bool { return r.eligible }
func byAge(a, b *candidate) int    { return cmp.Compare(a.waited, b.waited) }

// sureCopies counts the witnesses that have all committed records, unless a disk has lost some unnoticed.
// One of the suspects may have been late, and one with damage that no other log reaches proves nothing.
func (l candidates) sureCopies() int {
	trusted := l.witnesses().where(func(r *candidate) bool { return !r.suspect })
	suspects := l.witnesses().where(func(r *candidate) bool {
		return r.suspect && (!r.isDamaged() || l.any(func(a *candidate) bool { return !a.isDamaged() && a.end().End >= r.DamagedTo }))
	})
	return len(trusted) + max(0, len(suspects)-1)
}

// isConfirmed reports whether the logs have all committed records even if one disk has lost some unnoticed.
// A disk loses records unnoticed only while its broker is stopped, so the log of a witness that has
// not restarted is sufficient alone.
func (l candidates) isConfirmed() bool {
	return l.sureCopies() >= 2 || l.witnesses().any(func(r *candidate) bool { return r.unrestarted && !r.isDamaged() })
}

// covers reports whether one of the logs has all committed records. Without a sure copy that rests on the
// commit rule: a record that a late witness lacks is on two other disks, so all but one intact log have it.
// Such a log counts only if nothing can hide from extends that it has more than the witness.
func (b *ballot) covers(l candidates) bool {
	intact := l.where(func(r *candidate) bool {
		provesLoss := !l.any(func(a *candidate) bool { return a.end().End >= r.CommittedTo })
		isSound := !provesLoss && !r.short && !r.isDamaged() && r.Unverified == 0 && r.end().Epoch <= b.LeaderEpoch
		return r.intact && isSound && !l.witnesses().any(r.omitsEpochOf)
	})
	return l.sureCopies() > 0 || (len(l.witnesses()) > 0 && len(intact) >= max(leastFlushes, len(b.Replicas)-1))
}

// ElectionReason names the case that decides a comparison of logs.
type ElectionReason string

// These are the cases in which a partition waits, and then those in which it gets a leader.
const (
	NoEligibleReplica ElectionReason = "no_eligible_replica" // no member of the ELR has reported
	ReplicaStarting   ElectionReason = "replica_starting"    // a running replica has not reported yet
	OthersMayReturn   ElectionReason = "others_may_return"   // the other nodes may be starting, too
	OnlyShortLogs     ElectionReason = "only_short_logs"     // each reported member of the ELR has lost records
	WitnessMayBeLate  ElectionReason = "witness_may_be_late" // no intact log makes up for a late disk
	LacksCommitted    ElectionReason = "lacks_committed"     // a stored high watermark is beyond the best log
	AwaitsRepair      ElectionReason = "awaits_repair"       // a log that cannot be opened may be the longest

	bestLog        ElectionReason = "best_log"
	lostEverywhere ElectionReason = "lost_everywhere"
	lossAllowed    ElectionReason = "loss_allowed"
)

// verdict is the result of ballot.decide. The partition waits if leader is nil.
type verdict struct {
	reason    ElectionReason
	leader    *candidate
	unclean   bool    // the leader may lack committed records
	awaited   []int32 // the replicas for which the partition waits
	isLimited bool    // time ends the wait
}

// decide is the election of a partition without a leader.
func (b *ballot) decide() verdict {
	v := b.decideCleanly()
	if v.leader != nil || v.isLimited || b.unclean == 0 || len(b.logs) == 0 {
		return v
	}
	// A log that cannot be opened still has records after a repair, unlike an empty one.
	best := b.best(orAll(b.logs.where(func(r *candidate) bool { return r.Unreadable || r.end().End > 0 }), b.logs))
	switch waited := slices.MaxFunc(b.logs, byAge).waited; {
	case len(b.starting) > 0 && waited < recoveryWait:
		return verdict{reason: ReplicaStarting, awaited: b.starting, isLimited: true}
	case len(b.silent) > 0 && best.Restarted && b.unclean == UncleanBySetting && waited < leadWait:
		return verdict{reason: OthersMayReturn, awaited: b.silent, isLimited: true}
	}
	return verdict{reason: lossAllowed, leader: best, unclean: true}
}

func (b *ballot) decideCleanly() verdict {
	eligible := b.logs.where(isEligible)
	if len(eligible) == 0 {
		return verdict{reason: NoEligibleReplica, awaited: b.ELR}
	}
	best, waited := b.bestContinuation(b.best(eligible)), slices.MaxFunc(eligible, byAge).waited
	if b.logs.mayBeLate() { // a suspect proves nothing alone, so the wait begins with the last report
		waited = slices.MinFunc(b.logs, byAge).waited
	}
	needed, expected := b.awaited()
	isCovered, someAreSilent := b.covers(b.logs), len(b.silent) > 0 && !b.writtenOff
	lacksCommitted := b.level >= bestCopyLevel && !best.Unreadable && eligible.any(func(r *candidate) bool { return r.CommittedTo > best.end().End })
	mayBeLonger := b.logs.where(func(r *candidate) bool {
		return (r.eligible || lacksCommitted) && r.Unreadable && (r.LastKnownEnd < 0 || r.LastKnownEnd > best.end().End)
	})
	switch {
	case overlap(needed, b.starting) && waited < longWait:
		return verdict{reason: ReplicaStarting, awaited: b.starting, isLimited: true}
	case len(expected) > 0 && waited < leadWait:
		return verdict{reason: OthersMayReturn, awaited: expected, isLimited: true}
	case someAreSilent && len(b.logs.witnesses()) == 0:
		return verdict{reason: OnlyShortLogs, awaited: b.silent}
	case someAreSilent && !isCovered:
		return verdict{reason: WitnessMayBeLate, awaited: b.silent}
	case someAreSilent && lacksCommitted:
		return verdict{reason: LacksCommitted, awaited: b.silent}
	case (!isCovered || lacksCommitted) && !best.Unreadable && len(mayBeLonger) > 0:
		return verdict{reason: AwaitsRepair, awaited: []int32{mayBeLonger[0].id}}
	case lacksCommitted:
		return verdict{reason: lostEverywhere, leader: best, unclean: true}
	}
	return verdict{reason: bestLog, leader: best}
}

// awaited returns the silent replicas that could confirm the reported logs, and those that are given a
// moment to report. If a witness may have been late, any replica may have the second copy.
func (b *ballot) awaited() (needed, expected []int32) {
	if b.logs.isConfirmed() {
		// The last leader may still run, and it alone may have records with acks=1.
		mayStillLead := func(id int32) bool {
			return b.logs.sureCopies() < 2 && contains(b.LastKnownELR, id) && contains(b.state.Unrestarted, id)
		}
		return nil, pick(b.starting, func(id int32) bool { return contains(b.state.Pending, id) || mayStillLead(id) })
	}
	needed = pick(b.silent, func(id int32) bool { return contains(b.ELR, id) || b.logs.mayBeLate() })
	return needed, pick(b.silent, func(id int32) bool { return contains(needed, id) || contains(b.starting, id) })
}

// bestContinuation returns the best log outside the ELR that extends base, the best one inside, or else base.
func (b *ballot) bestContinuation(base *candidate) *candidate {
	if len(base.Epochs) == 0 && len(b.logs.witnesses()) == 0 { // there is nothing to extend
		return b.best(b.logs)
	}
	longer := b.logs.where(func(r *candidate) bool {
		isInQuestion := !b.logs.isConfirmed() || r.pending || r.HighWatermark > base.counted.End
		return !r.eligible && isInQuestion && b.extends(r, base)
	})
	return b.best(orAll(longer, candidates{base}))
}

// orAll returns some, or all if that is empty.
func orAll(some, all candidates) candidates {
	if len(some) == 0 {
		return all
	}
	return some
}
