package meta

import (
	"slices"

	"github.com/millrace/millrace/wire"
)

// TopicRules holds the settings of a topic that decisions about its partitions use.
type TopicRules struct {
	MinISR  int  // min.insync.replicas
	Unclean bool // unclean.leader.election.enable
	// Fsync is true for millrace.durability=fsync, and for flush settings with the same effect. Then
	// a power cut takes no record that a replica has acknowledged.
	Fsync bool
}

// topics returns a function that reads the rules of a topic from the settings in im.
func (r *Rules) topics(im *Image) func(t *Topic) TopicRules {
	if r.Topics == nil {
		return func(*Topic) TopicRules { return TopicRules{MinISR: 1} }
	}
	return r.Topics(im)
}

// change computes the record for a change of one partition. A decision takes a change from
// newChange, which holds the present state, and sets some fields: isr, replicas, election and so
// on. Then record derives the rest:
//
//  1. completeReassignment ends a reassignment if the new replicas are in sync.
//  2. eligible finds the eligible leader replicas.
//  3. elect chooses the leader.
//  4. record compares the result with the present state and returns the fields that differ.
//
// If these steps would replace a running leader, planHandover postpones the first and the third.
type change struct {
	im     *Image
	topic  *Topic
	number int32
	was    *Partition
	rules  TopicRules
	full   FullDisks
	paths  BrokenPaths

	replicas, isr    []int32
	adding, removing []int32
	// elr holds the eligible leader replicas. record derives it from the other fields.
	elr       []int32
	mayLead   func(id int32) bool      // reports whether a broker may lead
	directory func(id int32) wire.UUID // chooses the log directory of a new replica
	election  election
	// lost is a replica that may lack records that it has acknowledged, or NoLeader.
	lost int32
	// forgot is a replica that may have lost records from its disk, whether or not it stays eligible.
	forgot int32
	// wiped is true if the lost replica has no records at all, because its directory is new.
	wiped bool
	// restored is true if the lost replica is a copy from before the last start of its broker.
	restored  bool
	recovered bool
	// uncleanWinner is the log that a comparison has chosen although it may lack committed records.
	uncleanWinner *candidate
	// comparison is the next state of the comparison of logs. record removes what no longer applies.
	comparison Comparison
	handover   Handover
	handedOver bool // the election need not wait for the leader any longer
	allowsLate bool
}

func newChange(im *Image, t *Topic, number int32, rules TopicRules) *change {
	was := &t.Partitions[number]
	c := &change{im: im, topic: t, number: number, was: was, rules: rules, replicas: was.Replicas, isr: was.ISR,
		mayLead: im.active, lost: NoLeader, forgot: NoLeader, comparison: was.comparison(), handover: was.Handover, allowsLate: was.AllowsLate}
	c.directory = func(id int32) wire.UUID { return new(directoryChooser).choose(im, id) }
	if was.Reassignment != nil {
		c.adding, c.removing = was.Reassignment.Adding, was.Reassignment.Removing
	}
	if rules.Unclean {
		c.election = unclean
	}
	return c
}

// useReports gives the election the facts that brokers have reported in their heartbeats.
func (c *change) useReports(rules *Rules) { c.full, c.paths = rules.Full, rules.Paths }

// record returns the record that makes the change. ok is false if nothing changes.
func (c *change) record() (r PartitionChangeRecord, ok bool) {
	leader, dirty := c.was.Leader, false
	if c.planHandover() {
		c.elr = c.eligible()
	} else {
		c.completeReassignment()
		c.elr = c.eligible()
		leader, dirty = c.elect()
	}
	switch {
	case dirty:
		c.isr, c.elr = []int32{leader}, nil
	case slices.Contains(c.elr, leader):
		c.isr, c.elr = []int32{leader}, minus(c.elr, leader)
		if c.minISR() == 1 {
			c.elr = nil
		}
	}
	r = PartitionChangeRecord{TopicID: c.topic.ID, Number: c.number, Leader: LeaderUnchanged, Unclean: dirty}
	// A new leader epoch also begins when a replica is removed. Otherwise the removed replica could
	// still respond in the present epoch.
	if leader != c.was.Leader || !covers(c.replicas, c.was.Replicas) {
		r.Leader = leader
	}
	r.Recovered = c.recovered && c.was.Recovering && !dirty
	r.Replicas = changed(c.was.Replicas, c.replicas)
	r.ISR = changed(c.was.ISR, c.isr)
	r.ELR = changed(c.was.ELR, c.elr)
	r.LastKnownELR = changed(c.was.LastKnownELR, c.lastKnown(leader))
	r.Comparison = c.changedComparison(leader, dirty)
	r.Handover = c.changedHandover(leader)
	if c.allowsLate != c.was.AllowsLate {
		r.AllowsLate = new(c.allowsLate)
	}
	moving := c.was.moving()
	r.Adding, r.Removing = changed(moving.Adding, c.adding), changed(moving.Removing, c.removing)
	if r.Replicas != nil || c.wiped {
		r.Dirs = c.dirs()
	}
	ok = r.Leader != LeaderUnchanged || r.Recovered || r.Replicas != nil || r.ISR != nil || r.ELR != nil || r.LastKnownELR != nil ||
		r.Adding != nil || r.Removing != nil || r.Dirs != nil || r.Comparison != nil || r.Handover != nil || r.AllowsLate != nil
	return r, ok
}

