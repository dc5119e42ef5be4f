package group

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A share group knows in which partitions it has a state at the share coordinator. A change of
// these states has three steps, so that a failover leaves no state of which the group does not
// know:
//
//	the group's record lists the partitions as initializing, or their topic as deleting
//	--> the caller asks the share coordinator --> FinishShareChange writes the outcome
//
// A group has one change in progress. Each initialization has a higher group epoch than the one
// before, so the share coordinator refuses a late one.

// shareStates is that part of a shareGroup.
type shareStates struct {
	stateRecord
	names      map[string]string // names of the topics in the record, by their sets
	readyHash  uint64            // hash of the field ready
	stateBytes int

	// The other fields are not stored.
	change     *ShareChange // the change in progress
	nextChange int64        // when the change is given up, or when a failed one may be repeated
	usedEpoch  int32        // no initialization has had a higher epoch
	complete   uint64       // a fingerprint at which no subscribed partition was without a state
	noRoom     Refusal      // the reason why the last initialization could not begin
}

// stateRecord is the content of the record. It is immutable.
type stateRecord struct {
	ready, initializing slots
	deleting            slots // one for each topic, with the partition 0
}

const (
	changePatienceMs = 60_000 // longest wait for a change whose end is not reported
	changeRetryMs    = 500    // pause after an initialization that has failed
	stateSlotBytes   = 32
)

// ShareChange is a change of the states of a share group. The caller waits until the records of the
// decision are durable. It then asks the share coordinator, sets the codes, and calls
// FinishShareChange.
type ShareChange struct {
	Group      string
	Delete     bool  // the states are deleted; otherwise they are initialized
	StateEpoch int32 // state epoch of an initialization
	Partitions []SharePartition
	// AtLimit is set with the codes of the partitions, if a share coordinator had no memory for a state.
	AtLimit bool

	of *shareGroup
	by actor // the client whose request has begun the change
	// wholeTopics means that the partitions of a topic count as initialized only together. A later
	// attempt would take the others for new partitions, which start at offset 0.
	wholeTopics bool
}

// SharePartition is a partition of a ShareChange.
type SharePartition struct {
	Topic     wire.UUID
	Partition int32
	Start     int64 // start offset of an initialization; -1: the leader chooses it by share.auto.offset.reset
	Code      wire.Code
}

func (p SharePartition) slot() slot { return slot{set: topicSet(p.Topic), partition: p.Partition} }

// ofSet returns the slots of one set.
func (s slots) ofSet(set string) slots {
	from, _ := slices.BinarySearchFunc(s, set, func(x slot, set string) int { return strings.Compare(x.set, set) })
	to := from
	for to < len(s) && s[to].set == set {
		to++
	}
	return s[from:to]
}

// without returns a copy without the slots for which drop returns true.
func (s slots) without(drop func(slot) bool) slots { return slices.DeleteFunc(slices.Clone(s), drop) }

// statesValue returns the value of the record. It leaves out a new topic that is deleted already.
func (g *shareGroup) statesValue(r stateRecord) []byte {
	im := g.shard.image()
	topics := func(some slots) (list []topicrecords.ShareGroupPartitionsValueTopic) {
		for run := range some.runs() {
			id := topicID(run[0].set)
			name, known := g.names[run[0].set]
			if t := im.TopicByID(id); t != nil {
				name, known = t.Name, true
			}
			if known {
				list = append(list, topicrecords.ShareGroupPartitionsValueTopic{TopicID: id, TopicName: name, Partitions: run.partitions()})
			}
		}
		return list
	}
	v := topicrecords.ShareGroupPartitionsValue{Initializing: topics(r.initializing), Initialized: topics(r.ready)}
	for _, t := range topics(r.deleting) {
		v.Deleting = append(v.Deleting, topicrecords.ShareGroupPartitionsValueDeletingTopic{TopicID: t.TopicID, TopicName: t.TopicName})
	}
	return encodeValue(&v)
}

