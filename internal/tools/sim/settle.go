package sim

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// healedFor limits the events that a cluster without faults may need to settle, for each three
// brokers.
const healedFor = 20_000

// heal ends all faults, and breaks the streams on which frames were lost. Other streams stay,
// because a new subscription would hide that one of them stands still.
func (w *world) heal() {
	if w.failure != nil {
		return
	}
	w.tell("healing")
	hostile := w.policy.hostile
	w.healing, w.policy.hostile = true, false
	w.cut = [Most + 1][Most + 1]bool{}
	for _, n := range w.nodes {
		n.paused, n.slow = 0, 0
		n.stalled, n.away = 0, 0
		n.empty()
		n.mend()
	}
	for _, c := range slices.Clone(w.conns) {
		if hostile {
			c.break_("healed")
		}
	}
	if w.quorum != nil {
		w.quorum.heal()
	}
	if w.tiering != nil {
		w.tiering.heal()
	}
}

// runUntil runs the healed cluster until done is true. Otherwise the invariant is broken.
func (w *world) runUntil(invariant string, done func() bool) {
	events := healedFor * len(w.nodes) / Fewest
	if w.tiering != nil {
		events *= 3
	}
	// A reader of the bucket needs a time that grows with the log. So the limit counts from the last
	// event that has brought one further than it was before.
	furthest := map[*historyReader]int64{}
	for limit := w.event + events; w.failure == nil && !done(); w.event++ {
		if w.tiering != nil && w.tiering.readersAdvance(furthest) {
			limit = w.event + events
		}
		if w.event == limit {
			w.fail("%s: healed for %d events, and the replicas are not all in sync: %s", invariant, events, w.state())
			return
		}
		w.step()
		w.after()
	}
}

// largeBatch is more than a leader sends to a throttled replica beside other records.
const largeBatch = 100 << 10

// moveIdle appends large batches, takes a replica away and adds it again. The new replica has to
// get all batches, although no further append wakes its leader.
func (w *world) moveIdle() {
	const invariant = "progress without new records"
	for i := 0; i < 4 && w.failure == nil; i++ {
		var b record.Builder
		b.Reset(record.BuildOptions{})
		b.Add(w.now, nil, make([]byte, largeBatch))
		_, batch, err := b.Build(nil)
		if err != nil {
			w.fail("batch: %v", err)
			return
		}
		w.node(w.controller.partition().Leader).append(batch, true, func(engine.Appended) {})
		w.runUntil(invariant, w.settled)
	}
	all := w.controller.partition().Replicas
	last := w.node(all[len(all)-1])
	for _, replicas := range [][]int32{all[:len(all)-1], all} {
		rs, _ := meta.AlterPartitionReassignments(w.controller.newest(),
			[]meta.PartitionReassignment{{Topic: topicName, Replicas: replicas}}, false, &w.controller.rules)
		w.controller.commit("reassignment of the idle partition", rs...)
		w.runUntil(invariant, func() bool { return w.settled() && (last.partition() != nil) == slices.Contains(replicas, last.id) })
	}
}

// inSync reports whether each partition has a leader and all its replicas.
func (w *world) inSync() bool {
	return !slices.ContainsFunc(w.controller.partitions(), func(p *meta.Partition) bool {
		return len(p.ISR) != len(p.Replicas) || p.Leader == meta.NoLeader || p.Reassignment != nil
	})
}

// settled reports whether every replica runs, is in sync, and knows that everything is committed.
func (w *world) settled() bool {
	if w.transactions != nil && !w.transactions.settled() {
		return false
	}
	if !w.inSync() || (w.quorum != nil && !w.quorum.settled()) {
		return false
	}
	p := w.controller.partition()
	leader := w.node(p.Leader).partition()
	if leader == nil {
		return false
	}
	for _, id := range p.Replicas {
		n := w.node(id)
		// The end of a log that was not recovered yet is only a lower limit.
		if q := n.partition(); !n.up || q == nil || q.Log().Ready() != nil || q.HighWatermark() != q.Log().LogEnd() ||
			q.Log().LogEnd() != leader.Log().LogEnd() ||
			(w.tiering == nil && q.Log().LogStart() < leader.Log().LogStart()) || (!w.check.unclean && q.Log().LogEnd() != w.check.committedEnd()) {
			return false
		}
	}
	return true
}

// agreed checks that all replicas of a settled cluster have the same log. After an unclean election
// no other check is possible.
func (w *world) agreed() {
	if w.failure != nil {
		return
	}
	p := w.controller.partition()
	for _, id := range p.Replicas {
		w.check.look(w.node(id))
	}
	leader := &w.check.logs[p.Leader]
	for _, id := range p.Replicas {
		s := &w.check.logs[id]
		if start := max(s.start, leader.start); !slices.Equal(since(s.batches, start), since(leader.batches, start)) {
			w.fail("log matching: at rest broker %d has another log than leader %d", id, p.Leader)
		}
	}
}

func (w *world) state() (s string) {
	if w.tiering != nil {
		s = w.tiering.state()
	}
	if w.quorum != nil {
		s += w.quorum.state()
	}
	if w.transactions != nil {
		return s + w.transactions.state()
	}
	s += fmt.Sprintf("partition %+v;", *w.controller.partition())
	for _, n := range w.nodes {
		p := n.partition()
		if p == nil {
			s += fmt.Sprintf(" broker %d up %v, no replica;", n.id, n.up)
			continue
		}
		epoch, leads := p.Leads()
		s += fmt.Sprintf(" broker %d up %v, epoch %d, leads %v, high watermark %d, log [%d,%d);",
			n.id, n.up, epoch, leads, p.HighWatermark(), p.Log().LogStart(), p.Log().LogEnd())
	}
	return s
}
