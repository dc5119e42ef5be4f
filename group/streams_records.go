package group

import (
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/cluster/streams"
	"github.com/millrace/millrace/internal/storage/topicrecords"
)

// epochValue also writes the fields with which Kafka notices a change. Here the hash does that.
func (g *streamsGroup) epochValue(epoch int32, hash uint64) []byte {
	var v topicrecords.StreamsGroupMetadataValue
	v.Default()
	v.Epoch, v.MetadataHash = epoch, int64(hash)
	if g.ready() {
		v.ValidatedTopologyEpoch = g.topology.Epoch()
	}
	c := &g.config().Streams
	v.LastAssignmentConfigs = []topicrecords.StreamsGroupMetadataValueKeyValue{{Key: "num.standby.replicas", Value: strconv.Itoa(c.Standbys)}}
	if c.RequiredTags != "" {
		v.LastAssignmentConfigs = append(v.LastAssignmentConfigs,
			topicrecords.StreamsGroupMetadataValueKeyValue{Key: "rack.aware.assignment.tags", Value: c.RequiredTags})
	}
	return encodeValue(&v)
}

func (g *streamsGroup) memberValue(info memberInfo, data streamsData) []byte {
	return encodeValue(&topicrecords.StreamsGroupMemberValue{InstanceID: info.instance, RackID: info.rack, ClientID: info.clientID, ClientHost: info.clientHost,
		RebalanceTimeoutMs: info.rebalanceTimeoutMs, TopologyEpoch: data.topologyEpoch, ProcessID: data.process,
		UserEndpoint: data.endpoint, ClientTags: data.tags})
}

// taskLists returns one list for each role. element makes the entry for the tasks of a subtopology.
// No list is nil.
func taskLists[T any](some slots, element func(run slots) T) (active, standby, warmup []T) {
	lists := [...][]T{activeRole: {}, standbyRole: {}, warmupRole: {}}
	for run := range some.runs() {
		lists[run[0].role] = append(lists[run[0].role], element(run))
	}
	return lists[activeRole], lists[standbyRole], lists[warmupRole]
}

// taskSlots is the inverse of taskLists. add appends the tasks of an entry in a role. The result is
// not nil.
func taskSlots[T any](active, standby, warmup []T, add func(list []slot, r role, entry *T) []slot) slots {
	list := []slot{}
	for r, entries := range [...][]T{activeRole: active, standbyRole: standby, warmupRole: warmup} {
		for i := range entries {
			list = add(list, role(r), &entries[i])
		}
	}
	return sortSlots(list)
}

func (g *streamsGroup) targetValue(target slots) []byte {
	var v topicrecords.StreamsGroupTargetValue
	v.Active, v.Standby, v.Warmup = taskLists(target, func(run slots) topicrecords.StreamsGroupTargetValueTasks {
		return topicrecords.StreamsGroupTargetValueTasks{SubtopologyID: run[0].set, Partitions: run.partitions()}
	})
	return encodeValue(&v)
}

// firstStreamsPhase is the number of the phase settled in the records of streams groups.
const firstStreamsPhase = 1

func (g *streamsGroup) progressValue(p *progress) []byte {
	element := func(run slots) topicrecords.StreamsGroupAssignmentValueTasks {
		tasks := topicrecords.StreamsGroupAssignmentValueTasks{SubtopologyID: run[0].set, Partitions: run.partitions()}
		if run[0].role == activeRole {
			tasks.AssignmentEpochs = run.epochs()
		}
		return tasks
	}
	v := topicrecords.StreamsGroupAssignmentValue{MemberEpoch: p.epoch, PreviousMemberEpoch: p.previousEpoch, State: int8(p.phase) + firstStreamsPhase}
	v.Active, v.Standby, v.Warmup = taskLists(p.assigned, element)
	v.ActivePendingRevocation, v.StandbyPendingRevocation, v.WarmupPendingRevocation = taskLists(p.revoked, element)
	return encodeValue(&v)
}

