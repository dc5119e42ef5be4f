package group

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/base/schedule"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/wire"
)

// crowd is a consumer group whose clients follow the protocol, while they are killed, lose answers
// and change their coordinator. The clients record who reads each partition.
type crowd struct {
	t       testing.TB
	r       *rand.Rand
	cluster *testCluster
	options Options
	shard   *Shard
	log     []Record
	now     int64
	topics  []string
	faults  bool

	clients []*crowdClient
	started int
	beats   schedule.Queue[*crowdClient]
	readers map[place]*crowdClient
}

type crowdClient struct {
	id       string
	instance wire.NullString
	topics   []string
	epoch    int32
	owned    slots
	assigned slots // the client reaches it a little later
	full     bool  // the next heartbeat has all fields
	reported bool  // the coordinator has got owned
	lost     bool  // the last answer was lost, so the epoch may be too old
	beat     schedule.Timer[*crowdClient]
}

func newCrowd(t testing.TB, seed uint64, partitions ...int) *crowd {
	c := &crowd{t: t, r: rand.New(rand.NewPCG(seed, 848)), cluster: newTestCluster(t), readers: map[place]*crowdClient{}}
	for i, n := range partitions {
		c.topics = append(c.topics, fmt.Sprint("t", i))
		c.cluster.grow(c.topics[i], n)
	}
	c.options = Options{Image: c.cluster.current, Background: c.cluster.background, Members: &Memory{Max: 1 << 30}, Counters: new(Counters),
		Settings: func(Kind, string) Settings { return Settings{SessionTimeoutMs: 6000} }}
	c.failOver()
	return c
}

// failOver replays the log into a new shard, perhaps after a compaction.
func (c *crowd) failOver() {
	if c.shard != nil {
		c.shard.Release()
	}
	if c.r.IntN(2) == 0 {
		c.log = compacted(c.log)
	}
	c.shard, c.cluster.jobs = c.replayed(c.options), nil
	c.shard.Loaded(c.now)
	c.keepRecords()
}

func (c *crowd) replayed(o Options) *Shard {
	s := New(o)
	for _, r := range c.log {
		if err := s.Replay(r.Key, r.Value); err != nil {
			c.t.Fatalf("%s: %v", r, err)
		}
	}
	return s
}

func (c *crowd) keepRecords() { c.log = append(c.log, c.shard.TakeRecords()...) }

func (c *crowd) start(instance wire.NullString, topics []string) {
	c.started++
	m := &crowdClient{id: fmt.Sprintf("%08x-%d", c.r.Uint32(), c.started), instance: instance, topics: topics, owned: slots{}, full: true}
	m.beat.Owner = m
	c.clients = append(c.clients, m)
	c.beats.Plan(&m.beat, c.now+c.r.Int64N(500))
}

// end stops a client, which sends a last heartbeat unless the epoch is 0.
func (c *crowd) end(i int, epoch int32) *crowdClient {
	m := c.clients[i]
	c.clients = slices.Delete(c.clients, i, i+1)
	c.beats.Cancel(&m.beat)
	c.own(m, slots{})
	if epoch != 0 {
		c.ask(&wire.ConsumerGroupHeartbeatRequest{GroupID: "g", MemberID: m.id, InstanceID: m.instance, MemberEpoch: epoch, RebalanceTimeoutMs: -1})
	}
	return m
}

// own lets a client read exactly these partitions.
func (c *crowd) own(m *crowdClient, next slots) {
	for _, x := range m.owned {
		delete(c.readers, place{x.set, x.partition})
	}
	for _, x := range next {
		at := place{x.set, x.partition}
		if other := c.readers[at]; other != nil {
			c.t.Fatalf("at %d ms %s and %s own partition %d of %s", c.now, m.id, other.id, x.partition, topicID(x.set))
		}
		c.readers[at] = m
	}
	m.owned = next
	m.assigned = next
	m.reported = false
}

// ask returns nil if the answer is lost. The coordinator may have failed after a part of its
// records.
func (c *crowd) ask(r *wire.ConsumerGroupHeartbeatRequest) *wire.ConsumerGroupHeartbeatResponse {
	resp := new(wire.ConsumerGroupHeartbeatResponse)
	c.shard.ConsumerHeartbeat(c.now, &Client{ID: "c"}, r, resp)
	records := c.shard.TakeRecords()
	if c.faults && len(records) > 2 && c.r.IntN(10+len(c.clients)/4) == 0 {
		c.log = append(c.log, records[:c.r.IntN(len(records))]...)
		c.failOver()
		return nil
	}
	c.log = append(c.log, records...)
	if c.faults && c.r.IntN(50) == 0 {
		return nil
	}
	return resp
}

