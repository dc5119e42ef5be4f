package group

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/cluster/streams"
	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

type (
	streamsRequest  = wire.StreamsGroupHeartbeatRequest
	streamsResponse = wire.StreamsGroupHeartbeatResponse
)

// CheckStreamsHeartbeat refuses a request that no group would accept, in Kafka's order and mostly
// with its messages. mayDescribe reports whether the client may see a topic.
func CheckStreamsHeartbeat(r *wire.StreamsGroupHeartbeatRequest, mayDescribe func(topic string) bool) Refusal {
	var topology *streams.Topology
	if r.Topology != nil {
		topology = streams.FromRequest(r.Topology)
		if refusal := checkTopicNames(topology.Topics(), mayDescribe); refusal.Code != wire.None {
			return refusal
		}
	}
	if why := malformedStreamsHeartbeat(r); why != "" {
		return Refusal{wire.InvalidRequest, why}
	}
	if topology != nil && topology.Err() != nil {
		return refuse(wire.StreamsInvalidTopology, "The topology is invalid: %v.", topology.Err())
	}
	return Refusal{}
}

func checkTopicNames(names []string, mayDescribe func(topic string) bool) Refusal {
	var internal, invalid []string
	for _, name := range names {
		if meta.Internal(name) {
			internal = append(internal, name)
		} else if meta.CheckName(name) != "" {
			invalid = append(invalid, name)
		}
	}
	switch {
	case internal != nil:
		return refuse(wire.StreamsInvalidTopology, "Use of Kafka internal topics %s in a Kafka Streams topology is prohibited.", strings.Join(internal, ","))
	case invalid != nil:
		return refuse(wire.StreamsInvalidTopology, "Topic names %.1000s are not valid topic names.", strings.Join(invalid, ","))
	case slices.ContainsFunc(names, func(name string) bool { return !mayDescribe(name) }):
		return Refusal{Code: wire.TopicAuthorizationFailed}
	}
	return Refusal{}
}

// malformedStreamsHeartbeat returns the reason for INVALID_REQUEST, or "".
func malformedStreamsHeartbeat(r *streamsRequest) string {
	blank := func(s string) bool { return strings.TrimSpace(s) == "" }
	notEmpty := func(tasks []wire.StreamsGroupHeartbeatRequestTaskIDs) bool { return tasks == nil || len(tasks) > 0 }
	hasRegex := func(s wire.StreamsGroupHeartbeatRequestSubtopology) bool { return len(s.SourceTopicRegex) > 0 }
	switch joins := r.MemberEpoch == joinEpoch; {
	case r.Topology != nil && slices.ContainsFunc(r.Topology.Subtopologies, hasRegex):
		return "Regular expressions for source topics are not supported yet."
	case blank(r.MemberID):
		return "MemberId can't be empty."
	case blank(r.GroupID):
		return "GroupId can't be empty."
	case r.InstanceID.Valid && blank(r.InstanceID.Value):
		return "InstanceId can't be empty."
	case r.RackID.Valid && blank(r.RackID.Value):
		return "RackId can't be empty."
	case joins && r.RebalanceTimeoutMs == -1:
		return "RebalanceTimeoutMs must be provided in first request."
	case joins && notEmpty(r.ActiveTasks):
		return "ActiveTasks must be empty when (re-)joining."
	case joins && notEmpty(r.StandbyTasks):
		return "StandbyTasks must be empty when (re-)joining."
	case joins && notEmpty(r.WarmupTasks):
		return "WarmupTasks must be empty when (re-)joining."
	case joins && r.Topology == nil:
		return "Topology must be non-null when (re-)joining."
	case r.MemberEpoch == awayEpoch && !r.InstanceID.Valid:
		return "InstanceId can't be null."
	case r.MemberEpoch < awayEpoch:
		return fmt.Sprintf("MemberEpoch is %d, but must be greater than or equal to -2.", r.MemberEpoch)
	case (r.ActiveTasks == nil) != (r.StandbyTasks == nil) || (r.ActiveTasks == nil) != (r.WarmupTasks == nil):
		return "If one task-type is non-null, all must be non-null."
	case !joins && r.Topology != nil:
		return "Topology can only be provided when (re-)joining."
	}
	return ""
}