// completeReassignment removes the old replicas when all new ones are in sync. A reassignment to
// fewer replicas waits for all that stay, so that it does not shrink the ISR (KAFKA-19975). It also
// waits while it would leave fewer than min.insync.replicas copies of the committed records.
func (c *change) completeReassignment() {
	if len(c.adding) == 0 && len(c.removing) == 0 {
		return
	}
	stay, inSync := minus(c.replicas, c.removing...), minus(c.isr, c.removing...)
	awaited := minus(c.adding, c.removing...)
	if len(c.adding) < len(c.removing) {
		awaited = stay
	}
	if len(inSync) == 0 || !covers(inSync, awaited) {
		return
	}
	done := *c
	done.replicas = stay
	done.isr = inSync
	done.adding = nil
	done.removing = nil
	if done.keepsEnoughCopies(done.minISR()) {
		*c = done
	}
}

func (c *change) minISR() int {
	p := Partition{Replicas: c.replicas, Reassignment: reassignment(c.adding, c.removing)}
	return p.MinISR(c.rules.MinISR)
}

// eligible returns the eligible leader replicas of KIP-966. While fewer than min.insync.replicas
// are in sync, the high watermark stands still. So a replica that leaves the ISR still has all
// records below it, unless it loses some. With enough replicas in sync the high watermark advances
// without the others, and the list is empty.
func (c *change) eligible() []int32 {
	if len(c.isr) >= c.minISR() {
		return nil
	}
	was := c.was.ELR
	// The value of min.insync.replicas has been lowered since.
	if len(c.was.ISR) >= c.was.MinISR(c.rules.MinISR) {
		was = nil
	}
	return pick(c.replicas, func(id int32) bool {
		return id != c.lost && !slices.Contains(c.isr, id) && (slices.Contains(c.was.ISR, id) || slices.Contains(was, id))
	})
}

// lastKnown returns the last leader while the partition has none, as Kafka does. A replica that has
// lost its directory is left out. So is an older copy, unless it is the only replica: an unclean
// election of it would remove the newer records of the others.
func (c *change) lastKnown(leader int32) []int32 {
	last := c.was.LastKnownELR
	switch {
	case leader != NoLeader:
		return nil
	case c.was.Leader != NoLeader:
		last = []int32{c.was.Leader}
	}
	outdated := c.wiped || (c.restored && len(c.replicas) > 1)
	return pick(last, func(id int32) bool { return slices.Contains(c.replicas, id) && !(outdated && id == c.lost) })
}

// dirs returns the directories of the replicas, or nil if they do not change. New and wiped
// replicas get a directory that their broker has now.
func (c *change) dirs() []wire.UUID {
	dirs := make([]wire.UUID, len(c.replicas))
	for i, id := range c.replicas {
		at := slices.Index(c.was.Replicas, id)
		switch {
		case at < 0 || (c.wiped && id == c.lost):
			dirs[i] = c.directory(id)
		case len(c.was.Dirs) > 0:
			dirs[i] = c.was.Dirs[at]
		}
	}
	if slices.Equal(dirs, c.was.Dirs) {
		return nil
	}
	if len(c.was.Dirs) == 0 && !slices.ContainsFunc(dirs, func(id wire.UUID) bool { return !id.IsZero() }) {
		return nil
	}
	return dirs
}

// changed returns the list for the record, or nil if the list has not changed.
func changed(was, is []int32) []int32 {
	switch {
	case slices.Equal(was, is):
		return nil
	case is == nil:
		return []int32{}
	}
	return is
}

// pick returns the elements of l for which f holds.
func pick(l []int32, f func(id int32) bool) []int32 {
	picked := make([]int32, 0, len(l))
	for _, id := range l {
		if f(id) {
			picked = append(picked, id)
		}
	}
	return picked
}

// minus returns the elements of l that are not in others.
func minus(l []int32, others ...int32) []int32 {
	return pick(l, func(id int32) bool { return !slices.Contains(others, id) })
}

// covers reports whether l contains all the others.
func covers(l, others []int32) bool {
	return !slices.ContainsFunc(others, func(id int32) bool { return !slices.Contains(l, id) })
}