func (g *shareGroup) writeStates(r stateRecord) {
	g.write(topicrecords.TypeSharePartitions, "", g.statesValue(r))
}

func (g *shareGroup) applyStates(value []byte) error {
	var v topicrecords.ShareGroupPartitionsValue
	if value != nil {
		if err := decodeValue(value, &v); err != nil {
			return err
		}
	}
	g.countUses(-1)
	g.names = map[string]string{}
	slotsOf := func(topics []topicrecords.ShareGroupPartitionsValueTopic) slots {
		var list []slot
		for _, t := range topics {
			list, g.names[topicSet(t.TopicID)] = appendSlots(list, slot{set: topicSet(t.TopicID)}, t.Partitions, nil), t.TopicName
		}
		return sortSlots(list)
	}
	r := stateRecord{ready: slotsOf(v.Initialized), initializing: slotsOf(v.Initializing)}
	for _, t := range v.Deleting {
		r.deleting, g.names[topicSet(t.TopicID)] = append(r.deleting, slot{set: topicSet(t.TopicID)}), t.TopicName
	}
	r.deleting = sortSlots(r.deleting)
	g.countUses(1)
	bytes := (len(r.ready) + len(r.initializing) + len(r.deleting)) * stateSlotBytes
	for _, name := range g.names {
		bytes += topicNameOverhead + len(name)
	}
	g.charge(bytes - g.stateBytes)
	g.stateRecord = r
	g.stateBytes = bytes
	g.readyHash = 0
	for run := range r.ready.runs() {
		g.readyHash += hashOf(uint64(len(run)), run[0].set)
	}
	return nil
}

// countUses adds the topics of the record to the counts of the shard, or subtracts them.
func (g *shareGroup) countUses(by int) {
	for _, name := range g.names {
		g.shard.topicUses.add(name, by)
	}
}

func (g *shareGroup) release() {
	g.epochGroup.release()
	g.countUses(-1)
}

func (g *shareGroup) loaded(now int64) {
	g.epochGroup.loaded(now)
	g.usedEpoch = g.epoch
}

// forgetShared removes the topics that do not exist from the record of a share group. The share
// coordinator removes their states by itself.
func (s *Shard) forgetShared(groupID string, exists func(topic string, id wire.UUID) bool) {
	g := find[*shareGroup](s, groupID)
	if g == nil {
		return
	}
	gone := map[string]bool{}
	for set, name := range g.names {
		if !exists(name, topicID(set)) {
			gone[set] = true
		}
	}
	for _, set := range slices.Sorted(maps.Keys(gone)) {
		if len(g.ready.ofSet(set)) > 0 {
			s.noteRemovedTopic(groupID, g.names[set], nil)
		}
	}
	drop := func(x slot) bool { return gone[x.set] }
	if len(gone) > 0 {
		g.writeStates(stateRecord{g.ready.without(drop), g.initializing.without(drop), g.deleting.without(drop)})
	}
}

// initializeMissing begins the initialization of the subscribed partitions without a state. New
// partitions of a topic that the group reads start at 0, so that none of their records is skipped.
func (g *shareGroup) initializeMissing(now int64) *ShareChange {
	fingerprint := g.fingerprint()
	if fingerprint == g.complete || now < g.nextChange {
		return nil
	}
	im := g.shard.image()
	c := &ShareChange{wholeTopics: true}
	for _, name := range slices.Sorted(maps.Keys(g.wanted)) {
		t := im.TopicByName(name)
		if t == nil {
			continue
		}
		set, start := topicSet(t.ID), int64(-1)
		ready := g.ready.ofSet(set)
		if len(ready) > 0 {
			start = 0
		}
		for p := range int32(len(t.Partitions)) {
			if !ready.has(slot{set: set, partition: p}) {
				c.Partitions = append(c.Partitions, SharePartition{Topic: t.ID, Partition: p, Start: start})
			}
		}
	}
	if len(c.Partitions) == 0 {
		g.complete, g.noRoom = fingerprint, Refusal{}
		return nil
	}
	if g.noRoom = g.beginInitialize(now, c); g.noRoom.Code != wire.None {
		g.nextChange = now + obstacleRetryMs
		return nil
	}
	return c
}

