package group

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// Commit stores offsets. It writes a code into each partition of the request. If the whole request
// is refused, it returns that code, else None.
func (s *Shard) Commit(now int64, r *CommitRequest) wire.Code {
	g := s.current(r.Group)
	if code := g.checkCommit(now, r); code != wire.None {
		return r.refuse(code)
	}
	wall, expiresAt := s.wall(now), int64(-1)
	if r.RetentionMs != -1 {
		expiresAt = deadline.After(wall, r.RetentionMs)
	}
	size := 0
	for i := range r.Topics {
		t := &r.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			p.Code = wire.None
			p.isObsolete = false
			if s.tooLong(p.Metadata.Value) {
				p.Code = wire.OffsetMetadataTooLarge
				continue
			}
			size += offsetRecordSize(r.Group, t.Name, p.Metadata.Value)
		}
	}
	if size == 0 {
		return wire.None
	}
	if r.Producer != nil && size > s.options.MaxRecordBytes {
		return r.refuse(wire.UnknownServerError) // the offsets do not fit one batch
	}
	isNew := g == nil
	if isNew {
		if !s.admitsGroup(r.Group, 0) {
			return r.refuse(wire.CoordinatorNotAvailable) // clients repeat the request
		}
		g = s.create(wall, r.Group).group
	}
	if consumers, ok := g.membership.(*consumerGroup); ok {
		consumers.markObsolete(r)
	}
	hasNoMembers, committer := g.membership.isEmpty(), uint16(0)
	if hasNoMembers {
		committer = s.senderHash()
	}
	buf := make([]byte, 0, size) // the records of a request share one buffer
	for i := range r.Topics {
		t := &r.Topics[i]
		if r.Producer != nil {
			buf = s.commitUnstable(wall, g, isNew, r.Producer, t, buf)
			continue
		}
		offsets := g.topicOffsets(t.Name)
		var move offsetMove
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if p.Code != wire.None || p.isObsolete {
				continue
			}
			c := offsets[p.Partition]
			if c == nil && !s.fitsOffset(isNew, offsetOverhead+len(p.Metadata.Value)) {
				p.Code = wire.CoordinatorNotAvailable // clients repeat the request
				continue
			}
			if hasNoMembers {
				move.add(g, p.Partition, c, p.Offset, committer)
			}
			if c == nil {
				c = &committed{}
				offsets[p.Partition] = c
				s.offsets.Charge(offsetOverhead)
			}
			metadata := c.metadata
			if metadata != p.Metadata.Value {
				s.offsets.Charge(len(p.Metadata.Value) - len(metadata))
				metadata = strings.Clone(p.Metadata.Value)
			}
			next := committed{offset: p.Offset, leaderEpoch: p.LeaderEpoch, metadata: metadata, topicID: t.ID, committedAt: wall, expiresAt: expiresAt}
			next.inheritSource(c)
			next.committer = committer
			*c = next
			g.used.add(wall)
			if expiresAt != -1 { // the old record format has no place for them
				c.leaderEpoch, c.topicID = -1, wire.UUID{}
			}
			buf = s.emitOffset(g, nil, t.Name, p.Partition, c, buf)
		}
		g.tidy(t.Name)
		move.note(g, t.Name)
	}
	if r.lacksRoom() {
		s.noteLimit(g.id, capacity.Offsets, "a new offset")
	}
	if isNew && len(g.offsets)+len(g.unstable) == 0 {
		s.drop(g) // no offset had room
	}
	return wire.None
}

// emitOffset emits the record of an offset. It appends the record to buf, which has room for it,
// and returns the longer buf.
func (s *Shard) emitOffset(g *group, of *Producer, topic string, partition int32, c *committed, buf []byte) []byte {
	from := len(buf)
	buf = appendOffsetKey(buf, g.id, topic, partition)
	middle := len(buf)
	buf = appendOffsetValue(buf, c)
	s.emit(buf[from:middle:middle], buf[middle:len(buf):len(buf)])
	s.records[len(s.records)-1].Producer = of
	c.position = s.position
	return buf
}

// refuse writes a code into all partitions of the request, and returns it.
func (r *CommitRequest) refuse(code wire.Code) wire.Code {
	for i := range r.Topics {
		for j := range r.Topics[i].Partitions {
			r.Topics[i].Partitions[j].Code = code
		}
	}
	return code
}

// lacksRoom reports whether a partition of a decided request was refused for a lack of memory.
func (r *CommitRequest) lacksRoom() bool {
	for i := range r.Topics {
		for j := range r.Topics[i].Partitions {
			if r.Topics[i].Partitions[j].Code == wire.CoordinatorNotAvailable {
				return true
			}
		}
	}
	return false
}

// checkCommit returns the code with which a whole commit is refused. g is nil for an unknown group,
// which a consumer without membership creates.
func (g *group) checkCommit(now int64, r *CommitRequest) wire.Code {
	switch {
	case g != nil:
		return g.membership.checkCommit(now, r)
	case r.Generation < 0:
		return wire.None
	case r.KnowsGroupIDs:
		return wire.GroupIDNotFound
	}
	return wire.IllegalGeneration
}

