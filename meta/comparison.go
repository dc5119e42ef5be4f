package meta

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// comparisonLevel is the level from which a restarted replica leads only after a comparison of logs.
const comparisonLevel int16 = 7

// bestCopyLevel is the level from which unclean elections compare logs, short logs are no witnesses,
// and a Comparison has the fields that follow Substitute.
const bestCopyLevel int16 = 8

// outdatedLevel is the level from which a partition has Comparison.Outdated.
const outdatedLevel int16 = 12

// unrestartedLevel is the level from which a partition has Comparison.Unrestarted.
const unrestartedLevel int16 = 13

// Comparison is the state of a partition whose replicas cannot all be trusted after restarts. A log
// may have lost its end while its broker was stopped, and the broker may not know that.
//
// The members of the ISR and the ELR are the witnesses. Each has had all committed records, so of two
// witnesses one is right if only one node has a fault. ballot.decide compares their logs. A value is
// never changed.
type Comparison struct {
	// Doubted lists the members of the ELR that lead only as the result of a comparison. They have
	// restarted since they were in the ISR, or a pending replica has a better log.
	Doubted []int32
	// Pending lists the replicas that may have records which the leader has lost. They do not follow
	// the leader, and so cut nothing, until a comparison removes them from the list.
	Pending []int32
	// UncountedFrom is the epoch of a leader that no second witness had confirmed, or 0. The ISR has
	// been too small to commit since then. Records from this epoch on do not count in a comparison.
	UncountedFrom int32
	// Substitute is true if a replica outside the ELR has replaced a witness with a shorter log. Its
	// last records may never have been committed, so its epochs do not outrank a pending witness.
	Substitute bool
	// RefusesProducers is true while a lone witness leads and the wait for a second one goes on. A
	// better log may still replace the leader's, so the leader takes no records with acks=1 either.
	RefusesProducers bool
	// Unclean is set while an unclean election waits for the reports of the replicas.
	Unclean UncleanCause
	// PassedOver lists the replicas that may have had records which an elected log lacked. They keep
	// a copy of the records that they truncate, and leave the list when they join the ISR.
	PassedOver []int32
	// AtRisk lists the members of PassedOver whose additional records may well have been acknowledged.
	// Those of the others were not committed, unless all witnesses have lost them without noticing.
	AtRisk []int32
	// Suspects lists the members of Doubted that may have lost committed records in a crash, because
	// they were allowed to flush late. It needs LateReplicaLevel. With min.insync.replicas=1 it has
	// those that may lead only beside a second witness (see unheard.go).
	Suspects []int32 `json:",omitempty"`
	// Intact lists the replicas that have left the ISR while one was allowed to be late, and have lost
	// nothing from their disks since. Any other one may have, as all may below intactLevel.
	Intact []int32 `json:",omitempty"`
	// Outdated lists the replicas that have not been in the ISR since the last unclean election.
	Outdated []int32 `json:",omitempty"`
	// Unrestarted lists the members of Doubted whose brokers have not registered again since they
	// were in the ISR. The controller only doubts that they still run (see unheard.go).
	Unrestarted []int32 `json:",omitempty"`
}

// comparison returns the state of the comparison, or an empty one.
func (p *Partition) comparison() Comparison {
	if p.Comparison == nil {
		return Comparison{}
	}
	return *p.Comparison
}

func (x Comparison) equal(other Comparison) bool {
	return slices.Equal(x.Doubted, other.Doubted) && slices.Equal(x.Pending, other.Pending) &&
		x.UncountedFrom == other.UncountedFrom && x.Substitute == other.Substitute &&
		x.RefusesProducers == other.RefusesProducers && x.Unclean == other.Unclean &&
		slices.Equal(x.PassedOver, other.PassedOver) && slices.Equal(x.AtRisk, other.AtRisk) &&
		slices.Equal(x.Suspects, other.Suspects) && slices.Equal(x.Intact, other.Intact) && slices.Equal(x.Outdated, other.Outdated) &&
		slices.Equal(x.Unrestarted, other.Unrestarted)
}

// withoutBestCopy returns the fields that a cluster below bestCopyLevel has.
func (x Comparison) withoutBestCopy() Comparison {
	return Comparison{Doubted: x.Doubted, Pending: x.Pending, UncountedFrom: x.UncountedFrom, Substitute: x.Substitute}
}

