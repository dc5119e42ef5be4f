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

const consumerGroup = "consumers"

// consumers are the members of a consumer group (KIP-848) on the topic of the transactions. They
// join, commit and leave while coordinators fail. No session ends, so every owner knows what it
// owns. These invariants are checked:
//
//   - no partition has two owners.
//   - a new owner finds the last confirmed commit of the partition, or a later one that was tried.
//   - at the end each partition has an owner.
type consumers struct {
	w       *world
	members [4]groupMember
	joins   int
	// The offsets of a partition count up. tried is the last one that a member has sent.
	confirmed, tried [dataPartitions]int64
}

type groupMember struct {
	id      string
	epoch   int32
	owned   []int32
	fetched [dataPartitions]bool // it has read the offset of the partition since it got it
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

func newConsumers(w *world) *consumers {
	c := &consumers{w: w}
	for i := range c.members {
		c.replace(&c.members[i])
	}
	return c
}

func (c *consumers) replace(m *groupMember) {
	c.joins++
	*m = groupMember{id: fmt.Sprint("member-", c.joins)}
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

// ask sends a request of a member, and calls done if the coordinator has answered it. A deposed
// coordinator is not asked: as in Kafka, it may repeat an old assignment until it learns of that.
func (c *consumers) ask(m *groupMember, to *node, decide func(s *group.Shard, now int64), done func()) {
	w, code := c.w, wire.NotCoordinator
	m.busy = true
	w.ask(nil, to, false, func(x *call) {
		if p := w.leading(meta.OffsetsTopic, 0); p == nil || p != x.to.table.Lookup(meta.OffsetsTopic, 0) {
			x.reply()
			return
		}
		t := &coord.Task[group.Shard]{Quick: w.r.IntN(2) == 0}
		t.Decide = func(s *group.Shard, now int64) {
			decide(s, now)
			t.Ready()
		}
		t.Answer = func(is wire.Code) {
			code = is
			x.reply()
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

func (c *consumers) heartbeat(m *groupMember, to *node) {
	r := &wire.ConsumerGroupHeartbeatRequest{GroupID: consumerGroup, MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMs: math.MaxInt32,
		SubscribedTopicNames: []string{dataTopic}, TopicPartitions: []wire.ConsumerGroupHeartbeatRequestTopicPartitions{{TopicID: dataTopicID(), Partitions: m.owned}}}
	if m.leaving {
		r.MemberEpoch = -1
	}
	var resp wire.ConsumerGroupHeartbeatResponse
	c.ask(m, to, func(s *group.Shard, now int64) { s.ConsumerHeartbeat(now, &group.Client{}, r, &resp) }, func() {
		switch {
		case m.leaving: // also if an earlier attempt has removed it
			c.replace(m)
		case resp.ErrorCode == wire.FencedMemberEpoch: // after two lost answers
			m.epoch, m.owned = 0, nil
		case resp.ErrorCode != wire.None:
			c.w.fail("consumers: %s gets %s at epoch %d", m.id, resp.ErrorCode.String(), m.epoch)
		default:
			m.epoch = resp.MemberEpoch
			c.take(m, resp.Assignment.TopicPartitions)
		}
	})
}

// take makes a member the owner of its assignment.
func (c *consumers) take(m *groupMember, assignment []wire.ConsumerGroupHeartbeatResponseTopicPartitions) {
	var next []int32
	for _, t := range assignment {
		next = t.Partitions
	}
	for _, p := range next {
		switch other := c.owner(p); other {
		case m:
		case nil:
			c.w.tell("%s owns partition %d at epoch %d", m.id, p, m.epoch)
			m.fetched[p] = false
			c.w.sum.Handovers++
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
		r := &group.FetchRequest{Group: consumerGroup, Member: wire.Str(m.id), MemberEpoch: m.epoch,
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
	r := &group.CommitRequest{Group: consumerGroup, Member: m.id, Generation: m.epoch, RetentionMs: -1, KnowsGroupIDs: true,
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
			s += fmt.Sprintf(" no consumer owns partition %d;", p)
		}
	}
	return s
}