// tooLong counts UTF-16 characters, as Kafka does.
func (s *Shard) tooLong(metadata string) bool {
	if len(metadata) <= s.options.MaxMetadataBytes {
		return false
	}
	n := 0
	for _, r := range metadata {
		n += utf16.RuneLen(r)
	}
	return n > s.options.MaxMetadataBytes
}

// topicOffsets returns the map of a topic's offsets, and creates it if necessary.
func (g *group) topicOffsets(topic string) map[int32]*committed {
	offsets := g.offsets[topic]
	if offsets == nil {
		if g.offsets == nil {
			g.offsets = map[string]map[int32]*committed{}
		}
		offsets = map[int32]*committed{}
		g.offsets[strings.Clone(topic)] = offsets
		g.shard.offsets.Charge(topicOverhead + len(topic))
		g.shard.topicUses.add(topic, 1)
	}
	return offsets
}

// setOffset stores a valid offset in place of an earlier one.
func (g *group) setOffset(topic string, partition int32, c *committed) {
	c.inheritSource(g.offsets[topic][partition])
	g.removeOffset(topic, partition)
	g.topicOffsets(topic)[partition] = c
	g.used.add(c.committedAt)
	g.shard.offsets.Charge(offsetOverhead + len(c.metadata))
}

// removeOffset removes an offset if it exists.
func (g *group) removeOffset(topic string, partition int32) {
	if c := g.offsets[topic][partition]; c != nil {
		g.shard.offsets.Charge(-offsetOverhead - len(c.metadata))
		delete(g.offsets[topic], partition)
	}
}

// tidy removes a topic without offsets.
func (g *group) tidy(topic string) {
	if offsets := g.offsets[topic]; offsets != nil && len(offsets) == 0 {
		g.shard.offsets.Charge(-topicOverhead - len(topic))
		g.shard.topicUses.add(topic, -1)
		delete(g.offsets, topic)
	}
}

// FetchOffsets returns committed offsets of a group. An unknown group has none.
func (s *Shard) FetchOffsets(now int64, r *FetchRequest) *FetchResponse {
	var offsets map[string]map[int32]*committed
	var unstable unstableOffsets
	if g := s.current(r.Group); g != nil {
		if code := g.membership.checkFetch(r); code != wire.None {
			return &FetchResponse{Code: code}
		}
		offsets = g.offsets
		if r.RequireStable {
			unstable = g.unstable
		}
	}
	if r.All {
		resp := &FetchResponse{}
		for _, topic := range slices.Sorted(maps.Keys(offsets)) {
			t := FetchedTopic{Name: topic}
			for _, p := range slices.Sorted(maps.Keys(offsets[topic])) {
				t.Partitions = append(t.Partitions, offsets[topic][p].fetched(p, wire.UUID{}, unstable[topic][p]))
			}
			resp.Topics = append(resp.Topics, t)
		}
		return resp
	}
	resp := &FetchResponse{Topics: make([]FetchedTopic, len(r.Topics))}
	for i := range r.Topics {
		t := &r.Topics[i]
		partitions := make([]FetchedPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			partitions[j] = offsets[t.Name][p].fetched(p, t.ID, unstable[t.Name][p])
		}
		resp.Topics[i] = FetchedTopic{t.Name, t.ID, partitions}
	}
	return resp
}

// fetched returns the offset for a client that names the topic with an id. An offset of an earlier
// topic with the same name is not returned. A client that requires a stable offset has to wait for
// the open transactions.
func (c *committed) fetched(partition int32, id wire.UUID, open map[int64]*committed) FetchedPartition {
	if len(open) > 0 {
		return FetchedPartition{Partition: partition, LeaderEpoch: -1, Offset: -1, Code: wire.UnstableOffsetCommit}
	}
	if c == nil || (!c.topicID.IsZero() && !id.IsZero() && c.topicID != id) {
		return FetchedPartition{Partition: partition, LeaderEpoch: -1, Offset: -1}
	}
	return FetchedPartition{Partition: partition, LeaderEpoch: c.leaderEpoch, Offset: c.offset, Metadata: c.metadata}
}

// Delete removes a group without members, and its offsets.
func (s *Shard) Delete(now int64, groupID string) wire.Code {
	g := s.groups[groupID]
	switch {
	case g == nil:
		return wire.GroupIDNotFound
	case !g.membership.isEmpty():
		return wire.NonEmptyGroup
	}
	g.noteDeletion()
	for _, topic := range g.topics() {
		s.forget(g, topic, func(int32, *committed) bool { return true })
	}
	s.removeForGood(g)
	return wire.None
}

// removeForGood removes a group for good, with tombstones.
func (s *Shard) removeForGood(g *group) {
	g.membership.emitTombstones()
	s.drop(g)
}

