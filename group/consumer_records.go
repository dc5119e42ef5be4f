package group

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/storage/topicrecords"
)

func (g *consumerGroup) epochValue(epoch int32, hash uint64) []byte {
	return encodeValue(&topicrecords.ConsumerGroupMetadataValue{Epoch: epoch, MetadataHash: int64(hash)})
}

func (g *consumerGroup) memberValue(info memberInfo, data consumerData) []byte {
	return consumerMemberValue(info, data)
}

func consumerMemberValue(info memberInfo, data consumerData) []byte {
	v := topicrecords.ConsumerGroupMemberValue{InstanceID: info.instance, RackID: info.rack, ClientID: info.clientID, ClientHost: info.clientHost,
		SubscribedTopicNames: data.topics.names, SubscribedTopicRegex: data.regex, RebalanceTimeoutMs: info.rebalanceTimeoutMs, ServerAssignor: data.assignor}
	if info.classicSessionMs != 0 {
		v.Classic = &topicrecords.ConsumerGroupMemberValueClassic{SessionTimeoutMs: info.classicSessionMs}
		for _, p := range data.protocols {
			v.Classic.SupportedProtocols = append(v.Classic.SupportedProtocols, topicrecords.ConsumerGroupMemberValueProtocol(p))
		}
	}
	return encodeValue(&v)
}

func (g *consumerGroup) progressValue(p *progress) []byte {
	topics := func(some slots) (list []topicrecords.ConsumerGroupAssignmentValueTopic) {
		for run := range some.runs() {
			list = append(list,
				topicrecords.ConsumerGroupAssignmentValueTopic{TopicID: topicID(run[0].set), Partitions: run.partitions(), AssignmentEpochs: run.epochs()})
		}
		return list
	}
	return encodeValue(&topicrecords.ConsumerGroupAssignmentValue{MemberEpoch: p.epoch, PreviousMemberEpoch: p.previousEpoch, State: int8(p.phase),
		Assigned: topics(p.assigned), PendingRevocation: topics(p.revoked)})
}

// progressOf returns the progress in a record. Partitions without an epoch of their own, as Kafka
// wrote them before 4.3, get that of the member.
func progressOf(v *topicrecords.ConsumerGroupAssignmentValue) progress {
	slotsOf := func(topics []topicrecords.ConsumerGroupAssignmentValueTopic) slots {
		var list []slot
		for _, t := range topics {
			list = appendSlots(list, slot{set: topicSet(t.TopicID), epoch: max(v.MemberEpoch, 0)}, t.Partitions, t.AssignmentEpochs)
		}
		return sortSlots(list)
	}
	return progress{epoch: v.MemberEpoch, previousEpoch: v.PreviousMemberEpoch, phase: phase(v.State),
		assigned: slotsOf(v.Assigned), revoked: slotsOf(v.PendingRevocation)}
}

func (g *consumerGroup) apply(k *recordKey, value []byte) error {
	switch k.recordType {
	case topicrecords.TypeConsumerRegex:
		return g.applyRegex(k.name, value)
	case topicrecords.TypeConsumerPartitions:
		g.hasOldTopics = value != nil
		return nil
	}
	decoded, err := decodeRecord(k, value)
	if err != nil {
		return err
	}
	switch v := decoded.(type) {
	case *topicrecords.ConsumerGroupMetadataValue:
		g.setEpoch(v.Epoch, v.MetadataHash)
	case *topicrecords.ConsumerGroupMemberValue:
		g.applyMember(k.name, v)
	case *topicrecords.ConsumerGroupAssignmentValue:
		g.setProgress(k.name, progressOf(v))
	default:
		g.applyCommon(k, decoded)
	}
	return nil
}

func (g *consumerGroup) applyMember(id string, v *topicrecords.ConsumerGroupMemberValue) {
	info := memberInfo{instance: v.InstanceID, rack: v.RackID, clientID: v.ClientID, clientHost: v.ClientHost, rebalanceTimeoutMs: v.RebalanceTimeoutMs}
	data := consumerData{topics: g.useList(g.group, v.SubscribedTopicNames), regex: v.SubscribedTopicRegex, assignor: v.ServerAssignor}
	if v.Classic != nil && len(v.Classic.SupportedProtocols) > 0 {
		info.classicSessionMs = max(v.Classic.SessionTimeoutMs, 1)
		for _, p := range v.Classic.SupportedProtocols {
			data.protocols = append(data.protocols, Protocol(p))
		}
		data.protocols = copyProtocols(distinct(data.protocols))
	}
	g.tally(&data, 1)
	g.setMember(id, info, data, hashOf(data.topics.hash, data.regex.Value), data.size())
}

func (g *consumerGroup) forget(m *consumerMember) {
	g.tally(&m.data, -1)
	g.dropList(g.group, m.data.topics)
}

// tally adds (by is 1) or subtracts (by is -1) a member in the counts of the group.
func (g *consumerGroup) tally(d *consumerData, by int) {
	if d.assignor.Valid {
		addCount(&g.votes, d.assignor.Value, by)
	}
	if d.regex.Value != "" {
		addCount(&g.regexUsers, d.regex.Value, by)
	}
	if len(d.protocols) > 0 {
		g.classics += by
	}
	for i := range d.protocols {
		addCount(&g.protocols, d.protocols[i].Name, by)
	}
}

// addCount changes a count. A map has no count of 0, and is nil without counts.
func addCount(counts *map[string]int, key string, by int) {
	if *counts == nil {
		*counts = map[string]int{}
	}
	if (*counts)[key] += by; (*counts)[key] == 0 {
		delete(*counts, key)
	}
	if len(*counts) == 0 {
		*counts = nil
	}
}

func (g *consumerGroup) emitTombstones() {
	for _, pattern := range slices.Sorted(maps.Keys(g.regexes)) {
		g.emitRecord(topicrecords.TypeConsumerRegex, pattern, nil)
	}
	if g.hasOldTopics {
		g.emitRecord(topicrecords.TypeConsumerPartitions, "", nil)
	}
	g.epochGroup.emitTombstones()
}