// beginInitialize writes the records that come before an initialization.
func (g *shareGroup) beginInitialize(now int64, c *ShareChange) Refusal {
	s, r := g.shard, g.stateRecord
	var more []slot
	for _, p := range c.Partitions {
		if x := p.slot(); !r.ready.has(x) && !r.initializing.has(x) {
			more = append(more, x)
		}
	}
	if len(more) > 0 {
		r.initializing = r.initializing.union(more)
		value := g.statesValue(r)
		if size := len(g.id) + len(value); size > s.options.MaxRecordBytes {
			return refuse(wire.UnknownServerError, "The partitions of the share group take %d bytes in its record, more than the limit of %d. "+
				"Subscribe to fewer topics, or delete the offsets of topics that the group does not read any more.", size, s.options.MaxRecordBytes)
		}
		if !s.admitsGrowth(g.id, len(more)*stateSlotBytes) {
			return noMemory
		}
		g.write(topicrecords.TypeSharePartitions, "", value)
	}
	if g.epoch <= g.usedEpoch {
		g.writeEpoch(g.epoch+1, g.epochGroup.hash)
	}
	if g.isEmpty() && g.targetEpoch < g.epoch {
		g.writeTargetEpoch(now, g.epoch)
	}
	c.StateEpoch, g.usedEpoch = g.epoch, g.epoch
	g.begin(now, c)
	return Refusal{}
}

func (g *shareGroup) begin(now int64, c *ShareChange) {
	c.Group, c.of = g.id, g
	c.by = g.shard.sender()
	g.change, g.nextChange = c, now+changePatienceMs
}

// FinishShareChange stores the outcome of a change. It returns false if the shard does not wait for
// the change, for example because it was loaded again.
func (s *Shard) FinishShareChange(now int64, c *ShareChange) bool {
	g := c.of
	if g.shard != s || g.released || g.change != c {
		return false
	}
	if c.AtLimit {
		s.note(g.id, c.by, capacity.ShareStates.Refusal("the state of a partition"))
	}
	failed := map[string]bool{}
	for _, p := range c.Partitions {
		if p.Code != wire.None {
			failed[topicSet(p.Topic)] = true
		}
	}
	g.change, g.nextChange = nil, 0
	if len(failed) > 0 {
		g.nextChange = now + changeRetryMs
	}
	var list []slot
	for _, p := range c.Partitions {
		if x := p.slot(); p.Code == wire.None && !(failed[x.set] && (c.Delete || c.wholeTopics)) {
			list = append(list, x)
		}
	}
	if len(list) == 0 {
		return true
	}
	r, done := g.stateRecord, sortSlots(list)
	if !c.Delete {
		r.ready, r.initializing = r.ready.union(done), r.initializing.without(done.has)
	}
	// A topic whose deletion has failed has no old state left when all its partitions have a new
	// one.
	r.deleting = r.deleting.without(func(x slot) bool {
		return len(done.ofSet(x.set)) > 0 && (c.Delete || c.wholeTopics)
	})
	g.writeStates(r)
	return true
}

// checkIdle returns the reason why the offsets of a group cannot be changed now, if any.
func (g *shareGroup) checkIdle(now int64) Refusal {
	switch {
	case !g.isEmpty():
		return Refusal{wire.NonEmptyGroup, wire.NonEmptyGroup.Message()}
	case g.change != nil && now < g.nextChange: // clients repeat the request
		return Refusal{wire.CoordinatorLoadInProgress, "Another change of the group's offsets is in progress."}
	}
	return Refusal{}
}