// topics returns the topics with offsets, also those of open transactions, in order.
func (g *group) topics() []string {
	topics := slices.Sorted(maps.Keys(g.offsets))
	if len(g.unstable) == 0 {
		return topics
	}
	topics = slices.AppendSeq(topics, maps.Keys(g.unstable))
	slices.Sort(topics)
	return slices.Compact(topics)
}

// forget removes the offsets of a topic for which the func returns true. It reports whether some
// are left. A tombstone removes all offsets of a partition, also those of open transactions. So
// the func must return true for each of them.
func (s *Shard) forget(g *group, topic string, which func(int32, *committed) bool) (left bool) {
	offsets, unstable := g.offsets[topic], g.unstable[topic]
	partitions := slices.Collect(maps.Keys(offsets))
	for p := range unstable {
		if offsets[p] == nil {
			partitions = append(partitions, p)
		}
	}
	slices.Sort(partitions)
	for _, p := range partitions {
		gone := offsets[p] == nil || which(p, offsets[p])
		for _, c := range unstable[p] {
			gone = gone && which(p, c)
		}
		if !gone {
			left = true
			continue
		}
		s.removeOffset(g, topic, p)
	}
	g.tidy(topic)
	return left
}

// removeOffset removes all offsets of a partition, with a tombstone.
func (s *Shard) removeOffset(g *group, topic string, partition int32) {
	g.removeOffset(topic, partition)
	g.removeUnstable(topic, partition)
	s.emit(appendOffsetKey(nil, g.id, topic, partition), nil)
}

// DeleteOffsets removes offsets of topics to which no member is subscribed.
func (s *Shard) DeleteOffsets(now int64, r *DeleteOffsetsRequest) *DeleteOffsetsResponse {
	g := s.groups[r.Group]
	switch {
	case r.Group == "":
		return &DeleteOffsetsResponse{Code: wire.InvalidGroupID}
	case g == nil:
		return &DeleteOffsetsResponse{Code: wire.GroupIDNotFound}
	}
	if code := g.membership.checkDeleteOffsets(); code != wire.None {
		return &DeleteOffsetsResponse{Code: code}
	}
	resp := &DeleteOffsetsResponse{Topics: make([]wire.Code, len(r.Topics))}
	for i, t := range r.Topics {
		if g.membership.wants(t.Name) {
			resp.Topics[i] = wire.GroupSubscribedToTopic
			continue
		}
		offsets := g.offsets[t.Name]
		var deleted []int32
		for _, p := range t.Partitions {
			if offsets[p] != nil || g.unstable[t.Name][p] != nil {
				s.removeOffset(g, t.Name, p)
				deleted = append(deleted, p)
			}
		}
		g.noteOffsets(t.Name, deleted, Event{Kind: events.OffsetsDeleted, Cause: "deleted"})
		g.tidy(t.Name)
	}
	return resp
}

// Expire removes offsets after their retention, and then groups that have neither members nor
// offsets (KIP-211). Partitions with an offset in an open transaction stay. Call it every
// offsets.retention.check.interval.ms.
func (s *Shard) Expire(now int64) {
	allSteps(func(from string) string { return s.ExpireFrom(now, from) })
}

// ExpireFrom is one step of Expire, with the same from and next as ListFrom.
func (s *Shard) ExpireFrom(now int64, from string) (next string) {
	now = s.wall(now) // it is compared with times in the records
	return s.walk(from, func(g *group) int {
		offsets := g.offsetCount()
		s.expire(now, g)
		return offsets
	})
}

// expire is Expire for one group. now is in ms since 1970.
func (s *Shard) expire(now int64, g *group) {
	retention := g.membership.retention()
	left := len(g.offsets)+len(g.unstable) > 0 && !retention.ofOffsets
	if !left {
		for _, topic := range g.topics() {
			var expired []int32
			if g.membership.wants(topic) || s.forget(g, topic, func(p int32, c *committed) bool {
				isOver := g.unstable[topic][p] == nil && s.expired(now, retention, c)
				if isOver {
					expired = append(expired, p)
				}
				return isOver
			}) {
				left = true
			}
			g.noteOffsets(topic, expired, Event{Kind: events.OffsetsExpired,
				Cause: "expired, because no member has used them for the retention time (offsets.retention.minutes)"})
		}
	}
	if !left && retention.ofGroup && g.membership.isEmpty() {
		s.removeForGood(g)
	}
}

// expired reports whether the retention of an offset is over.
func (s *Shard) expired(now int64, r retention, c *committed) bool {
	if c.expiresAt != -1 {
		return now >= c.expiresAt
	}
	since := max(c.committedAt, r.notBefore)
	if r.from != -1 {
		since = r.from
	}
	if c.linked { // the link renews it, also long after the last member has left
		since = max(since, c.committedAt)
	}
	return now-since >= s.options.OffsetsRetentionMs
}
