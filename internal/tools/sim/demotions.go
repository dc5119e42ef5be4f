package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/meta"
)

// demotes reports whether the cluster of a seed demotes slow brokers.
func demotes(seed uint64) bool { return seed%13%4 == 2 && !isTiered(seed) && !isSeparate(seed) }

// demotions runs the watches of the brokers and the judge of the controller. It adds suspicions without
// evidence and orders of an operator, because no demotion may lose a record.
type demotions struct {
	w       *world
	r       *rand.Rand
	judge   demotion.Judge
	reports []demotion.Suspicion // suspicions on their way to the controller
}

func newDemotions(w *world) *demotions {
	d := &demotions{w: w, r: rand.New(rand.NewPCG(w.o.Seed, 2))}
	d.judge.Reset(w.now)
	if w.controller.newest().Level() < meta.HandoverLevel {
		w.controller.commit("the level of handovers", meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.HandoverLevel})
	}
	return d
}

// newWatch returns the watch for a life of a broker, or nil without demotions. step calls its Look.
func (d *demotions) newWatch(n *node) *demotion.Watch {
	if d == nil {
		return nil
	}
	watch := demotion.NewWatch(demotion.WatchOptions{
		Self:   n.id,
		Now:    func() int64 { return d.w.now },
		Later:  func(int64) {},
		Report: func(s demotion.Suspicion) { d.reports = append(d.reports, s) },
	})
	watch.Enable(true)
	return watch
}

// step runs before each other event.
func (d *demotions) step() {
	w, c := d.w, &d.w.controller
	for _, n := range w.nodes {
		if n.runs() {
			n.watch.Look()
		}
	}
	at, node := demotion.Time{Now: w.now, Wall: w.now}, int32(1+d.r.IntN(len(w.nodes)))
	switch x := d.r.IntN(1000); {
	case x < 30:
		rs, err := d.judge.Review(c.newest(), !w.healing, at, &c.rules)
		d.commit("review of demotions", rs, err)
	case w.healing:
		d.reports = nil
	case x < 32:
		s := demotion.Suspicion{Node: node, Epoch: demotion.EpochOf(c.newest(), node), Step: meta.DemotionStep(1 + d.r.IntN(2)), Late: d.r.Int64N(2000)}
		s.Blocked = s.Late%4 == 0
		d.reports = append(d.reports, s)
	case x < 33 && c.newest().Broker(node) != nil && c.newest().BrokerCount() > 1:
		rs, err := demotion.Order{Node: node, Demote: d.r.IntN(2) == 0}.Decide(c.newest(), &c.rules)
		d.commit(fmt.Sprintf("an order about broker %d", node), rs, err)
	case x < 200 && len(d.reports) > 0:
		s := d.reports[0]
		d.reports = d.reports[1:]
		d.decide(&s)
	case x >= 997:
		d.avoidCuts()
	}
}

// avoidCuts tells the controller of the links that are cut at this moment. Its reaction may shrink an ISR
// or replace a running leader, and must lose no record.
func (d *demotions) avoidCuts() {
	w, rules := d.w, d.w.controller.rules
	for _, from := range w.nodes {
		for _, to := range w.nodes {
			if from != to && w.cut[from.id][to.id] {
				rules.Paths = append(rules.Paths, meta.Path{From: from.id, To: to.id})
			}
		}
	}
	w.controller.commit("broken paths", meta.AvoidBrokenPaths(w.controller.newest(), &rules)...)
}

// decide gives a suspicion to the judge.
func (d *demotions) decide(s *demotion.Suspicion) {
	w, c := d.w, &d.w.controller
	if d.judge.Note(c.newest(), s, w.now) {
		rs, err := d.judge.Decide(c.newest(), s, demotion.Time{Now: w.now, Wall: w.now}, &c.rules)
		w.sum.Demotions += min(len(rs), 1)
		d.commit(fmt.Sprintf("broker %d is demoted: %s", s.Node, s.Evidence), rs, err)
	}
}

// commit applies a decision, and checks that it has left each partition its leader and enough replicas.
func (d *demotions) commit(what string, rs []meta.Record, err error) {
	w := d.w
	if err != nil {
		w.fail("controller: %s: %v", what, err)
		return
	}
	before := w.controller.partitions()
	w.controller.commit(what, rs...)
	for i, is := range w.controller.partitions() {
		was := before[i]
		shrunk := len(is.ISR) < len(was.ISR) && slices.Equal(was.Replicas, is.Replicas)
		if (shrunk && len(is.ISR) < is.ISRFloor(w.policy.minISR)) || (was.Leader != meta.NoLeader && is.Leader == meta.NoLeader) {
			w.fail("demotion: %s has changed the partition %+v to %+v", what, *was, *is)
		}
	}
}