// AlterShareOffsets begins to set the start offsets of a share group without members, and creates
// the group if necessary. The partitions must exist and be distinct. Without any the change is nil.
func (s *Shard) AlterShareOffsets(now int64, groupID string, partitions []SharePartition) (*ShareChange, Refusal) {
	g, refusal := open[*shareGroup](s, groupID, Share, true, epochGroupOverhead)
	if g != nil {
		refusal = g.checkIdle(now)
	}
	if refusal.Code != wire.None || len(partitions) == 0 {
		return nil, refusal
	}
	c := &ShareChange{Partitions: partitions}
	if refusal = g.beginInitialize(now, c); refusal.Code != wire.None {
		return nil, refusal
	}
	g.noteShareChange(c, Event{Kind: events.OffsetsMoved,
		Cause: fmt.Sprintf("moved while the group had no members (partition %d: to %d)", partitions[0].Partition, partitions[0].Start)})
	return c, refusal
}

// DeleteShareOffsets begins to delete the states of a share group without members in some topics.
// The change has the topics in which the group has states. It is nil if there are none.
func (s *Shard) DeleteShareOffsets(now int64, groupID string, topics []wire.UUID) (*ShareChange, Refusal) {
	g, refusal := existing[*shareGroup](s, groupID, Share)
	if g != nil {
		refusal = g.checkIdle(now)
	}
	if refusal.Code != wire.None {
		return nil, refusal
	}
	wanted := make(map[string]bool, len(topics))
	for _, id := range topics {
		wanted[topicSet(id)] = true
	}
	c := g.beginDelete(now, func(x slot) bool { return wanted[x.set] })
	if c != nil {
		g.noteShareChange(c, Event{Kind: events.OffsetsDeleted, Cause: "deleted"})
	}
	return c, refusal
}

// PrepareDelete is the step before Delete. For a share group it begins to delete the states. Delete
// follows at once if the change is nil and the code is None, and otherwise after FinishShareChange.
func (s *Shard) PrepareDelete(now int64, groupID string) (*ShareChange, wire.Code) {
	g := find[*shareGroup](s, groupID)
	if g == nil {
		return nil, wire.None
	}
	if refusal := g.checkIdle(now); refusal.Code != wire.None {
		return nil, refusal.Code
	}
	g.deleter = s.sender()
	return g.beginDelete(now, func(slot) bool { return true }), wire.None
}

// beginDelete writes the record that comes before the deletion of the topics that which selects.
func (g *shareGroup) beginDelete(now int64, which func(slot) bool) *ShareChange {
	im := g.shard.image()
	r := g.stateRecord
	c := &ShareChange{Delete: true}
	var topics []slot
	for run := range sortSlots(slices.Concat(r.ready, r.initializing, r.deleting)).runs() {
		t := im.TopicByID(topicID(run[0].set))
		if t == nil || !which(run[0]) {
			continue
		}
		topics = append(topics, slot{set: run[0].set})
		for p := range int32(len(t.Partitions)) {
			c.Partitions = append(c.Partitions, SharePartition{Topic: t.ID, Partition: p})
		}
	}
	if len(topics) == 0 {
		return nil
	}
	g.writeStates(stateRecord{r.ready.without(which), r.initializing.without(which), r.deleting.union(topics)})
	g.begin(now, c)
	return c
}

// SharePartitions calls f for each topic in which a share group has states, with their partitions.
func (s *Shard) SharePartitions(groupID string, f func(topic *meta.Topic, partitions []int32)) {
	g := find[*shareGroup](s, groupID)
	if g == nil {
		return
	}
	for run := range g.ready.runs() {
		if t := s.image().TopicByID(topicID(run[0].set)); t != nil {
			f(t, run.partitions())
		}
	}
}

func (g *shareGroup) print(b *strings.Builder) {
	g.epochGroup.print(b)
	fmt.Fprintf(b, "  ready=%s initializing=%s deleting=%s\n", g.ready.text(g.setName), g.initializing.text(g.setName), g.deleting.text(g.setName))
}