// StreamsHeartbeat lets a member join, stay in or leave a streams group. It fills the response, which
// must have its defaults. The request must have passed CheckStreamsHeartbeat.
//
// It returns the internal topics that the group lacks. The caller creates them if the client may.
func (s *Shard) StreamsHeartbeat(
	now int64, c *Client, r *wire.StreamsGroupHeartbeatRequest, resp *wire.StreamsGroupHeartbeatResponse,
) (missing []meta.NewTopic) {
	resp.Status = []wire.StreamsGroupHeartbeatResponseStatus{}
	who := claim{member: r.MemberID, instance: r.InstanceID, epoch: r.MemberEpoch}
	if r.ActiveTasks != nil {
		who.owned = taskSlots(r.ActiveTasks, r.StandbyTasks, r.WarmupTasks, func(list []slot, r role, t *wire.StreamsGroupHeartbeatRequestTaskIDs) []slot {
			return appendSlots(list, slot{set: t.SubtopologyID, role: r}, t.Partitions, nil)
		})
	}
	var refusal Refusal
	if r.MemberEpoch < joinEpoch {
		refusal = s.leaveStreamsGroup(now, &who, r, resp)
	} else {
		missing, refusal = s.stayInStreamsGroup(now, c, &who, r, resp)
	}
	s.noteRefusal(r.GroupID, r.MemberID, r.MemberEpoch, refusal)
	resp.ErrorCode, resp.ErrorMessage = refusal.Code, wire.StrOrNull(refusal.Message)
	return missing
}

func (s *Shard) leaveStreamsGroup(now int64, who *claim, r *streamsRequest, resp *streamsResponse) Refusal {
	g, refusal := existing[*streamsGroup](s, r.GroupID, Streams)
	if g == nil {
		return refusal
	}
	if refusal = g.leave(now, who); refusal.Code != wire.None {
		return refusal
	}
	g.noteShutdown(r) // a failed client may ask for it only here (KAFKA-19190)
	g.departed(now)
	resp.MemberID, resp.MemberEpoch = r.MemberID, r.MemberEpoch
	return Refusal{}
}

func (g *streamsGroup) noteShutdown(r *streamsRequest) {
	if r.ShutdownApplication && g.shutdownBy == "" {
		g.shutdownBy = r.MemberID
	}
}

func (s *Shard) stayInStreamsGroup(now int64, c *Client, who *claim, r *streamsRequest, resp *streamsResponse) ([]meta.NewTopic, Refusal) {
	joins := r.MemberEpoch == joinEpoch
	var topology *streams.Topology // topology of a joining member
	bytes := epochGroupOverhead + epochMemberOverhead
	if joins {
		topology = streams.FromRequest(r.Topology)
		if refusal := s.checkTopologySize(r.GroupID, topology); refusal.Code != wire.None {
			return nil, refusal
		}
		bytes += topology.Size()
	}
	g, refusal := open[*streamsGroup](s, r.GroupID, Streams, joins, bytes)
	if g == nil {
		return nil, refusal
	}
	m, refusal := g.enter(now, c, who, topology, r)
	if refusal.Code != wire.None {
		return nil, refusal
	}
	g.noteShutdown(r)
	g.delayed = now < g.delayUntil
	before := m.assigned
	g.step(now, m, who.owned, false)
	if who.owned != nil {
		m.unreported = !m.assigned.within(who.owned)
	}
	if m.unreported && m.epoch < g.targetEpoch {
		g.startDeadline(now, m) // a revocation waits for the report
	}
	if refusal = g.starved(m); refusal.Code != wire.None && r.MemberEpoch == m.epoch && len(before) == 0 {
		return nil, refusal
	}
	// A client reports its tasks after each failed request, so it also recovers from a lost response.
	if joins || !before.same(m.assigned) || (who.owned != nil && !who.owned.same(m.assigned)) {
		resp.ActiveTasks, resp.StandbyTasks, resp.WarmupTasks = taskLists(m.assigned, func(run slots) wire.StreamsGroupHeartbeatResponseTaskIDs {
			return wire.StreamsGroupHeartbeatResponseTaskIDs{SubtopologyID: run[0].set, Partitions: run.partitions()}
		})
	}
	endpoints, settings := g.endpointTable(), &g.config().Streams
	resp.EndpointInformationEpoch = endpoints.version
	if r.EndpointInformationEpoch != endpoints.version {
		resp.PartitionsByUserEndpoint = endpoints.rows
	}
	g.addStatuses(now, m, resp)
	resp.MemberID = m.id
	resp.MemberEpoch = m.epoch
	resp.HeartbeatIntervalMs = g.interval(now, m, len(resp.Status) > 0)
	resp.TaskOffsetIntervalMs, resp.AcceptableRecoveryLag = settings.TaskOffsetIntervalMs, settings.AcceptableRecoveryLag
	return newTopics(g.layout().Missing), Refusal{}
}

