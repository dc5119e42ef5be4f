package sim

import (
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
)

// These invariants apply if one replica may flush late. The first takes the place of candidate
// completeness.
//
//   - one late replica: each member of the ISR and the ELR has each committed record in its log, unless
//     it is a suspect or the controller has not seen its crash. At most one lacks any on its disk. A
//     leader is such a member, so it lacks none, not even while it refuses producers.
//   - flush quorum: at its commit a record is on as many disks as the rule says, and in two racks if the
//     ISR has two. The late replica is within the bound.
//   - needed copies: a reassignment leaves two copies on disk, or as many as the candidates had.

// hasStored reports whether a crash would leave a broker with all committed records.
func (c *checker) hasStored(id int32) bool {
	s := &c.logs[id]
	return c.safe(s) >= c.committedEnd() && c.same(s, c.committedEnd())
}

// isUnknown reports whether a broker has a loss that the controller cannot know yet, or a log that
// nobody can read before the next start.
func (c *checker) isUnknown(id int32) bool { return c.w.node(id).lossy || c.logs[id].doubt }

func (l *lateness) checkCandidates() {
	w, c := l.w, &l.w.check
	im, p := w.controller.newest(), w.controller.partition()
	var late []int32
	for _, id := range slices.Concat(p.ISR, p.ELR) {
		if c.isUnknown(id) || c.hasStored(id) {
			continue
		}
		n, s := w.node(id), &c.logs[id]
		if n.remembersLoss() && !slices.Contains(p.ISR, id) { // it is no witness
			continue
		}
		late = append(late, id)
		isSuspect := p.Comparison != nil && slices.Contains(p.Comparison.Suspects, id)
		hasInLog := s.end >= c.committedEnd() && c.same(s, c.committedEnd())
		switch {
		case !isSuspect && !p.AllowsLate:
			w.fail("one late replica: broker %d has stored %d of %d committed records, and none may be late", id, c.safe(s), c.committedEnd())
		case !isSuspect && !hasInLog && n.up && n.registered(im) && !n.given:
			w.fail("one late replica: broker %d may lead and has [%d,%d), committed is %d", id, s.start, s.end, c.committedEnd())
		}
	}
	if len(late) > 1 {
		w.fail("one late replica: the candidates %v all lack some of the %d committed records on their disks", late, c.committedEnd())
	}
}

// noteStored runs before a broker may lose records, for which a leader may still count it. l may be nil.
func (l *lateness) noteStored(n *node) {
	if l != nil {
		l.hadStored[n.id] = max(l.hadStored[n.id], l.w.check.safe(&l.w.check.logs[n.id]))
	}
}

// noteCommits stores the time of the batches that were just committed. l may be nil.
func (l *lateness) noteCommits() {
	for l != nil && len(l.committedAt) < len(l.w.check.committed) {
		l.committedAt = append(l.committedAt, l.w.now)
	}
}

// checkCommit runs when a leader has raised the high watermark. l may be nil.
func (l *lateness) checkCommit(leader *node) {
	if l == nil {
		return
	}
	l.noteCommits()
	w, c := l.w, &l.w.check
	m := leader.view()
	for _, id := range m.ISR { // several brokers may have made progress in this event
		if n := w.node(id); n.up && n != leader {
			c.look(n)
		}
	}
	storedTo := func(id int32) int64 { return max(c.safe(&c.logs[id]), l.hadStored[id]) }
	stored := slices.DeleteFunc(slices.Clone(m.ISR), func(id int32) bool { return !c.isUnknown(id) && storedTo(id) < c.committedEnd() })
	if len(stored) == len(m.ISR) {
		return
	}
	late := m.ISR[slices.IndexFunc(m.ISR, func(id int32) bool { return !slices.Contains(stored, id) })]
	w.sum.Late.Commits++
	if late == leader.id {
		w.sum.Late.LeaderCommits++
	}
	oldest := l.committedAt[len(below(c.committed, storedTo(late)))]
	sharesRack := func(id int32) bool { return l.rack(id) == l.rack(stored[0]) }
	switch {
	case !wantsLate(leader.known.TopicByName(topicName)) || w.policy.minISR < 2 || len(stored) < max(w.policy.minISR, len(m.ISR)-1):
		w.fail("flush quorum: leader %d commits %d, which only %v of the ISR %v have stored", leader.id, c.committedEnd(), stored, m.ISR)
	case !sharesRack(late) && !slices.ContainsFunc(stored, func(id int32) bool { return !sharesRack(id) }):
		w.fail("flush quorum: leader %d commits %d without broker %d, the only one in its rack", leader.id, c.committedEnd(), late)
	case w.now-oldest > replica.MaxLate.Milliseconds():
		w.fail("flush quorum: leader %d commits %d, and broker %d is late by %d ms", leader.id, c.committedEnd(), late, w.now-oldest)
	}
}

// noteChange runs for each decision of the controller. l may be nil.
func (l *lateness) noteChange(was, is *meta.Partition) {
	if l == nil {
		return
	}
	if was.AllowsLate != is.AllowsLate {
		l.w.tell("one replica may be late: %t", is.AllowsLate)
	}
	if !slices.Equal(was.Replicas, is.Replicas) {
		l.checkRemoval(was, is)
	}
}

func (l *lateness) checkRemoval(was, is *meta.Partition) {
	c := &l.w.check
	hasLoss := func(id int32) bool { return c.isUnknown(id) || l.w.node(id).remembersLoss() }
	if c.unclean || l.w.policy.unclean || l.w.outage.victim != nil || slices.ContainsFunc(was.Replicas, hasLoss) {
		return
	}
	copies := func(ids []int32) int {
		return len(slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return !c.hasStored(id) }))
	}
	if had, has := copies(slices.Concat(was.ISR, was.ELR)), copies(is.Replicas); has < min(had, l.w.policy.minISR, 2) {
		l.w.fail("needed copies: the replicas %v have %d copies of the committed records, and %v had %d", is.Replicas, has, was.Replicas, had)
	}
}
