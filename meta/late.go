package meta

import "slices"

// With millrace.fsync.replicas=all-but-one, a record is committed when each member of the ISR has
// it in its log, and all but one have flushed it. The remaining member is late. It has each committed
// record while it runs, so ordinary failovers need no other rule, but a crash can take them from it.
//
// The controller does not judge by the setting, because each leader has its own file and its own
// image. Instead the permission is a state of the partition, AllowsLate:
//
//  1. The leader asks for it with an ISRChange, and uses it when its image shows it.
//  2. While it is set, a member of the ISR or the ELR that returns from a crash becomes a suspect
//     (Comparison.Suspects). It stays one until it is in the ISR again.
//  3. The leader gives the permission back when all members have flushed the committed records.
//
// At most one member of the ISR and the ELR lacks committed records on its disk, because a replica
// joins the ISR only with all of them flushed. So of two witnesses one is right, and a suspect never
// leads alone. Instead of a second witness, the replicas of Comparison.Intact can make up for it.

// LateReplicaLevel is the level from which one replica of a partition may flush late.
const LateReplicaLevel int16 = 10

// intactLevel is the level from which a partition has Comparison.Intact.
const intactLevel int16 = 11

// FsyncReplicasSetting is the name of the setting, for brokers and for topics.
const FsyncReplicasSetting = "millrace.fsync.replicas"

// leastFlushes is the smallest number of disks on which a record is committed beside a late replica.
const leastFlushes = 2

// OneMayBeLate reports whether one of so many in-sync replicas may be late. The others must be at least
// min.insync.replicas. A minimum of one allows no late replica, because the ISR could then shrink to
// that replica without leaving a second witness in the ELR.
func OneMayBeLate(inSync, minISR int) bool { return minISR >= leastFlushes && inSync > minISR }

// SettledISRSize returns the size of the ISR without a reassignment. With one, it is the size after
// the completion or after a cancellation, whichever is smaller.
func (p *Partition) SettledISRSize() int {
	moving := p.Reassignment
	if moving == nil {
		return len(p.ISR)
	}
	original := minus(p.ISR, moving.Adding...)
	return min(len(original), len(minus(slices.Concat(original, moving.Adding), moving.Removing...)))
}

// suspectCrashed notes that a replica returns from a crash. changedComparison keeps the note only for
// a member of the ELR.
func (c *change) suspectCrashed(id int32) {
	if c.was.AllowsLate {
		c.comparison.Suspects = append(minus(c.comparison.Suspects, id), id)
	}
}

// intact returns the next value of Comparison.Intact.
func (c *change) intact() []int32 {
	if c.im.Level() < intactLevel || (!c.was.AllowsLate && len(c.comparison.Intact) == 0) {
		return nil
	}
	return pick(c.replicas, func(id int32) bool {
		return (contains(c.was.ISR, id) || contains(c.comparison.Intact, id)) && !contains(c.isr, id) && id != c.forgot
	})
}

// setAllowsLate applies the request of the leader. The leader knows only the flushes of the ISR, so the
// members of the ELR become suspects when it gives the permission back.
func (c *change) setAllowsLate(allows bool) {
	if c.was.AllowsLate && !allows {
		c.comparison.Suspects = c.replicas
		c.comparison.Doubted = c.replicas
	}
	c.allowsLate = allows
}

// copiesOnDisk returns the number of replicas in the ISR of the change and in elr that certainly have
// all committed records on their disks.
func (c *change) copiesOnDisk(elr []int32) int {
	copies := len(c.isr) + len(elr)
	if copies > 0 && (c.allowsLate || overlap(elr, c.comparison.Suspects)) {
		copies--
	}
	return copies
}

// keepsEnoughCopies reports whether a change that removes replicas leaves min.insync.replicas copies of
// the committed records on disk, or one for each present member of the ISR and the ELR. While a replica
// may be late or is a suspect, one that has left the ISR may hold the second copy, so the change waits.
func (c *change) keepsEnoughCopies(minISR int) bool {
	needed := min(minISR, len(c.was.ISR)+len(c.was.ELR))
	if c.allowsLate {
		needed = max(minISR, leastFlushes)
	}
	return c.copiesOnDisk(c.eligible()) >= needed
}

// hasOnlyASuspect reports whether the only replica that may be elected is a suspect.
func (c *change) hasOnlyASuspect() bool {
	return len(c.isr) == 0 && len(c.elr) == 1 && contains(c.comparison.Suspects, c.elr[0])
}

// AwaitsSecondWitness reports whether a running broker has a suspect replica of a partition that has no
// leader, while another replica is absent.
func (im *Image) AwaitsSecondWitness(p *Partition, broker int32) bool {
	if p.Leader != NoLeader || !contains(p.comparison().Suspects, broker) {
		return false
	}
	isAbsent := func(id int32) bool { return !im.active(id) || im.Offline(p, id) }
	return !isAbsent(broker) && slices.ContainsFunc(p.Replicas, isAbsent)
}
