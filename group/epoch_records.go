package group

import (
	"fmt"

	"github.com/millrace/millrace/internal/storage/topicrecords"
)

// recordTypes describes a kind of group with epochs: the types of the five records that all have.
type recordTypes struct {
	kind Kind
	// exclusive is false if members share slots. They then take their target at once.
	exclusive                                    bool
	epoch, member, targetEpoch, target, progress int16
}

// recordValue is a struct of package schema.
type recordValue interface {
	Append(version int16, dst []byte) []byte
	Decode(version int16, b []byte) (rest []byte, err error)
}

// layout describes a type of record of the groups with epochs.
type layout struct {
	kind  Kind
	name  string
	named bool // the key has a second string: a member or a regular expression
	value func() recordValue
}

func newValue[T any, P interface {
	*T
	recordValue
}]() recordValue {
	return P(new(T))
}

// layoutOf returns false for the types of offsets and classic groups, and for unknown ones.
func layoutOf(recordType int16) (layout, bool) {
	switch recordType {
	case topicrecords.TypeConsumerGroup:
		return layout{Consumer, "epoch", false, newValue[topicrecords.ConsumerGroupMetadataValue]}, true
	case topicrecords.TypeConsumerPartitions:
		return layout{Consumer, "topics", false, newValue[topicrecords.ConsumerGroupPartitionMetadataValue]}, true
	case topicrecords.TypeConsumerMember:
		return layout{Consumer, "member", true, newValue[topicrecords.ConsumerGroupMemberValue]}, true
	case topicrecords.TypeConsumerTargetEpoch:
		return layout{Consumer, "target epoch", false, newValue[topicrecords.TargetAssignmentMetadataValue]}, true
	case topicrecords.TypeConsumerTarget:
		return layout{Consumer, "target", true, newValue[topicrecords.TargetAssignmentValue]}, true
	case topicrecords.TypeConsumerAssignment:
		return layout{Consumer, "assignment", true, newValue[topicrecords.ConsumerGroupAssignmentValue]}, true
	case topicrecords.TypeConsumerRegex:
		return layout{Consumer, "regex", true, newValue[topicrecords.ConsumerGroupRegexValue]}, true
	case topicrecords.TypeShareGroup:
		return layout{Share, "epoch", false, newValue[topicrecords.ShareGroupMetadataValue]}, true
	case topicrecords.TypeShareMember:
		return layout{Share, "member", true, newValue[topicrecords.ShareGroupMemberValue]}, true
	case topicrecords.TypeShareTargetEpoch:
		return layout{Share, "target epoch", false, newValue[topicrecords.TargetAssignmentMetadataValue]}, true
	case topicrecords.TypeShareTarget:
		return layout{Share, "target", true, newValue[topicrecords.TargetAssignmentValue]}, true
	case topicrecords.TypeShareAssignment:
		return layout{Share, "assignment", true, newValue[topicrecords.ShareGroupAssignmentValue]}, true
	case topicrecords.TypeSharePartitions:
		return layout{Share, "partitions", false, newValue[topicrecords.ShareGroupPartitionsValue]}, true
	case topicrecords.TypeStreamsGroup:
		return layout{Streams, "epoch", false, newValue[topicrecords.StreamsGroupMetadataValue]}, true
	case topicrecords.TypeStreamsMember:
		return layout{Streams, "member", true, newValue[topicrecords.StreamsGroupMemberValue]}, true
	case topicrecords.TypeStreamsTargetEpoch:
		return layout{Streams, "target epoch", false, newValue[topicrecords.TargetAssignmentMetadataValue]}, true
	case topicrecords.TypeStreamsTarget:
		return layout{Streams, "target", true, newValue[topicrecords.StreamsGroupTargetValue]}, true
	case topicrecords.TypeStreamsAssignment:
		return layout{Streams, "assignment", true, newValue[topicrecords.StreamsGroupAssignmentValue]}, true
	case topicrecords.TypeStreamsTopology:
		return layout{Streams, "topology", false, newValue[topicrecords.StreamsGroupTopologyValue]}, true
	}
	return layout{}, false
}

// encodeValue returns the value of a record. All these records have only version 0.
func encodeValue(v recordValue) []byte { return v.Append(0, topicrecords.AppendInt16(nil, 0)) }