// version returns the oldest version of a record that can hold the state. x may be nil.
func (x *Comparison) version() byte {
	switch {
	case x == nil:
		return 0
	case len(x.Unrestarted) > 0:
		return 8
	case len(x.Outdated) > 0:
		return 7
	case len(x.Intact) > 0:
		return 6
	case len(x.Suspects) > 0:
		return 5
	case !x.equal(x.withoutBestCopy()):
		return 4
	}
	return 2
}

func (x Comparison) text() string {
	text := fmt.Sprintf(" doubted=%v pending=%v uncountedFrom=%d substitute=%v", x.Doubted, x.Pending, x.UncountedFrom, x.Substitute)
	if x.version() >= 4 {
		text += fmt.Sprintf(" refusesProducers=%v uncleanCause=%d passedOver=%v atRisk=%v", x.RefusesProducers, x.Unclean, x.PassedOver, x.AtRisk)
	}
	if x.version() >= 5 {
		text += fmt.Sprintf(" suspects=%v intact=%v", x.Suspects, x.Intact)
	}
	if x.version() >= 7 {
		text += fmt.Sprintf(" outdated=%v", x.Outdated)
	}
	if x.version() >= 8 {
		text += fmt.Sprintf(" unrestarted=%v", x.Unrestarted)
	}
	return text
}

func (x Comparison) append(dst []byte, version byte) []byte {
	dst = appendIDs(appendIDs(dst, x.Doubted), x.Pending)
	dst = appendFlag(binary.AppendVarint(dst, int64(x.UncountedFrom)), x.Substitute)
	if version >= 4 {
		dst = append(appendFlag(dst, x.RefusesProducers), byte(x.Unclean))
		dst = appendIDs(appendIDs(dst, x.PassedOver), x.AtRisk)
	}
	if version >= 5 {
		dst = appendIDs(dst, x.Suspects)
	}
	if version >= 6 {
		dst = appendIDs(dst, x.Intact)
	}
	if version >= 7 {
		dst = appendIDs(dst, x.Outdated)
	}
	if version >= 8 {
		dst = appendIDs(dst, x.Unrestarted)
	}
	return dst
}

func (d *decoder) comparison(version byte) *Comparison {
	x := &Comparison{Doubted: d.ids(), Pending: d.ids(), UncountedFrom: d.int32(), Substitute: d.flag()}
	if version >= 4 {
		x.RefusesProducers = d.flag()
		x.Unclean = UncleanCause(d.byte())
		x.PassedOver = nilIfEmpty(d.ids())
		x.AtRisk = nilIfEmpty(d.ids())
	}
	if version >= 5 {
		x.Suspects = nilIfEmpty(d.ids())
	}
	if version >= 6 {
		x.Intact = nilIfEmpty(d.ids())
	}
	if version >= 7 {
		x.Outdated = nilIfEmpty(d.ids())
	}
	if version >= 8 {
		x.Unrestarted = nilIfEmpty(d.ids())
	}
	if d.err == nil && (x.Unclean < 0 || x.Unclean > UncleanByRequest) {
		d.err = fmt.Errorf("meta: an unclean election has the unknown cause %d", x.Unclean)
	}
	return x
}

// shareComparison returns x with shared lists, or nil if x is nil or empty.
func (s *listPool) shareComparison(x *Comparison) *Comparison {
	if x == nil || x.equal(Comparison{}) {
		return nil
	}
	shared := *x
	shared.Doubted, shared.Pending = s.share(x.Doubted), s.share(x.Pending)
	shared.PassedOver, shared.AtRisk = s.share(x.PassedOver), s.share(x.AtRisk)
	shared.Suspects, shared.Intact = s.share(x.Suspects), s.share(x.Intact)
	shared.Outdated, shared.Unrestarted = s.share(x.Outdated), s.share(x.Unrestarted)
	return &shared
}

// EpochBeforeLoss returns the last leader epoch that is known to have kept the committed records of
// a replica whose broker has just registered. If the replica has lost some of them, a record of a
// later epoch at their offsets proves that the partition has gone on without them.
func (p *Partition) EpochBeforeLoss(broker int32) int32 {
	if contains(p.comparison().Outdated, broker) {
		return p.LastUncleanEpoch - 1
	}
	return p.LeaderEpoch
}

