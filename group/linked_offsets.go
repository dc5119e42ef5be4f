package group

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A cluster link copies the committed offsets of groups that still run at its source. A tagged field
// marks the records of these offsets, and the link replaces only offsets with that mark. So a seek
// backwards at the source is copied, while a group that has moved here is never overwritten.
//
// The commits of clients remember the copied offset that the first of them has replaced. If the source
// has another offset later, the group has also run there, and its commits here were only a rehearsal.
// The link goes on copying the other partitions of the topic, so their offsets remember the same.

// LinkedOffsets has offsets of one group for topics of a cluster link. The nodes exchange it as JSON.
type LinkedOffsets struct {
	Group  string
	Topics []LinkedTopic
}

// LinkedTopic has the offsets of a group for one topic.
type LinkedTopic struct {
	Name       string
	ID         wire.UUID // topic id in this cluster
	Partitions []LinkedPartition
}

// LinkedPartition is a committed offset. It has no leader epoch, because the two clusters count
// epochs separately, and a Java consumer stalls on an epoch above that of the leader.
type LinkedPartition struct {
	Partition int32
	Offset    int64
	Metadata  string `json:",omitempty"`
}

// LinkedResult is the result of StoreLinked.
type LinkedResult struct {
	Code wire.Code // why some offsets were not stored; the call may be repeated
	// Moved reports that some offsets were left alone, because the group uses them in this cluster.
	Moved bool
}

// OwnOffsets has the offsets that clients have committed in this cluster, without those of a link.
type OwnOffsets struct {
	LinkedOffsets
	Subscribed []string // the topics to which members subscribe now
	Pending    bool     // an open transaction has further offsets
	// AtSource has the offsets that the group had at the source when it first committed here, or that a
	// return has left there. It covers all partitions of the topics in Topics, as far as they are known.
	AtSource []LinkedTopic `json:",omitempty"`
}

// renewalsPerRetention says how often an unchanged offset is written again within its retention
// time. Most of that time is then left when the source fails.
const renewalsPerRetention = 8

// StoreLinked stores the offsets that a group has at the source of a cluster link. It skips the
// topics to which a member subscribes, and the partitions for which a client has committed. It
// emits records only for changes and for renewals, so the link passes all offsets each time.
func (s *Shard) StoreLinked(now int64, r *LinkedOffsets) (result LinkedResult) {
	wall := s.wall(now)
	g := s.current(r.Group)
	isNew := g == nil
	switch {
	case len(r.Group) > math.MaxInt16: // the limit of a record's key
		return LinkedResult{Code: wire.InvalidGroupID}
	case isNew && !s.admitsGroup(r.Group, 0):
		return LinkedResult{Code: wire.CoordinatorNotAvailable}
	case isNew:
		g = s.create(wall, r.Group).group
	case g.membership.kind() == Share: // it has taken the name, and cannot have offsets
		return LinkedResult{Moved: true}
	}
	im := s.image()
	for _, linked := range r.Topics {
		switch t := im.TopicByID(linked.ID); {
		case t == nil || t.Copy == nil || t.Copy.State == meta.Copying:
			result.Code = wire.UnknownTopicID // this broker's image may be older than the link's
		case t.Copy.Link == "" || t.Copy.State == meta.FailedOver || t.Copy.State == meta.Stopped:
			// The source's offsets may refer to other records than ours.
		case g.hasSubscriber(t.Name):
			result.Moved = true
		default:
			committedHere := g.hasOwnOffsets(t)
			for _, p := range linked.Partitions {
				g.storeLinked(wall, t, p, committedHere, &result)
			}
		}
	}
	if result.Code == wire.CoordinatorNotAvailable {
		s.noteLimit(g.id, capacity.Offsets, "a new offset of a cluster link")
	}
	if isNew && len(g.offsets) == 0 {
		s.drop(g)
	}
	return result
}

// hasOwnOffsets reports whether a client has committed for the topic, also in an open transaction.
func (g *group) hasOwnOffsets(t *meta.Topic) bool {
	for _, c := range g.offsets[t.Name] {
		if c.isOwn(t.ID) {
			return true
		}
	}
	return len(g.unstable[t.Name]) > 0
}

// storeLinked is StoreLinked for one partition. committedHere is the result of hasOwnOffsets.
func (g *group) storeLinked(wall int64, t *meta.Topic, p LinkedPartition, committedHere bool, result *LinkedResult) {
	if p.Offset < 0 || p.Partition < 0 {
		return
	}
	if !t.Copy.Follows() {
		// The records from the cut on were produced here, so a group at the source has not read them.
		if int(p.Partition) >= len(t.Copy.Cuts) {
			return
		}
		p.Offset = min(p.Offset, t.Copy.Cuts[p.Partition])
	}
	s := g.shard
	old := g.offsets[t.Name][p.Partition]
	replaces := old != nil && old.topicID == t.ID
	firstEnd := int64(1) // a group without an offset has read nothing, like one at offset 0
	if replaces {
		firstEnd = old.knownSourceEnd()
	}
	if !committedHere || firstEnd == p.Offset+1 {
		firstEnd = 0
	}
	unchanged := replaces && old.offset == p.Offset && old.metadata == p.Metadata && old.sourceEnd == firstEnd
	switch {
	case int(p.Partition) >= len(t.Partitions):
		result.Code = wire.UnknownTopicOrPartition
	case old.isOwn(t.ID) || len(g.unstable[t.Name][p.Partition]) > 0:
		result.Moved = true
	case unchanged && wall-old.committedAt < s.options.OffsetsRetentionMs/renewalsPerRetention:
	case len(p.Metadata) > math.MaxInt16: // the limit of a response; the source has applied its own setting
		result.Code = wire.OffsetMetadataTooLarge
	case old == nil && !s.offsets.FitsAddition(offsetOverhead+len(p.Metadata)):
		result.Code = wire.CoordinatorNotAvailable
	default:
		c := &committed{offset: p.Offset, leaderEpoch: -1, linked: true, sourceEnd: firstEnd, metadata: strings.Clone(p.Metadata),
			topicID: t.ID, committedAt: wall, expiresAt: -1}
		g.setOffset(t.Name, p.Partition, c)
		s.emitOffset(g, nil, t.Name, p.Partition, c, make([]byte, 0, offsetRecordSize(g.id, t.Name, p.Metadata)))
	}
}