func (c *crowd) heartbeat(m *crowdClient) {
	if !m.assigned.same(m.owned) && (!c.faults || c.r.IntN(3) > 0) {
		c.own(m, m.assigned)
	}
	r := &wire.ConsumerGroupHeartbeatRequest{GroupID: "g", MemberID: m.id, InstanceID: m.instance, MemberEpoch: m.epoch, RebalanceTimeoutMs: -1}
	if m.full {
		r.RebalanceTimeoutMs, r.SubscribedTopicNames = 30_000, slices.Clone(m.topics)
		c.r.Shuffle(len(m.topics), func(i, j int) { m.topics[i], m.topics[j] = m.topics[j], m.topics[i] })
	}
	if m.full || !m.reported {
		r.TopicPartitions = []wire.ConsumerGroupHeartbeatRequestTopicPartitions{}
		for run := range m.owned.runs() {
			r.TopicPartitions = append(r.TopicPartitions, wire.ConsumerGroupHeartbeatRequestTopicPartitions{TopicID: topicID(run[0].set), Partitions: run.partitions()})
		}
	}
	resp, pause := c.ask(r), int64(100)
	mayBeFenced := c.faults || m.lost
	m.full, m.lost = true, resp == nil
	switch {
	case resp == nil, resp.ErrorCode == wire.UnreleasedInstanceID:
		// The lost answer may have withdrawn partitions that the client has reported not to own. The
		// protocol cannot keep it from taking them, so it waits for the next answer.
		m.assigned = m.owned
	case resp.ErrorCode == wire.FencedMemberEpoch && mayBeFenced:
		m.epoch = joinEpoch
		c.own(m, slots{})
	case resp.ErrorCode != wire.None:
		c.t.Fatalf("at %d ms %s gets %v: %s", c.now, m.id, resp.ErrorCode, resp.ErrorMessage.Value)
	default:
		m.epoch = resp.MemberEpoch
		m.full = false
		m.reported = true
		pause = int64(resp.HeartbeatIntervalMs)
		if resp.Assignment != nil {
			list := []slot{}
			for _, t := range resp.Assignment.TopicPartitions {
				list = appendSlots(list, slot{set: topicSet(t.TopicID)}, t.Partitions, nil)
			}
			m.assigned, m.reported = sortSlots(list), false
		}
	}
	c.beats.Plan(&m.beat, c.now+pause)
}

// run lets time pass.
func (c *crowd) run(ms int64) {
	for end := c.now + ms; c.now < end; c.now += 5 {
		c.shard.Advance(c.now)
		if c.r.IntN(4) == 0 {
			c.cluster.runJobs(c.now)
		}
		c.keepRecords()
		for x := c.beats.Next(c.now); x != nil; x = c.beats.Next(c.now) {
			c.heartbeat(x.Owner)
		}
	}
}

// disturb replaces a client. The old one is killed or leaves.
func (c *crowd) disturb(topics []string) {
	i := c.r.IntN(len(c.clients))
	epoch := []int32{0, leaveEpoch, leaveEpoch}[c.r.IntN(3)]
	if c.clients[i].instance.Valid && c.r.IntN(2) == 0 {
		epoch = awayEpoch
	}
	c.start(c.end(i, epoch).instance, topics)
}

// settle ends the faults. After a session each subscribed partition must have its reader, and a
// follower must have the same state.
func (c *crowd) settle() {
	c.t.Helper()
	c.run(300)
	c.faults = false
	c.run(9000)
	g := find[*consumerGroup](c.shard, "g")
	if g.state() != Stable || g.count() != len(c.clients) {
		c.t.Fatalf("%d members of %d in %s", g.count(), len(c.clients), g.state())
	}
	for _, m := range c.clients {
		for _, name := range m.topics {
			t := c.cluster.image.TopicByName(name)
			for p := range t.Partitions {
				if reader := c.readers[place{topicSet(t.ID), int32(p)}]; reader == nil || !slices.Contains(reader.topics, name) {
					c.t.Fatalf("%s-%d has the reader %v\n%s", name, p, reader, c.shard)
				}
			}
		}
	}
	follower := c.replayed(Options{Image: c.cluster.current})
	if follower.String() != c.shard.String() || follower.members.Bytes() != c.shard.members.Bytes() {
		c.t.Fatalf("a follower has %d bytes in\n%snot %d in\n%s", follower.members.Bytes(), follower, c.shard.members.Bytes(), c.shard)
	}
	before := len(c.log)
	c.run(1000)
	if len(c.log) != before {
		c.t.Errorf("a stable group writes %s", c.log[before])
	}
}

