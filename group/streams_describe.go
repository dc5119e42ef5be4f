package group

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/cluster/streams"
	"github.com/millrace/millrace/wire"
)

// endpointTable tells the instances of an application where the others keep their partitions, for
// interactive queries. It is immutable, and responses share it.
type endpointTable struct {
	rows []wire.StreamsGroupHeartbeatResponseEndpointPartitions // not nil
	// version is a hash of the rows, or 0 without rows. A client sends it back, and gets the rows when
	// it differs. Kafka has a counter here, which restarts after a failover.
	version int32
}

// endpointTable returns the table for the current assignments. The group must have a topology.
func (g *streamsGroup) endpointTable() *endpointTable {
	g.layout()
	if g.endpoints != nil {
		return g.endpoints
	}
	im, table := g.shard.image(), &endpointTable{rows: []wire.StreamsGroupHeartbeatResponseEndpointPartitions{}}
	var hash uint64
	for _, m := range g.order {
		if m.data.endpoint == nil {
			continue
		}
		row := wire.StreamsGroupHeartbeatResponseEndpointPartitions{UserEndpoint: wire.StreamsGroupHeartbeatResponseEndpoint(*m.data.endpoint)}
		hash = hashOf(hash+uint64(row.UserEndpoint.Port), row.UserEndpoint.Host)
		for run := range m.assigned.runs() {
			subtopology, list := g.topology.Subtopology(run[0].set), &row.StandbyPartitions
			if subtopology == nil {
				continue
			}
			if run[0].role == activeRole {
				list = &row.ActivePartitions
			}
			for name := range streams.Sources(subtopology) {
				// A source may have fewer partitions than its subtopology has tasks.
				t := im.TopicByName(name)
				partitions := slices.DeleteFunc(run.partitions(), func(p int32) bool { return t == nil || int(p) >= len(t.Partitions) })
				if len(partitions) == 0 {
					continue
				}
				*list = append(*list, wire.StreamsGroupHeartbeatResponseTopicPartitions{Name: name, Partitions: partitions})
				hash = hashOf(hash+uint64(run[0].role), name)
				for _, p := range partitions {
					hash = hashOf(hash + uint64(p))
				}
			}
		}
		table.rows, table.version = append(table.rows, row), int32(hash%math.MaxInt32)+1
	}
	g.endpoints = table
	return table
}

// DescribeStreamsGroup fills the description of a group, which must have its defaults.
func (s *Shard) DescribeStreamsGroup(groupID string, d *wire.StreamsGroupDescribeResponseGroup) {
	d.GroupID = groupID
	g, refusal := existing[*streamsGroup](s, groupID, Streams)
	if g == nil {
		d.ErrorCode, d.ErrorMessage = refusal.Code, wire.Str(refusal.Message)
		return
	}
	d.GroupState = g.listing().State.String()
	d.GroupEpoch = g.epoch
	d.AssignmentEpoch = g.targetEpoch
	d.AssignorName = wire.Str(streams.AssignorName)
	d.Topology = describeTopology(g.layout())
	describe := func(to *wire.StreamsGroupDescribeResponseAssignment, some slots) {
		to.ActiveTasks, to.StandbyTasks, to.WarmupTasks = taskLists(some, func(run slots) wire.StreamsGroupDescribeResponseTaskIDs {
			return wire.StreamsGroupDescribeResponseTaskIDs{SubtopologyID: run[0].set, Partitions: run.partitions()}
		})
	}
	for _, m := range g.order {
		dm := d.AddMember()
		dm.MemberID = m.id
		dm.MemberEpoch = m.epoch
		dm.InstanceID = m.instance
		dm.RackID = m.rack
		dm.ClientID = m.clientID
		dm.ClientHost = m.clientHost
		dm.TopologyEpoch = m.data.topologyEpoch
		dm.ProcessID = m.data.process
		dm.UserEndpoint = (*wire.StreamsGroupDescribeResponseEndpoint)(m.data.endpoint)
		for _, tag := range m.data.tags {
			dm.ClientTags = append(dm.ClientTags, wire.StreamsGroupDescribeResponseKeyValue(tag))
		}
		dm.TaskOffsets, dm.TaskEndOffsets = describeOffsets(g.reports[m.id].offsets), describeOffsets(g.reports[m.id].ends)
		describe(&dm.Assignment, m.assigned)
		describe(&dm.TargetAssignment, m.target)
	}
}

func describeOffsets(offsets []taskOffset) (list []wire.StreamsGroupDescribeResponseTaskOffset) {
	for _, o := range offsets {
		list = append(list, wire.StreamsGroupDescribeResponseTaskOffset(o))
	}
	slices.SortFunc(list, func(a, b wire.StreamsGroupDescribeResponseTaskOffset) int {
		return cmp.Or(strings.Compare(a.SubtopologyID, b.SubtopologyID), cmp.Compare(a.Partition, b.Partition))
	})
	return list
}

// describeTopology returns a topology with sorted lists. It is empty for nil, because Kafka's admin
// client fails on a group without one.
func describeTopology(l *streams.Layout) *wire.StreamsGroupDescribeResponseTopology {
	d := &wire.StreamsGroupDescribeResponseTopology{Subtopologies: []wire.StreamsGroupDescribeResponseSubtopology{}}
	if l == nil {
		return d
	}
	internal := func(topics []streams.InternalTopic) (list []wire.StreamsGroupDescribeResponseTopicInfo) {
		for i := range topics {
			info := wire.StreamsGroupDescribeResponseTopicInfo{
				Name: topics[i].Name, NumPartitions: l.Partitions(&topics[i]), ReplicationFactor: topics[i].ReplicationFactor,
			}
			for _, c := range topics[i].Configs {
				info.TopicConfigs = append(info.TopicConfigs, wire.StreamsGroupDescribeResponseKeyValue(c))
			}
			list = append(list, info)
		}
		slices.SortFunc(list, func(a, b wire.StreamsGroupDescribeResponseTopicInfo) int { return strings.Compare(a.Name, b.Name) })
		return list
	}
	d.Epoch = l.Topology.Epoch()
	for _, s := range l.Topology.Record().Subtopologies {
		d.Subtopologies = append(d.Subtopologies, wire.StreamsGroupDescribeResponseSubtopology{SubtopologyID: s.SubtopologyID,
			SourceTopics: slices.Sorted(slices.Values(s.SourceTopics)), RepartitionSinkTopics: slices.Sorted(slices.Values(s.RepartitionSinkTopics)),
			StateChangelogTopics: internal(s.StateChangelogTopics), RepartitionSourceTopics: internal(s.RepartitionSourceTopics)})
	}
	return d
}