func (g *group) hasSubscriber(topic string) bool {
	return g.membership.count() > 0 && g.membership.wants(topic)
}

// isOwn reports whether a client has committed the offset for the topic with that id. c may be nil.
func (c *committed) isOwn(id wire.UUID) bool {
	return c != nil && !c.linked && (c.topicID.IsZero() || c.topicID == id)
}

// inheritSource takes the offset at the source from the commit that c replaces, which may be nil. It
// also runs in a replay, so it recovers that offset for the commits of release 0.6.0, which did not
// store it, unless compaction has removed the copied offset.
func (c *committed) inheritSource(old *committed) {
	switch {
	case old == nil || c.linked || c.sourceEnd > 0:
	case c.topicID != old.topicID && !c.topicID.IsZero() && !old.topicID.IsZero():
	default:
		c.sourceEnd = old.knownSourceEnd()
	}
}

// knownSourceEnd returns sourceEnd, which a copied offset leaves out while it equals that offset.
func (c *committed) knownSourceEnd() int64 {
	if c.linked {
		return cmp.Or(c.sourceEnd, max(c.offset+1, 0))
	}
	return c.sourceEnd
}

// NoteReturned takes the offsets that a command has committed at the source for a group that has moved
// here. A later command can then tell them from the commits of the source's own clients.
func (s *Shard) NoteReturned(r *LinkedOffsets) {
	g := s.current(r.Group)
	if g == nil {
		return
	}
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			c, end := g.offsets[t.Name][p.Partition], max(p.Offset+1, 0)
			// A new record would win against the offset of an open transaction.
			if c.isOwn(t.ID) && c.sourceEnd != end && len(g.unstable[t.Name][p.Partition]) == 0 {
				c.sourceEnd = end
				s.emitOffset(g, nil, t.Name, p.Partition, c, nil)
			}
		}
	}
}

// OwnOffsets returns the groups that use some of the topics in this cluster, ordered by name.
func (s *Shard) OwnOffsets(topics []string) (all []OwnOffsets) {
	allSteps(func(from string) string { return s.OwnOffsetsFrom(topics, from, &all) })
	return all
}

// OwnOffsetsFrom is one step of OwnOffsets, with the same from and next as ListFrom. It is
// faster if the topics are sorted.
func (s *Shard) OwnOffsetsFrom(topics []string, from string, all *[]OwnOffsets) (next string) {
	im := s.image()
	if !slices.IsSorted(topics) {
		topics = slices.Sorted(slices.Values(topics))
	}
	return s.walk(from, func(g *group) int {
		g.applyRemovals()
		own := OwnOffsets{LinkedOffsets: LinkedOffsets{Group: g.id}}
		for _, name := range g.topics() {
			_, named := slices.BinarySearch(topics, name)
			if t := im.TopicByName(name); named && t != nil {
				own.add(g, t)
			}
		}
		cost := g.offsetCount()
		if g.membership.count() > 0 {
			cost += len(topics)
			for _, name := range topics {
				if g.membership.wants(name) {
					own.Subscribed = append(own.Subscribed, name)
				}
			}
		}
		if len(own.Topics) > 0 || len(own.Subscribed) > 0 || own.Pending {
			*all = append(*all, own)
		}
		return cost
	})
}

// add adds the offsets that the clients of a group have committed for a topic.
func (o *OwnOffsets) add(g *group, t *meta.Topic) {
	o.Pending = o.Pending || len(g.unstable[t.Name]) > 0
	var partitions, atSource []LinkedPartition
	for _, p := range slices.Sorted(maps.Keys(g.offsets[t.Name])) {
		c := g.offsets[t.Name][p]
		if c.isOwn(t.ID) {
			partitions = append(partitions, LinkedPartition{p, c.offset, c.metadata})
		}
		if end := c.knownSourceEnd(); end > 0 && (c.topicID.IsZero() || c.topicID == t.ID) {
			atSource = append(atSource, LinkedPartition{Partition: p, Offset: end - 1})
		}
	}
	if len(partitions) == 0 {
		return
	}
	o.Topics = append(o.Topics, LinkedTopic{t.Name, t.ID, partitions})
	if len(atSource) > 0 {
		o.AtSource = append(o.AtSource, LinkedTopic{t.Name, t.ID, atSource})
	}
}
