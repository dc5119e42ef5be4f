package group

import (
	"slices"

	"github.com/millrace/millrace/internal/cluster/streams"
	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/wire"
)

// streamsGroup is a group of KIP-1071. Its members are the threads of a Kafka Streams application,
// and its slots are tasks. Package streams derives the tasks from the topology, and assigns them.
type streamsGroup struct {
	epochGroup[streamsData]
	topology *streams.Topology // nil until a member has sent it

	// The other fields are not stored.
	resolved   *streams.Layout // nil: see layout
	resolvedAt int64           // version of the topics of the cluster in resolved
	topicsHash uint64          // hash of the topics in resolved
	delayUntil int64           // end of the wait for more members
	delayed    bool            // the wait for more members had not ended at the last heartbeat
	shutdownBy string          // the member that has asked all members to stop
	reports    map[string]taskReport
	endpoints  *endpointTable // nil: see endpointTable
}

type streamsMember = epochMember[streamsData]

// streamsData is the part of a member's record that only streams groups have.
type streamsData struct {
	topologyEpoch int32
	process       string
	endpoint      *topicrecords.StreamsGroupMemberValueEndpoint  // endpoint for interactive queries; may be nil
	tags          []topicrecords.StreamsGroupMemberValueKeyValue // sorted by key
}

// StreamsSettings are the settings that only a streams group has.
type StreamsSettings struct {
	Standbys       int   // further copies of each task with state
	InitialDelayMs int64 // how long the first assignment of an empty group waits for more members
	// RequiredTags has the keys of the client tags that members should send, with commas between.
	RequiredTags string
	// Members are told these two values.
	TaskOffsetIntervalMs  int32
	AcceptableRecoveryLag int64
}

// The roles of a task. The assignor makes no warm-up tasks, but a client may report them.
const (
	activeRole role = iota
	standbyRole
	warmupRole
)

var streamsTypes = recordTypes{kind: Streams, exclusive: true, epoch: topicrecords.TypeStreamsGroup, member: topicrecords.TypeStreamsMember,
	targetEpoch: topicrecords.TypeStreamsTargetEpoch, target: topicrecords.TypeStreamsTarget, progress: topicrecords.TypeStreamsAssignment}

func newStreamsGroup(of *group) *streamsGroup {
	g := &streamsGroup{delayUntil: longAgo}
	g.init(of, g, &streamsTypes)
	return g
}

// layout returns the topology with the current topics, or nil if the group has no topology.
func (g *streamsGroup) layout() *streams.Layout {
	im := g.shard.image()
	if g.topology == nil || (g.resolved != nil && g.resolvedAt == im.TopicsChangedAt()) {
		return g.resolved
	}
	g.resolvedAt, g.endpoints = im.TopicsChangedAt(), nil
	g.resolved = g.topology.Resolve(func(name string) int32 {
		if t := im.TopicByName(name); t != nil {
			return int32(len(t.Partitions))
		}
		return 0
	})
	g.topicsHash = hashOf(uint64(g.topology.Epoch()))
	for _, name := range g.topology.Topics() {
		if t := im.TopicByName(name); t != nil {
			g.topicsHash += hashOf(uint64(len(t.Partitions)), name, topicSet(t.ID))
		}
	}
	return g.resolved
}

func (g *streamsGroup) ready() bool {
	l := g.layout()
	return l != nil && l.Ready()
}

// fingerprint covers the topics of the topology and the settings of the assignor.
func (g *streamsGroup) fingerprint() uint64 {
	g.layout()
	c := &g.config().Streams
	sum := 31*g.topicsHash + uint64(c.Standbys)
	for i := range len(c.RequiredTags) { // hashOf would allocate
		sum = 31*sum + uint64(c.RequiredTags[i])
	}
	return sum
}

// plan takes all tasks from the members while topics are missing or do not fit.
func (g *streamsGroup) plan() plan {
	l, standbys := g.layout(), g.config().Streams.Standbys
	if l == nil || g.delayed {
		return plan{}
	}
	type input struct {
		process string
		target  slots
		offsets []taskOffset
	}
	p, inputs := plan{slots: l.Copies(min(standbys, len(g.order)-1))}, make([]input, len(g.order))
	for i, m := range g.order {
		inputs[i] = input{m.data.process, m.target, g.reports[m.id].offsets}
		p.work += len(inputs[i].offsets)
	}
	p.work = 8 * (p.work + p.slots + len(inputs))
	p.compute = func() []slots {
		members := make([]streams.Member, len(inputs))
		for i, in := range inputs {
			members[i] = assignorInput(in.process, in.target, in.offsets)
		}
		targets := make([]slots, len(members))
		for i, a := range streams.Assign(l, members, standbys) {
			for r, tasks := range [...][]streams.Task{activeRole: a.Active, standbyRole: a.Standby} {
				for _, t := range tasks {
					targets[i] = append(targets[i], slot{set: t.Subtopology, partition: t.Partition, role: role(r)})
				}
			}
		}
		return targets
	}
	return p
}

func assignorInput(process string, target slots, offsets []taskOffset) streams.Member {
	m := streams.Member{Process: process, Offsets: make(map[streams.Task]int64, len(offsets))}
	for _, x := range target {
		task := (streams.Task{Subtopology: x.set, Partition: x.partition})
		if x.role == activeRole {
			m.Previous.Active = append(m.Previous.Active, task)
		} else {
			m.Previous.Standby = append(m.Previous.Standby, task)
		}
	}
	for _, o := range offsets {
		m.Offsets[streams.Task{Subtopology: o.SubtopologyID, Partition: o.Partition}] = o.Offset
	}
	return m
}