func (s *Shard) checkTopologySize(groupID string, t *streams.Topology) Refusal {
	if size := len(groupID) + len(encodeValue(t.Record())) + 4; size > s.options.MaxRecordBytes {
		return refuse(wire.StreamsInvalidTopology, "The topology takes %d bytes in its record, more than the limit of %d. Split the application.",
			size, s.options.MaxRecordBytes)
	}
	if size, limit := t.Size(), s.options.MaxGroupBytes/2; size > limit {
		return refuse(wire.StreamsInvalidTopology, "The topology takes %d bytes of memory, more than the limit of %d. Split the application.", size, limit)
	}
	return Refusal{}
}

// enter checks a heartbeat, and stores what it tells about the member and the topology.
func (g *streamsGroup) enter(now int64, c *Client, who *claim, topology *streams.Topology, r *streamsRequest) (*streamsMember, Refusal) {
	m, refusal := g.admit(who)
	if refusal.Code == wire.None {
		refusal = g.checkTopology(topology)
	}
	if refusal.Code == wire.None {
		refusal = g.checkOwned(m, who.owned)
	}
	first := g.isEmpty()
	if refusal.Code == wire.None {
		m, refusal = g.update(m, c, r)
	}
	if refusal.Code != wire.None {
		return nil, refusal
	}
	if g.topology == nil {
		g.write(topicrecords.TypeStreamsTopology, "", encodeValue(topology.Record()))
	}
	if first {
		g.delayUntil = now + g.config().Streams.InitialDelayMs
	}
	if r.TaskOffsets != nil || r.TaskEndOffsets != nil {
		report := g.reports[m.id]
		if r.TaskOffsets != nil {
			report.offsets = slices.Clone(r.TaskOffsets)
		}
		if r.TaskEndOffsets != nil {
			report.ends = slices.Clone(r.TaskEndOffsets)
		}
		g.setReport(m.id, report)
	}
	return m, Refusal{}
}

// checkTopology compares the topology of a heartbeat, which may be nil, with that of the group.
func (g *streamsGroup) checkTopology(t *streams.Topology) Refusal {
	switch {
	case g.topology == nil && t == nil: // a failover has cut the first join short
		return refuse(wire.FencedMemberEpoch, "The streams group has no topology. The member must abandon all its tasks and rejoin.")
	case g.topology == nil && !g.shard.admitsMember(g.id, t.Size()):
		return noMemory
	case g.topology == nil, t == nil, t.Epoch() < g.topology.Epoch(), t.Equal(g.topology):
		return Refusal{}
	}
	return refuse(wire.InvalidRequest, "Topology updates are not supported yet. Stop the application and delete its group, or use another application.id.")
}

// checkOwned refuses tasks that the topology does not have. The member may still hold such a task
// after a source topic was created again with fewer partitions. After a lost response it may report
// a standby task that has become active.
func (g *streamsGroup) checkOwned(m *streamsMember, owned slots) Refusal {
	if len(owned) == 0 || !g.ready() {
		return Refusal{}
	}
	l := g.layout()
	held := func(x slot) bool { return m.assigned.has(x) || m.revoked.has(x) }
	for run := range owned.runs() {
		tasks := l.Tasks(run[0].set)
		if tasks == 0 {
			return refuse(wire.InvalidRequest, "Subtopology %s does not exist in the topology.", run[0].set)
		}
		for _, x := range run {
			if (x.partition < 0 || x.partition >= tasks) && !held(x) && !held(x.inRole(activeRole)) {
				return refuse(wire.InvalidRequest, "Task %d for subtopology %s is invalid. Number of tasks for this subtopology: %d", x.partition, x.set, tasks)
			}
		}
	}
	return Refusal{}
}