// decodeValue reads the value of a record. Its strings are copies, and its bytes are views of b.
func decodeValue(b []byte, v recordValue) error {
	version, fields, err := topicrecords.CutInt16(b)
	if err == nil {
		_, err = v.Decode(version, fields)
	}
	if err != nil {
		return valueError("a group's record", version, 0, err)
	}
	return nil
}

// decodeRecord returns the value of a record as the struct of its type, or nil for a tombstone.
func decodeRecord(k *recordKey, value []byte) (recordValue, error) {
	if value == nil {
		return nil, nil
	}
	l, _ := layoutOf(k.recordType)
	v := l.value()
	return v, decodeValue(value, v)
}

// replayEpochRecord applies a record of a consumer, share or streams group. A value makes the group
// one of its kind, because compaction may have removed the records that came first.
func (s *Shard) replayEpochRecord(k *recordKey, value []byte) error {
	if value == nil {
		s.deletedShares.replay(k)
	}
	l, _ := layoutOf(k.recordType)
	m := find[epochMembership](s, k.group)
	if m == nil || m.kind() != l.kind {
		if value == nil {
			return nil
		}
		if err := decodeValue(value, l.value()); err != nil {
			return fmt.Errorf("%w (group %s)", err, k.group)
		}
		if s.groups[k.group] == nil {
			s.create(-1, k.group)
		}
		m = s.groups[k.group].becomeKind(l.kind)
	}
	if err := m.apply(k, value); err != nil {
		return fmt.Errorf("%w (group %s)", err, k.group)
	}
	return nil
}

// emitRecord emits a record without applying it. name is the second string of the key, if it has
// one.
func (g *epochGroup[D]) emitRecord(recordType int16, name string, value []byte) (key []byte) {
	key = topicrecords.AppendInt16(make([]byte, 0, 6+len(g.id)+len(name)), recordType)
	if l, _ := layoutOf(recordType); l.named {
		key = (&topicrecords.GroupMemberKey{Group: g.id, Member: name}).Append(0, key)
	} else {
		key = (&topicrecords.GroupMetadataKey{Group: g.id}).Append(0, key)
	}
	g.shard.emit(key, value)
	return key
}

// write emits a record, and applies it as a replay does. A nil value is a tombstone.
func (g *epochGroup[D]) write(recordType int16, name string, value []byte) {
	k, _, err := decodeKey(g.emitRecord(recordType, name, value))
	if err == nil {
		err = g.rules.apply(&k, value)
	}
	if err != nil {
		panic(fmt.Sprintf("group: a new record of type %d cannot be applied: %v", recordType, err))
	}
}

func (g *epochGroup[D]) writeEpoch(epoch int32, hash uint64) {
	g.write(g.types.epoch, "", g.rules.epochValue(epoch, hash))
}

func (g *epochGroup[D]) writeTargetEpoch(now int64, epoch int32) {
	g.write(g.types.targetEpoch, "", encodeValue(&topicrecords.TargetAssignmentMetadataValue{AssignmentEpoch: epoch, AssignmentTimestamp: g.shard.wall(now)}))
}

func (g *epochGroup[D]) writeProgress(m *epochMember[D], p *progress) {
	g.write(g.types.progress, m.id, g.rules.progressValue(p))
}

// emitTombstones ends with the record of the group. A kind emits the tombstones of its further
// records first.
func (g *epochGroup[D]) emitTombstones() {
	for _, m := range g.order {
		g.emitRecord(g.types.progress, m.id, nil)
	}
	for _, m := range g.order {
		g.emitRecord(g.types.target, m.id, nil)
	}
	g.emitRecord(g.types.targetEpoch, "", nil)
	for _, m := range g.order {
		g.emitRecord(g.types.member, m.id, nil)
	}
	g.emitRecord(g.types.epoch, "", nil)
}

// targetValue returns a target of topic partitions.
func (g *epochGroup[D]) targetValue(target slots) []byte {
	var v topicrecords.TargetAssignmentValue
	for run := range target.runs() {
		v.Topics = append(v.Topics, topicrecords.TargetAssignmentValueTopic{TopicID: topicID(run[0].set), Partitions: run.partitions()})
	}
	return encodeValue(&v)
}