// streamsProgressOf returns the progress in a record. Active tasks without an epoch of their own, as
// Kafka 4.1 wrote them, get that of the member.
func streamsProgressOf(v *topicrecords.StreamsGroupAssignmentValue) progress {
	add := func(list []slot, r role, t *topicrecords.StreamsGroupAssignmentValueTasks) []slot {
		if r != activeRole {
			return appendSlots(list, slot{set: t.SubtopologyID, role: r}, t.Partitions, nil)
		}
		return appendSlots(list, slot{set: t.SubtopologyID, epoch: max(v.MemberEpoch, 0)}, t.Partitions, t.AssignmentEpochs)
	}
	return progress{epoch: v.MemberEpoch, previousEpoch: v.PreviousMemberEpoch, phase: phase(v.State - firstStreamsPhase),
		assigned: taskSlots(v.Active, v.Standby, v.Warmup, add),
		revoked:  taskSlots(v.ActivePendingRevocation, v.StandbyPendingRevocation, v.WarmupPendingRevocation, add)}
}

func (g *streamsGroup) apply(k *recordKey, value []byte) error {
	if value == nil {
		switch k.recordType {
		case topicrecords.TypeStreamsTopology:
			g.setTopology(nil)
		case topicrecords.TypeStreamsMember:
			g.setReport(k.name, taskReport{})
		}
		g.endpoints = nil
	}
	decoded, err := decodeRecord(k, value)
	if err != nil {
		return err
	}
	switch v := decoded.(type) {
	case *topicrecords.StreamsGroupMetadataValue:
		g.setEpoch(v.Epoch, v.MetadataHash)
	case *topicrecords.StreamsGroupTopologyValue:
		g.setTopology(streams.NewTopology(*v))
	case *topicrecords.StreamsGroupMemberValue:
		g.applyMember(k.name, v)
	case *topicrecords.StreamsGroupTargetValue:
		g.setTarget(k.name, taskSlots(v.Active, v.Standby, v.Warmup, func(list []slot, r role, t *topicrecords.StreamsGroupTargetValueTasks) []slot {
			return appendSlots(list, slot{set: t.SubtopologyID, role: r}, t.Partitions, nil)
		}))
	case *topicrecords.StreamsGroupAssignmentValue:
		p := streamsProgressOf(v)
		if m := g.members[k.name]; m != nil && m.data.endpoint != nil && !m.assigned.same(p.assigned) {
			g.endpoints = nil
		}
		g.setProgress(k.name, p)
	default:
		g.applyCommon(k, decoded)
	}
	return nil
}

func (g *streamsGroup) setTopology(t *streams.Topology) {
	if g.topology != nil {
		g.charge(-g.topology.Size())
	}
	if t != nil {
		g.charge(t.Size())
	}
	g.topology = t
	g.resolved = nil
	g.topicsHash = 0
	g.endpoints = nil
}

func (g *streamsGroup) applyMember(id string, v *topicrecords.StreamsGroupMemberValue) {
	info := memberInfo{instance: v.InstanceID, rack: v.RackID, clientID: v.ClientID, clientHost: v.ClientHost, rebalanceTimeoutMs: v.RebalanceTimeoutMs}
	data := streamsData{topologyEpoch: v.TopologyEpoch, process: v.ProcessID, endpoint: v.UserEndpoint, tags: sortTags(v.ClientTags)}
	hash := hashOf(uint64(data.topologyEpoch), data.process, info.rack.Value)
	for _, tag := range data.tags {
		hash += hashOf(0, tag.Key, tag.Value)
	}
	g.setMember(id, info, data, hash, data.size())
	g.endpoints = nil
}

func sortTags(tags []topicrecords.StreamsGroupMemberValueKeyValue) []topicrecords.StreamsGroupMemberValueKeyValue {
	slices.SortStableFunc(tags, func(a, b topicrecords.StreamsGroupMemberValueKeyValue) int { return strings.Compare(a.Key, b.Key) })
	return tags
}

func (d *streamsData) size() int {
	n := len(d.process)
	if d.endpoint != nil {
		n += clientTagOverhead + len(d.endpoint.Host)
	}
	for _, tag := range d.tags {
		n += clientTagOverhead + len(tag.Key) + len(tag.Value)
	}
	return n
}

func (d *streamsData) equal(other *streamsData) bool {
	sameEndpoint := d.endpoint == other.endpoint || (d.endpoint != nil && other.endpoint != nil && *d.endpoint == *other.endpoint)
	return sameEndpoint && d.topologyEpoch == other.topologyEpoch && d.process == other.process && slices.Equal(d.tags, other.tags)
}

func (g *streamsGroup) forget(*streamsMember) {}

func (g *streamsGroup) emitTombstones() {
	g.emitRecord(topicrecords.TypeStreamsTopology, "", nil)
	g.epochGroup.emitTombstones()
}