// AwaitsLogEnd reports whether the controller needs the LogEnd of the broker's replica.
func (im *Image) AwaitsLogEnd(p *Partition, broker int32) bool {
	x := p.comparison()
	switch p.Leader {
	case NoLeader:
		return len(x.Doubted) > 0 || x.Unclean != 0
	case broker:
		return x.RefusesProducers || slices.ContainsFunc(x.Pending, im.active)
	}
	return contains(x.Pending, broker)
}

// doubtRestarted notes the restart of a broker that has left the ISR with this change.
//
// After a crash of all nodes, the first broker to return finds the others still in the ISR, and would
// stop being a witness. So if none of them is alive, all but one leave the ISR with it. Nothing is
// committed then, and all stay in the ELR. A member that does run returns to the ISR at once.
func (c *change) doubtRestarted(id int32, alive func(id int32) bool) {
	if c.im.Level() < comparisonLevel || len(c.replicas) == 1 {
		return
	}
	c.comparison.Doubted = append(minus(c.comparison.Doubted, id), id)
	if !contains(c.was.ISR, id) || c.lost == id || len(c.isr) < 2 || c.minISR() < 2 || slices.ContainsFunc(c.isr, alive) {
		return
	}
	if contains(c.isr, c.was.Leader) {
		c.isr = []int32{c.was.Leader}
	} else {
		c.isr = c.isr[:1]
	}
}

// awaitsComparison reports whether a comparison is about to give the partition a leader.
func (c *change) awaitsComparison() bool {
	return len(c.isr) == 0 && slices.ContainsFunc(c.elr, func(id int32) bool { return contains(c.comparison.Doubted, id) && c.canLead(id) })
}

// changedComparison returns the state for the record, or nil if it has not changed. The ISR and the
// ELR of the change are final.
func (c *change) changedComparison(leader int32, dirty bool) *Comparison {
	x := c.comparison
	x.Unclean = c.uncleanCause(leader)
	x.Intact = c.intact()
	if dirty {
		x = Comparison{PassedOver: c.replicas, AtRisk: c.replicas, Outdated: c.replicas}
	}
	if c.was.Comparison == nil && x.equal(Comparison{}) {
		return nil
	}
	if contains(x.Pending, leader) { // the leader is a witness that has run without a break
		for _, id := range minus(c.replicas, x.Pending...) {
			x.passOver(id, true)
		}
		x.Pending = nil
	}
	if overlap(x.Pending, c.elr) { // a new replica would let the leader commit without the awaited witness
		x.Pending = slices.Concat(x.Pending, minus(c.replicas, c.was.Replicas...))
	}
	x.Doubted = pick(c.replicas, func(id int32) bool { return contains(x.Doubted, id) && contains(c.elr, id) })
	x.Suspects = pick(x.Doubted, func(id int32) bool { return contains(x.Suspects, id) })
	x.Unrestarted = pick(x.Doubted, func(id int32) bool { return contains(x.Unrestarted, id) && c.im.Level() >= unrestartedLevel })
	if !c.allowsLate && len(x.Suspects) == 0 {
		x.Intact = nil
	}
	x.Pending = pick(c.replicas, func(id int32) bool { return contains(x.Pending, id) && !contains(c.isr, id) })
	x.Substitute = x.Substitute && overlap(x.Pending, c.elr)
	x.RefusesProducers = x.RefusesProducers && overlap(x.Pending, c.elr)
	x.PassedOver = pick(c.replicas, func(id int32) bool { return contains(x.PassedOver, id) && !contains(c.isr, id) })
	x.AtRisk = pick(x.PassedOver, func(id int32) bool { return contains(x.AtRisk, id) })
	x.Outdated = pick(x.PassedOver, func(id int32) bool { return contains(x.Outdated, id) && c.im.Level() >= outdatedLevel })
	if len(c.isr) >= c.minISR() || len(c.was.ISR) >= c.was.MinISR(c.rules.MinISR) {
		x.UncountedFrom = 0
	}
	if c.im.Level() < bestCopyLevel {
		x = x.withoutBestCopy()
	}
	if x.equal(c.was.comparison()) {
		return nil
	}
	return &x
}

// overlap reports whether the lists have an element in common.
func overlap(l, others []int32) bool {
	return slices.ContainsFunc(others, func(id int32) bool { return contains(l, id) })
}