// applyCommon applies the records that need no code of the kind: the tombstones of the five types,
// the assignment epoch, and a target of topic partitions.
func (g *epochGroup[D]) applyCommon(k *recordKey, value recordValue) {
	switch v := value.(type) {
	case nil:
		g.applyTombstone(k)
	case *topicrecords.TargetAssignmentMetadataValue:
		g.targetEpoch, g.targetAt = max(v.AssignmentEpoch, firstEpoch), v.AssignmentTimestamp
	case *topicrecords.TargetAssignmentValue:
		var list []slot
		for _, t := range v.Topics {
			list = appendSlots(list, slot{set: topicSet(t.TopicID)}, t.Partitions, nil)
		}
		g.setTarget(k.name, sortSlots(list))
	}
}

func (g *epochGroup[D]) applyTombstone(k *recordKey) {
	switch m := g.members[k.name]; {
	case k.recordType == g.types.epoch:
		g.shard.dissolve(g.group)
	case k.recordType == g.types.targetEpoch:
		g.targetEpoch, g.targetAt = firstEpoch, 0
	case m == nil:
	case k.recordType == g.types.member:
		g.clearMember(m)
		g.dropIfGone(m)
	case k.recordType == g.types.target:
		g.setTarget(m.id, nil)
		m.hasTarget = false
		g.dropIfGone(m)
	case k.recordType == g.types.progress:
		g.setProgress(m.id, progress{})
		m.hasProgress = false
		g.dropIfGone(m)
	}
}

// setEpoch applies the record of the group.
func (g *epochGroup[D]) setEpoch(epoch int32, hash int64) {
	g.epoch, g.hash = max(epoch, firstEpoch), uint64(hash)
}

// setMember applies the record of a member. The group epoch rises when the hash changes, so it
// covers the data that the assignor reads. bytes is the memory of the data.
func (g *epochGroup[D]) setMember(id string, info memberInfo, data D, hash uint64, bytes int) {
	m := g.member(id)
	g.clearMember(m)
	m.memberInfo = info
	m.data = data
	m.bytes = info.size() + bytes
	m.described = true
	m.hash = hashOf(hash, id)
	if info.instance.Valid {
		m.hash = hashOf(hash, "", info.instance.Value) // the next client of the instance changes nothing
		if g.byInstance == nil {
			g.byInstance = map[string]*epochMember[D]{}
		}
		g.byInstance[info.instance.Value] = m
	}
	g.memberHash += m.hash
	g.charge(m.bytes)
}

// clearMember undoes setMember.
func (g *epochGroup[D]) clearMember(m *epochMember[D]) {
	if !m.described {
		return
	}
	g.rules.forget(m)
	if g.byInstance[m.instance.Value] == m {
		delete(g.byInstance, m.instance.Value)
	}
	g.memberHash -= m.hash
	g.charge(-m.bytes)
	var none D
	m.memberInfo = memberInfo{}
	m.data = none
	m.described = false
}

// setTarget applies the record of a member's target.
func (g *epochGroup[D]) setTarget(id string, target slots) {
	m := g.member(id)
	g.targeted += len(target) - len(m.target)
	g.charge((len(target) - len(m.target)) * targetSlotBytes)
	m.target, m.hasTarget = target, true
}

// setProgress applies the record of a member's assignment. A phase of a later release counts as
// waiting or revoking, so the next heartbeat computes the step again.
func (g *epochGroup[D]) setProgress(id string, p progress) {
	m := g.member(id)
	if len(p.revoked) > 0 {
		p.phase = revoking
	} else if p.phase < settled || p.phase > waiting {
		p.phase = waiting
	}
	if g.types.exclusive && !(p.assigned.same(m.assigned) && p.revoked.same(m.revoked)) {
		g.letGo(m, m.assigned)
		g.letGo(m, m.revoked)
		g.hold(m, p.assigned)
		g.hold(m, p.revoked)
	}
	more := len(p.assigned) + len(p.revoked) - len(m.assigned) - len(m.revoked)
	g.held += more
	g.charge(more * heldSlotBytes)
	m.progress, m.hasProgress = p, true
}

// slotBytes returns the part of the group's memory that its slots take.
func (g *epochGroup[D]) slotBytes() int { return g.targeted*targetSlotBytes + g.held*heldSlotBytes }
