package group

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// The offsets of a deleted topic are removed in steps, so that commits and heartbeats need not wait
// for all groups. MarkTopicRemoved only notes the deletion, and RemoveMarked visits the groups. A
// request for the offsets of a group that was not visited yet applies the deletions to that group
// first. So clients see the same as if all offsets had been removed at once.

// removedTopics has the deletions that some groups may not have applied yet.
type removedTopics struct {
	byName map[string][]removal
	count  int64 // number of the last deletion

	next   string // the group with which the present pass continues; "" between passes
	covers int64  // count at the beginning of the present pass
}

// removal is the deletion of one topic.
type removal struct {
	id     wire.UUID
	number int64
}

// topicUses counts the references of groups to topics, by a hash of the name. A collision only
// causes a needless pass over the groups.
type topicUses map[uint64]int

func (u topicUses) add(topic string, by int) {
	hash := hashOf(0, topic)
	u[hash] += by
	if u[hash] == 0 {
		delete(u, hash)
	}
}

// TopicRemoved removes the offsets of a deleted topic from all groups, both those with its id and
// those without any.
func (s *Shard) TopicRemoved(now int64, topic string, id wire.UUID) {
	s.MarkTopicRemoved(topic, id)
	for s.RemoveMarked() {
		continue
	}
}

// MarkTopicRemoved is TopicRemoved in constant time. It leaves the work to RemoveMarked.
func (s *Shard) MarkTopicRemoved(topic string, id wire.UUID) {
	if s.topicUses[hashOf(0, topic)] == 0 {
		return
	}
	r := &s.removed
	if r.byName == nil {
		r.byName = map[string][]removal{}
	}
	r.count++
	r.byName[topic] = append(r.byName[topic], removal{id, r.count})
}

// RemoveMarked removes the offsets of marked topics from a few groups. It returns true if it has to
// be called again.
func (s *Shard) RemoveMarked() (more bool) {
	r := &s.removed
	if r.byName == nil {
		return false
	}
	if r.next == "" {
		r.covers = r.count
	}
	r.next = s.walk(r.next, func(g *group) int {
		before := s.position
		g.applyRemovals()
		return len(g.offsets) + int(s.position-before)
	})
	if r.next != "" {
		return true
	}
	maps.DeleteFunc(r.byName, func(_ string, list []removal) bool { return list[len(list)-1].number <= r.covers })
	if len(r.byName) == 0 {
		r.byName = nil
	}
	return r.byName != nil
}

// current returns a group without the offsets of deleted topics, or nil.
func (s *Shard) current(groupID string) *group {
	g := s.groups[groupID]
	if g != nil {
		g.applyRemovals()
	}
	return g
}

// applyRemovals applies the deletions that were marked since the last call.
func (g *group) applyRemovals() {
	s := g.shard
	applied := g.removalsApplied
	if applied == s.removed.count {
		return
	}
	g.removalsApplied = s.removed.count
	isRemoved := func(topic string, id wire.UUID) bool {
		return slices.ContainsFunc(s.removed.byName[topic], func(r removal) bool {
			return r.number > applied && (id.IsZero() || id == r.id)
		})
	}
	for _, topic := range g.topics() {
		if isRemoved(topic, wire.UUID{}) {
			s.forgetRemoved(g, topic, func(id wire.UUID) bool { return isRemoved(topic, id) })
		}
	}
	s.forgetShared(g.id, func(topic string, id wire.UUID) bool { return !isRemoved(topic, id) })
}

// RemoveGoneTopics removes the offsets of topics that do not exist from all groups.
func (s *Shard) RemoveGoneTopics(exists func(topic string, id wire.UUID) bool) {
	s.eachGroup(func(g *group) {
		for _, topic := range g.topics() {
			s.forgetRemoved(g, topic, func(id wire.UUID) bool { return !exists(topic, id) })
		}
		s.forgetShared(g.id, exists)
	})
}

// forgetRemoved removes the offsets of a group that belong to a deleted topic with this name.
func (s *Shard) forgetRemoved(g *group, topic string, isRemoved func(id wire.UUID) bool) {
	var removed []int32
	s.forget(g, topic, func(p int32, c *committed) bool {
		isGone := isRemoved(c.topicID)
		if isGone {
			removed = append(removed, p)
		}
		return isGone
	})
	// The offset of an open transaction for a new topic with this name keeps its partition.
	removed = slices.DeleteFunc(removed, func(p int32) bool { return g.offsets[topic][p] != nil || g.unstable[topic][p] != nil })
	if len(removed) > 0 {
		slices.Sort(removed)
		s.noteRemovedTopic(g.id, topic, slices.Compact(removed))
	}
}

// noteRemovedTopic names no client, because the present request has not deleted the topic.
func (s *Shard) noteRemovedTopic(groupID, topic string, partitions []int32) {
	s.note(groupID, actor{}, Event{Kind: events.OffsetsDeleted, Object: events.Object{Topic: topic}, Cause: events.WithTheirTopic, Partitions: partitions})
}