func (g *streamsGroup) subscribes(*streamsMember, string) bool { return true }

// blocks allows one active copy of a task, and one copy in each process. The threads of a process
// share the directory of a task.
func (g *streamsGroup) blocks(h holder[streamsData], m *streamsMember, wanted role) bool {
	return (h.role == activeRole && wanted == activeRole) || h.member.data.process == m.data.process
}

// inRole returns the same task in a role.
func (x slot) inRole(r role) slot { return slot{set: x.set, partition: x.partition, role: r} }

// next changes the role of a task in place, so that the client keeps its open state stores. A
// standby stays until the task can become active. An active task becomes a standby in the step that
// revokes it.
//
// No task is revoked before the client has reported its last assignment. Kafka Streams reports its
// tasks only when they differ from its last report. If a task came and went between two reports, the
// revocation would never be confirmed.
func (g *streamsGroup) next(m *streamsMember, owned slots) progress {
	var keep, lost slots
	for _, x := range m.assigned {
		if m.target.has(x) || m.target.has(x.inRole(activeRole)) {
			keep = append(keep, x)
			continue
		}
		lost = append(lost, x)
		if standby := x.inRole(standbyRole); m.target.has(standby) && g.isFree(standby, m) {
			keep = append(keep, standby)
		}
	}
	if len(lost) > 0 && m.unreported && !m.assigned.within(owned) {
		return m.progress
	}
	keep = sortSlots(keep)
	if mayOwn(owned, lost) {
		return progress{epoch: m.epoch, phase: revoking, assigned: keep, revoked: lost}
	}
	p := progress{epoch: g.targetEpoch}
	var free slots
	for _, x := range m.target {
		switch {
		case keep.has(x):
		case !g.isFree(x, m):
			p.phase = waiting
		case x.role == activeRole:
			x.epoch = p.epoch
			fallthrough
		default:
			free = append(free, x)
		}
	}
	p.assigned = slots(slices.DeleteFunc(keep, func(x slot) bool { return free.has(x.inRole(activeRole)) })).union(free)
	return p
}

func (g *streamsGroup) listing() Listing {
	l := g.epochGroup.listing()
	if l.State != Empty && !g.ready() {
		l.State = NotReady
	}
	return l
}

func (g *streamsGroup) setName(x slot) string {
	return [...]string{activeRole: "", standbyRole: "standby ", warmupRole: "warm-up "}[x.role] + x.set
}

func (g *streamsGroup) wants(topic string) bool {
	if g.topology == nil || g.isEmpty() {
		return false
	}
	_, ok := g.topology.Reader(topic)
	return ok
}

func (g *streamsGroup) checkCommit(_ int64, r *CommitRequest) wire.Code {
	return g.checkCommitWith(r, g.holdsTask)
}

func (g *streamsGroup) checkFetch(r *FetchRequest) wire.Code { return g.checkFetchWith(r, g.holdsTask) }

// holdsTask reports whether a member has had the active task of a partition since an epoch.
func (g *streamsGroup) holdsTask(m *streamsMember, epoch int32, topic string, _ wire.UUID, partition int32) bool {
	if g.topology == nil {
		return false
	}
	subtopology, ok := g.topology.Reader(topic)
	return ok && m.holdsSince(epoch, slot{set: subtopology, partition: partition})
}

// departed ends a shutdown when no client is left. Unlike Kafka, it does not count static members
// that are away, or else a restarted application would be told to stop again.
func (g *streamsGroup) departed(int64) {
	if g.shutdownBy != "" && !slices.ContainsFunc(g.order, func(m *streamsMember) bool { return m.epoch != awayEpoch }) {
		g.shutdownBy = ""
	}
}

func (g *streamsGroup) release() {
	for id := range g.reports {
		g.setReport(id, taskReport{})
	}
	g.epochGroup.release()
}

type taskOffset = wire.StreamsGroupHeartbeatRequestTaskOffset

// taskReport has the last positions that a member has reported in the changelogs of its tasks, and
// the ends of these changelogs. The lists are immutable.
type taskReport struct{ offsets, ends []taskOffset }

func (r taskReport) size() (n int) {
	for _, list := range [...][]taskOffset{r.offsets, r.ends} {
		for i := range list {
			n += taskOffsetOverhead + len(list[i].SubtopologyID)
		}
	}
	return n
}

// setReport keeps a report if there is memory for it. A report is only a hint for the assignor, so
// it does not count for the limit of the group, where it could keep new members out.
func (g *streamsGroup) setReport(id string, r taskReport) {
	more := r.size() - g.reports[id].size()
	if more > 0 && !g.shard.members.FitsNew(more) {
		return
	}
	g.shard.members.Charge(more)
	if g.reports == nil {
		g.reports = map[string]taskReport{}
	}
	g.reports[id] = r
	if len(r.offsets)+len(r.ends) == 0 {
		delete(g.reports, id)
	}
}

// Estimated sizes without the bytes of strings.
const (
	taskOffsetOverhead = 48
	clientTagOverhead  = 48
)
