package sim

import (
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// consumers are the members of a consumer group (KIP-848) or of a streams group (KIP-1071) on the
// topic of the transactions. They join, commit and leave while coordinators fail. No session ends,
// so every owner knows what it owns. These invariants are checked:
//
//   - no partition has two owners.
//   - a new owner finds the last confirmed commit of the partition, or a later one that was tried.
//   - at the end each partition has an owner.
type consumers struct {
	w       *world
	kind    group.Kind // the name of the kind is the id of the group
	members [4]groupMember
	joins   int
	// The offsets of a partition count up. tried is the last one that a member has sent.
	confirmed, tried [dataPartitions]int64
}

type groupMember struct {
	id      string
	epoch   int32
	owned   []int32
	fetched [dataPartitions]bool // the member has read the offset of the partition since it got the partition
	leaving bool
	busy    bool
	pause   int64 // no request before this time, in ms
}

func consumerOptions(n *node) group.Options {
	return group.Options{
		Image:    func() *meta.Image { return n.image },
		Settings: func(group.Kind, string) group.Settings { return group.Settings{SessionTimeoutMs: 1 << 50} },
	}
}

func newConsumers(w *world, kind group.Kind) *consumers {
	c := &consumers{w: w, kind: kind}
	for i := range c.members {
		c.replace(&c.members[i])
	}
	return c
}

func (c *consumers) replace(m *groupMember) {
	c.joins++
	*m = groupMember{id: fmt.Sprintf("%s-%d", c.kind, c.joins)}
}

// act lets a member send its next request. It returns false if that member waits.
func (c *consumers) act() bool {
	w := c.w
	m := &c.members[w.r.IntN(len(c.members))]
	leader := w.controller.newest().TopicByName(meta.OffsetsTopic).Partition(0).Leader
	if m.busy || m.pause > w.now || leader == meta.NoLeader {
		return false
	}
	if !w.healing && w.r.IntN(12) == 0 {
		m.leaving, m.owned = true, nil
	}
	if len(m.owned) > 0 && !w.healing && w.r.IntN(2) == 0 {
		c.useOffset(m, w.node(leader), m.owned[w.r.IntN(len(m.owned))])
	} else {
		c.heartbeat(m, w.node(leader))
	}
	return true
}

// ask sends a request of a member, and calls done if the coordinator has responded. A deposed
// coordinator is not asked: as in Kafka, it may repeat an old assignment until it learns of that.
func (c *consumers) ask(m *groupMember, to *node, decide func(s *group.Shard, now int64), done func()) {
	w, code := c.w, wire.NotCoordinator
	m.busy = true
	w.ask(nil, to, false, func(x *call) {
		if p := w.leading(meta.OffsetsTopic, 0); p == nil || p != x.to.table.Lookup(meta.OffsetsTopic, 0) {
			x.respond()
			return
		}
		t := &coord.Task[group.Shard]{Quick: w.r.IntN(2) == 0}
		t.Decide = func(s *group.Shard, now int64) {
			decide(s, now)
			t.Ready()
		}
		t.Respond = func(is wire.Code) {
			code = is
			x.respond()
		}
		x.to.coordinators.groups.SubmitTo(0, t)
	}, func(ok bool) {
		m.busy, m.pause = false, w.now+20+int64(w.r.IntN(100))
		if ok && code == wire.None {
			done()
		}
	})
}

func dataTopicID() wire.UUID { return transactionTopics[0].id }

// assignment is the response to a heartbeat of either protocol.
type assignment struct {
	code       wire.Code
	epoch      int32
	partitions []int32
}

func (c *consumers) heartbeat(m *groupMember, to *node) {
	sender, beat := *m, consumerHeartbeat
	if c.kind == group.Streams {
		beat = streamsHeartbeat
	}
	if m.leaving {
		sender.epoch = -1
	}
	var got assignment
	c.ask(m, to, func(s *group.Shard, now int64) { got = beat(s, now, &sender) }, func() {
		switch {
		case m.leaving: // also if an earlier attempt has removed it
			c.replace(m)
		case got.code == wire.FencedMemberEpoch: // after two lost responses
			m.epoch, m.owned = 0, nil
		case got.code != wire.None:
			c.w.fail("consumers: %s gets %s at epoch %d", m.id, got.code.String(), m.epoch)
		default:
			m.epoch = got.epoch
			c.take(m, got.partitions)
		}
	})
}

// consumerHeartbeat sends all fields, so each response has the assignment.
func consumerHeartbeat(s *group.Shard, now int64, m *groupMember) assignment {
	r := &wire.ConsumerGroupHeartbeatRequest{GroupID: group.Consumer.String(), MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMs: math.MaxInt32,
		SubscribedTopicNames: []string{dataTopic},
		TopicPartitions:      []wire.ConsumerGroupHeartbeatRequestTopicPartitions{{TopicID: dataTopicID(), Partitions: m.owned}}}
	var resp wire.ConsumerGroupHeartbeatResponse
	s.ConsumerHeartbeat(now, &group.Client{}, r, &resp)
	got := assignment{code: resp.ErrorCode, epoch: resp.MemberEpoch}
	if resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0 {
		got.partitions = resp.Assignment.TopicPartitions[0].Partitions
	}
	return got
}

// streamsHeartbeat is that of an application with one task for each partition.
func streamsHeartbeat(s *group.Shard, now int64, m *groupMember) assignment {
	const subtopology = "0"
	none := []wire.StreamsGroupHeartbeatRequestTaskIDs{}
	r := &wire.StreamsGroupHeartbeatRequest{GroupID: group.Streams.String(), MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMs: math.MaxInt32,
		ProcessID: wire.Str(m.id), StandbyTasks: none, WarmupTasks: none,
		ActiveTasks: []wire.StreamsGroupHeartbeatRequestTaskIDs{{SubtopologyID: subtopology, Partitions: m.owned}}}
	if m.epoch == 0 {
		r.Topology = &wire.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []wire.StreamsGroupHeartbeatRequestSubtopology{{SubtopologyID: subtopology, SourceTopics: []string{dataTopic}}}}
	}
	var resp wire.StreamsGroupHeartbeatResponse
	s.StreamsHeartbeat(now, &group.Client{}, r, &resp)
	got := assignment{code: resp.ErrorCode, epoch: resp.MemberEpoch}
	if resp.ActiveTasks == nil { // unchanged
		got.partitions = m.owned
	} else if len(resp.ActiveTasks) > 0 {
		got.partitions = resp.ActiveTasks[0].Partitions
	}
	return got
}