// dissolve ends all clients and deletes the group. Nothing of it may remain.
func (c *crowd) dissolve() {
	for len(c.clients) > 0 {
		c.end(0, leaveEpoch)
	}
	code := c.shard.Delete(c.now, "g")
	c.keepRecords()
	if rest := compacted(c.log); code != wire.None || len(rest) > 0 || c.options.Members.Taken() != 0 || c.options.Counters.Members(Consumer) != 0 || c.shard.Deadline() != -1 {
		c.t.Errorf("%v: %d bytes, %d members and the records %v remain", code, c.options.Members.Taken(), c.options.Counters.Members(Consumer), rest)
	}
}

// No partition ever has two owners (KAFKA-16147), and none stays without one.
func TestAThousandMembersOnAThousandPartitions(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, uint64(effort.Seed(t)), 1000)
	for range 1000 {
		c.start(wire.NullString{}, []string{"t0"})
	}
	c.run(2000)
	for range effort.Pick(1, 20) {
		c.faults = true
		for range 40 {
			for range 5 {
				c.disturb([]string{"t0"})
			}
			c.run(100)
		}
		c.settle()
		for _, m := range c.clients {
			if len(m.owned) != 1 {
				t.Fatalf("%s owns %d partitions", m.id, len(m.owned))
			}
		}
	}
	c.dissolve()
}

// The same holds for small groups with static members and different topics, which grow. Some
// groups are large enough for a worker.
func TestSmallConsumerGroupsUnderFaults(t *testing.T) {
	t.Parallel()
	first := uint64(effort.Seed(t)) << 16
	for seed := range uint64(effort.Pick(40, 500)) {
		c := newCrowd(t, first+seed, 1, 4, []int{7, 7, 7, maxInlineWork}[seed%16/5])
		some := func() []string {
			return slices.DeleteFunc(slices.Clone(c.topics), func(string) bool { return seed%2 == 1 && c.r.IntN(3) == 0 })
		}
		if seed%3 == 0 {
			c.options.Assignors = []string{rangeAssignor}
			c.failOver()
		}
		for i := range 2 + c.r.IntN(8) {
			c.start(wire.NullString{Value: fmt.Sprint(i), Valid: i%3 == 0}, some())
		}
		c.faults = true
		for range 40 {
			switch m := c.clients[c.r.IntN(len(c.clients))]; c.r.IntN(6) {
			case 0:
				m.topics, m.full = some(), true
			case 1:
				name := c.topics[c.r.IntN(len(c.topics))]
				c.cluster.grow(name, len(c.cluster.image.TopicByName(name).Partitions)+1)
			default:
				c.disturb(some())
			}
			c.run(c.r.Int64N(400))
		}
		c.settle()
		c.dissolve()
	}
}

// idleCrowd returns a stable group, and a heartbeat of one of its members.
func idleCrowd(t testing.TB, members int) (*crowd, func()) {
	c := newCrowd(t, 1, members)
	for range members {
		c.start(wire.NullString{}, []string{"t0"})
	}
	c.settle()
	client, next := &Client{ID: "c"}, 0
	var r wire.ConsumerGroupHeartbeatRequest
	var resp wire.ConsumerGroupHeartbeatResponse
	return c, func() {
		m := c.clients[next%members]
		next++
		r = wire.ConsumerGroupHeartbeatRequest{GroupID: "g", MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMs: -1}
		c.shard.ConsumerHeartbeat(c.now, client, &r, &resp)
		if resp.ErrorCode != wire.None || resp.Assignment != nil {
			t.Fatalf("%+v", resp)
		}
	}
}

func TestAnIdleMemberAllocatesNothing(t *testing.T) {
	_, heartbeat := idleCrowd(t, 10)
	if n := testing.AllocsPerRun(100, heartbeat); n != 0 {
		t.Errorf("%v allocations for a heartbeat", n)
	}
}

func BenchmarkConsumerHeartbeat(b *testing.B) {
	c, heartbeat := idleCrowd(b, 1000)
	for b.Loop() {
		heartbeat()
	}
	b.ReportMetric(float64(c.options.Members.Used())/1000, "bytes/member")
}

// The heartbeats of a broker and those of one group stay within their budgets.
func TestIntervalsGrowWithTheNumberOfMembers(t *testing.T) {
	c := newCrowd(t, 1, 400)
	c.options.Settings = nil
	c.failOver()
	join := func(groupID string, i int) int32 {
		return c.ask(&wire.ConsumerGroupHeartbeatRequest{GroupID: groupID, MemberID: fmt.Sprint(i), SubscribedTopicNames: []string{groupID}}).HeartbeatIntervalMs
	}
	var waiting, idle int32
	for i := range 400 {
		waiting = join("t0", i)
	}
	for i := range 3600 {
		idle = join(fmt.Sprint(i), 0)
	}
	if waiting != 100 || idle != 1000 {
		t.Errorf("one of 400 members that wait is told %d ms, and one of 4,000 idle ones %d ms", waiting, idle)
	}
}