// update stores the fields of a heartbeat if they differ from those of the member. old is the result
// of admit.
func (g *streamsGroup) update(old *streamsMember, c *Client, r *streamsRequest) (*streamsMember, Refusal) {
	var info memberInfo
	var was streamsData
	if old != nil {
		info, was = old.memberInfo, old.data
	}
	info = info.updated(c, r.InstanceID, r.RackID, r.RebalanceTimeoutMs)
	data := was
	if r.Topology != nil {
		data.topologyEpoch, data.endpoint = r.Topology.Epoch, nil // in a join, null means no endpoint
	}
	if r.ProcessID.Valid {
		data.process = r.ProcessID.Value
	}
	if r.UserEndpoint != nil {
		data.endpoint = (*topicrecords.StreamsGroupMemberValueEndpoint)(r.UserEndpoint)
	}
	if r.ClientTags != nil {
		data.tags = nil
		for _, tag := range r.ClientTags {
			data.tags = append(data.tags, topicrecords.StreamsGroupMemberValueKeyValue(tag))
		}
		sortTags(data.tags)
	}
	if old != nil && old.id == r.MemberID && info == old.memberInfo && data.equal(&was) {
		return old, Refusal{}
	}
	return g.store(old, r.MemberID, info, data, data.size()-was.size())
}

// interval returns the heartbeat interval for a member. Kafka Streams logs each change of it, so it
// has few values. The client also logs each response with a status, so these come seldom.
func (g *streamsGroup) interval(now int64, m *streamsMember, hasStatus bool) int32 {
	c, l := g.config(), g.layout()
	interval := int64(g.heartbeatInterval(now, m, l.Missing != nil))
	switch {
	case c.HeartbeatIntervalMs != 0:
		return int32(interval)
	case l.Status != nil && l.Status.Code == streams.MissingSourceTopics:
		interval = longestIntervalMs // Kafka Streams fails if a source is missing for two intervals
	case g.delayed:
		interval = min(g.delayUntil-now, longestIntervalMs)
	case hasStatus && interval >= idleIntervalMs:
		interval = longestIntervalMs
	case interval > 4*busyIntervalMs:
		interval = (interval + idleIntervalMs - 1) / idleIntervalMs * idleIntervalMs
	case interval > busyIntervalMs:
		interval = 4 * busyIntervalMs
	}
	return int32(max(min(interval, c.SessionTimeoutMs/3), 1))
}

// addStatuses tells a member why it gets no tasks, or must stop. The texts are Kafka's.
func (g *streamsGroup) addStatuses(now int64, m *streamsMember, resp *streamsResponse) {
	add := func(code streams.StatusCode, detail string) {
		resp.Status = append(resp.Status, wire.StreamsGroupHeartbeatResponseStatus{StatusCode: int8(code), StatusDetail: detail})
	}
	c := g.config()
	if epoch := g.topology.Epoch(); m.data.topologyEpoch < epoch {
		add(streams.StaleTopology, fmt.Sprintf("The member's topology epoch %d is behind the group's topology epoch %d.", m.data.topologyEpoch, epoch))
	}
	if g.delayed {
		add(streams.AssignmentDelayed, "Assignment delayed due to the configured initial rebalance delay.")
	} else if g.targetEpoch < g.epoch && c.AssignmentIntervalMs > 0 && now < g.assignedAt+c.AssignmentIntervalMs {
		add(streams.AssignmentDelayed, "Assignment delayed due to the configured assignment interval.")
	}
	if status := g.layout().Status; status != nil {
		add(status.Code, status.Detail)
	}
	if g.shutdownBy != "" {
		add(streams.ShutdownApplication,
			fmt.Sprintf("Streams group member %s encountered a fatal error and requested a shutdown for the entire application.", g.shutdownBy))
	}
	if c.Streams.RequiredTags == "" {
		return
	}
	lacking := slices.DeleteFunc(strings.Split(c.Streams.RequiredTags, ","), func(key string) bool {
		return slices.ContainsFunc(m.data.tags, func(tag topicrecords.StreamsGroupMemberValueKeyValue) bool { return tag.Key == key })
	})
	if len(lacking) > 0 {
		add(streams.MissingClientTags, fmt.Sprintf("Missing required client tags for rack-aware standby assignment: [%s]. "+
			"Configure them via 'client.tag.<tagKey>' in your Streams config.", strings.Join(lacking, ", ")))
	}
}

func newTopics(missing []streams.InternalTopic) (topics []meta.NewTopic) {
	for _, t := range missing {
		topic := meta.NewTopic{Name: t.Name, Partitions: t.Partitions, ReplicationFactor: t.ReplicationFactor}
		if t.ReplicationFactor == 0 {
			topic.ReplicationFactor = -1
		}
		for _, c := range t.Configs {
			topic.Configs = append(topic.Configs, meta.ConfigValue{Name: c.Key, Value: c.Value})
		}
		topics = append(topics, topic)
	}
	return topics
}