// take makes a member the owner of its assignment.
func (c *consumers) take(m *groupMember, next []int32) {
	for _, p := range next {
		switch other := c.owner(p); other {
		case m:
		case nil:
			c.w.tell("%s owns partition %d at epoch %d", m.id, p, m.epoch)
			m.fetched[p] = false
			if c.kind == group.Streams {
				c.w.sum.TaskHandovers++
			} else {
				c.w.sum.Handovers++
			}
		default:
			c.w.fail("consumers: %s at epoch %d and %s at epoch %d own partition %d", m.id, m.epoch, other.id, other.epoch, p)
		}
	}
	m.owned = next
}

func (c *consumers) owner(partition int32) *groupMember {
	for i := range c.members {
		if slices.Contains(c.members[i].owned, partition) {
			return &c.members[i]
		}
	}
	return nil
}

// useOffset reads the offset of a new partition, and later commits the next one.
func (c *consumers) useOffset(m *groupMember, to *node, p int32) {
	if !m.fetched[p] {
		r := &group.FetchRequest{Group: c.kind.String(), Member: wire.Str(m.id), MemberEpoch: m.epoch,
			Topics: []group.FetchTopic{{Name: dataTopic, ID: dataTopicID(), Partitions: []int32{p}}}}
		var got *group.FetchResponse
		c.ask(m, to, func(s *group.Shard, now int64) { got = s.FetchOffsets(now, r) }, func() {
			if m.fetched[p] = got.Code == wire.None; !m.fetched[p] {
				return
			}
			if is := max(got.Topics[0].Partitions[0].Offset, 0); is < c.confirmed[p] || is > c.tried[p] {
				c.w.fail("consumers: %s finds offset %d of partition %d after the commit of %d", m.id, is, p, c.confirmed[p])
			}
		})
		return
	}
	c.tried[p]++
	offset, code := c.tried[p], wire.None
	r := &group.CommitRequest{Group: c.kind.String(), Member: m.id, Generation: m.epoch, RetentionMs: -1, KnowsGroupIDs: true,
		Topics: []group.CommitTopic{{Name: dataTopic, ID: dataTopicID(), Partitions: []group.CommitPartition{{Partition: p, Offset: offset, LeaderEpoch: -1}}}}}
	c.ask(m, to, func(s *group.Shard, now int64) { code = s.Commit(now, r) }, func() {
		if code != wire.None {
			c.w.fail("consumers: the commit of %s for its partition %d gets %s", r.Member, p, code.String())
		}
		c.confirmed[p] = offset
	})
}

func (c *consumers) settled() bool { return c.state() == "" }

// state describes what settled waits for.
func (c *consumers) state() (s string) {
	for p := range int32(dataPartitions) {
		if c.owner(p) == nil {
			s += fmt.Sprintf(" no member of the %s group owns partition %d;", c.kind, p)
		}
	}
	return s
}
