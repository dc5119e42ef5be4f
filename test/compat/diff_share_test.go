//go:build compat

package compat

import (
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/meta"
)

var shareConversations = []talking{
	{name: "share-members", speak: shareMembers},
	{name: "share-refusals", speak: shareRefusals},
	{name: "share-records1", speak: func(c *talk) { shareRecords(c, 1) }},
	{name: "share-records2", speak: func(c *talk) { shareRecords(c, 2) }},
	{name: "share-sessions", speak: shareSessions},
	{name: "share-acks", speak: shareAcks},
	{name: "share-limits", speak: shareLimits},
	{name: "share-committed", speak: shareCommitted},
	{name: "share-letters", speak: shareLetters},
	{name: "share-offsets", speak: shareOffsets},
	{name: "share-states", speak: shareStates},
}

// shareKeys are the APIs whose permissions shareRights compares.
var shareKeys = []int16{76, 77, 78, 79, 83, 84, 85, 86, 87, 90, 91, 92}

// The types of acknowledgements.
const (
	ackGap int8 = iota
	ackAccept
	ackRelease
	ackReject
	ackRenew
)

type shareAck = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func acked(first, last int64, types ...int8) shareAck {
	return shareAck{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// sharer is a member of a share group that reads partition 0 of a topic.
type sharer struct {
	*speaker
	group, topic string
	topicID      [16]byte
	v            int16 // version of ShareFetch and ShareAcknowledge
	epoch        int32
	session      int32 // epoch of the next request
}

// shareGroup returns a group that starts at the first record, assigns without delay, and has
// Kafka's heartbeat interval.
func (c *talk) shareGroup(name string, settings ...string) string {
	group := c.own(name)
	c.configureGroup(group, append([]string{"share.heartbeat.interval.ms=5000", "share.assignment.interval.ms=0", "share.auto.offset.reset=earliest"}, settings...)...)
	return group
}

func (c *talk) sharer(name, group, topic string) *sharer {
	return &sharer{speaker: c.as(name), group: group, topic: topic, topicID: c.topicID(topic), v: 2}
}

func (m *sharer) heartbeat(epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: epoch, SubscribedTopicNames: topics}
}

func (m *sharer) say(label string, r *kmsg.ShareGroupHeartbeatRequest) {
	if a := answered[*kmsg.ShareGroupHeartbeatResponse](m.speaker, m.id+" "+label, 1, r); a.ErrorCode == 0 {
		m.epoch = a.MemberEpoch
	}
}

// awaitPartitions sends heartbeats until the member has a number of partitions.
func (m *sharer) awaitPartitions(count int) *sharer {
	r := m.heartbeat(m.epoch, m.topic)
	until(m.speaker, "partitions for "+m.id, 1, r, func(a *kmsg.ShareGroupHeartbeatResponse) bool {
		if a.ErrorCode == 0 {
			m.epoch, r.MemberEpoch = a.MemberEpoch, a.MemberEpoch
		}
		return a.Assignment != nil && len(a.Assignment.TopicPartitions) == 1 && len(a.Assignment.TopicPartitions[0].Partitions) == count
	})
	return m
}

// fetch returns the next request of the session. It waits long, so records must be there.
func (m *sharer) fetch(records int32, acks ...shareAck) *kmsg.ShareFetchRequest {
	m.session++
	return &kmsg.ShareFetchRequest{GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.session - 1, MaxWaitMillis: 20_000, MinBytes: 1,
		MaxBytes: 1 << 20, MaxRecords: records, BatchSize: 500,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.topicID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: acks}}}}}
}

func briefly(r *kmsg.ShareFetchRequest) *kmsg.ShareFetchRequest {
	r.MaxWaitMillis = 200
	return r
}

func exactly(r *kmsg.ShareFetchRequest) *kmsg.ShareFetchRequest {
	r.ShareAcquireMode = 1
	return r
}

// get sends a fetch, and records the headers of its batches in place of their bytes.
func (m *sharer) get(label string, r *kmsg.ShareFetchRequest) {
	p := m.begin(m.id+" "+label, m.v, r)
	resp, _, err := p.read()
	if err != nil {
		m.close()
		p.exchange.lines = []line{{"answer", reason(err)}}
		return
	}
	var batches []line
	for _, t := range resp.(*kmsg.ShareFetchResponse).Topics {
		for i := range t.Partitions {
			for n, b := range m.talk.batches(t.Partitions[i].Records) {
				batches = append(batches, line{fmt.Sprintf("Partitions[%d].batch[%d]", t.Partitions[i].Partition, n), b})
			}
			t.Partitions[i].Records = t.Partitions[i].Records[:0] // null stays null
		}
	}
	p.exchange.lines = append(m.talk.ids.flatten(resp), batches...)
}

func (m *sharer) acknowledgement(acks ...shareAck) *kmsg.ShareAcknowledgeRequest {
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(a))
	}
	m.session++
	return &kmsg.ShareAcknowledgeRequest{GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.session - 1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}}}
}

func (m *sharer) ack(label string, acks ...shareAck) {
	m.ask(m.id+" "+label, m.v, m.acknowledgement(acks...))
}

// closes ends the session with its last acknowledgements.
func (m *sharer) closes(acks ...shareAck) {
	m.session = -1
	m.ack("closes", acks...)
}

// fill appends batches of the given sizes to partition 0.
func (c *talk) fill(topic string, sizes ...int) {
	for _, size := range sizes {
		c.quiet(9, produceTo(topic, 0, -1, batchOf(slices.Repeat([]string{"x"}, size)...)))
	}
}

func describeShares(groups ...string) *kmsg.ShareGroupDescribeRequest {
	return &kmsg.ShareGroupDescribeRequest{GroupIDs: groups, IncludeAuthorizedOperations: true}
}

// shareOffsetsOf asks for partition 0 of the topics, or for all partitions of the group.
func shareOffsetsOf(group string, topics ...string) *kmsg.DescribeShareGroupOffsetsRequest {
	g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	for _, topic := range topics {
		g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic, Partitions: []int32{0}})
	}
	return &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{g}}
}

// startsAt sets the start offsets of the first partitions.
func startsAt(group, topic string, offsets ...int64) *kmsg.AlterShareGroupOffsetsRequest {
	t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
	for i, offset := range offsets {
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: int32(i), StartOffset: offset})
	}
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{t}}
}

func forgetShares(group, topic string) *kmsg.DeleteShareGroupOffsetsRequest {
	return &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}}
}

// awaitLag waits until the stored state of partition 0 has a lag.
func (c *talk) awaitLag(group, topic string, lag int64) {
	until(c.speaker, fmt.Sprint("the lag ", lag), 1, shareOffsetsOf(group, topic), func(r *kmsg.DescribeShareGroupOffsetsResponse) bool {
		return len(r.Groups[0].Topics) == 1 && r.Groups[0].Topics[0].Partitions[0].Lag == lag
	})
}

func shareMembers(c *talk) {
	topic, group := c.topic("a", 1), c.shareGroup("g")
	a, b := c.sharer("a", group, topic), c.sharer("b", group, topic)
	a.say("joins", a.heartbeat(0, topic))
	a.awaitPartitions(1)
	a.say("stays", a.heartbeat(a.epoch))
	a.say("repeats its topics", a.heartbeat(a.epoch, topic))
	join := b.heartbeat(0, topic, c.own("missing"))
	join.RackID = ptr("rack")
	b.say("joins", join)
	c.ask("two members", 1, describeShares(group))
	c.ask("no name", 1, describeShares(""))
	before := a.epoch
	a.say("gets the new epoch", a.heartbeat(a.epoch))
	a.say("has lost the answer", a.heartbeat(before))
	a.say("is ahead", a.heartbeat(a.epoch+1))
	a.say("is far behind", a.heartbeat(1))
	a.say("joins again", a.heartbeat(0, topic))
	c.askList("stable", 5, &kmsg.ListGroupsRequest{TypesFilter: []string{"share"}})
	c.ask("with members", 2, deletionOf(group))
	b.say("changes its topics", b.heartbeat(b.epoch, c.own("missing")))
	b.say("leaves", b.heartbeat(-1))
	b.say("leaves again", b.heartbeat(-1))
	b.say("has left", b.heartbeat(b.epoch))
	a.say("stays alone", a.heartbeat(a.epoch))
	c.quiet(3, morePartitions(topic, 3))
	a.awaitPartitions(3)
	c.ask("new partitions start at 0", 1, shareOffsetsOf(group))
	a.say("leaves", a.heartbeat(-1))
	c.ask("empty", 1, describeShares(group))
	c.ask("empty", 2, deletionOf(group))
	c.ask("deleted", 1, describeShares(group))
	c.ask("deleted", 1, shareOffsetsOf(group, topic))
}

func shareRefusals(c *talk) {
	topic, group := c.topic("a", 1), c.shareGroup("g")
	m := c.sharer("a", group, topic)
	m.say("of no group", m.heartbeat(1))
	m.say("leaves no group", m.heartbeat(-1))
	m.say("without topics", m.heartbeat(0))
	m.say("with epoch -2", m.heartbeat(-2))
	for _, change := range []func(r *kmsg.ShareGroupHeartbeatRequest){
		func(r *kmsg.ShareGroupHeartbeatRequest) { r.MemberID = "" },
		func(r *kmsg.ShareGroupHeartbeatRequest) { r.MemberID = "0123456789012345678901234567890123456" },
		func(r *kmsg.ShareGroupHeartbeatRequest) { r.GroupID = "" },
		func(r *kmsg.ShareGroupHeartbeatRequest) { r.RackID = ptr("") },
	} {
		r := m.heartbeat(0, topic)
		change(r)
		m.say("with a bad field", r)
	}
	other := c.sharer("b", c.own("classic"), topic)
	c.quiet(8, commitOf(other.group, topic, 0, 0))
	other.say("joins a classic group", other.heartbeat(0, topic))
	c.ask("a classic group", 1, describeShares(other.group))
	c.ask("a classic group", 0, startsAt(other.group, topic, 0))
	c.ask("a classic group", 0, forgetShares(other.group, topic))
	c.ask("a classic group", 1, shareOffsetsOf(other.group))

	m.awaitPartitions(1).quiet(1, m.heartbeat(-1))
	c.ask("a share group", 8, commitOf(group, topic, 0, 0))
	c.ask("a share group", 9, commitOf(group, topic, 0, 0))
	c.ask("a share group", 8, offsetsOf(8, group, topic))
	c.ask("a share group", 6, describeGroups(group))
	c.ask("a share group", 3, c.member("c", group, 3).join())
}

func shareRecords(c *talk, v int16) {
	topic, group := c.topic("a", 1), c.shareGroup("g")
	a, b := c.sharer("a", group, topic).awaitPartitions(1), c.sharer("b", group, topic)
	a.v, b.v = v, v
	c.fill(topic, 3, 3, 3, 3, 3, 3)
	a.get("gets whole batches", a.fetch(4))
	small := b.fetch(9)
	small.BatchSize = 2
	b.get("gets the next ones", small)
	a.ack("uses each type", acked(0, 4, ackAccept, ackRelease, ackReject, ackGap, ackRelease), acked(5, 5, ackAccept))
	c.ask("after acknowledgements", v-1, shareOffsetsOf(group))
	b.get("gets the released records", b.fetch(2, acked(6, 8, ackAccept)))
	tiny := a.fetch(100)
	tiny.MaxBytes = 1
	a.get("gets one batch above its limit", tiny)
	a.get("finds nothing", briefly(a.fetch(100)))
	a.get("accepts and finds nothing", briefly(a.fetch(100, acked(15, 17, ackAccept))))
	b.closes(acked(1, 1, ackAccept), acked(4, 4, ackAccept))
	a.get("gets the rest of a closed session", a.fetch(100))
	// Kafka unloads the partitions of a group when its last session ends, also under a fetch that
	// has just arrived. A third session prevents that.
	idle := c.sharer("idle", group, topic)
	idle.quiet(v, briefly(idle.fetch(100)))
	a.close()
	b.get("gets the records of a lost connection", b.fetch(100))
	b.ack("accepts all", acked(9, 14, ackAccept))
	c.ask("at the end", v-1, shareOffsetsOf(group))
	if v < 2 {
		return
	}
	c.fill(topic, 5, 5)
	b.get("gets exactly two", exactly(b.fetch(2)))
	b.get("gets exactly one", exactly(b.fetch(1)))
	renew := b.acknowledgement(acked(18, 19, ackRenew, ackAccept))
	renew.IsRenewAck = true
	b.ask("renews", v, renew)
	fetch := b.fetch(0, acked(18, 18, ackRenew))
	fetch.IsRenewAck = true
	b.get("renews and wants records", fetch)
	fetch.MaxBytes = 0
	fetch.MinBytes = 0
	fetch.MaxWaitMillis = 0
	b.get("renews", fetch)
	c.configureGroup(group, "share.record.lock.duration.ms=20000", "share.renew.acknowledge.enable=false")
	renew = b.acknowledgement(acked(18, 18, ackRenew))
	renew.IsRenewAck = true
	b.ask("may not renew", v, renew)
}

func shareSessions(c *talk) {
	topic, group := c.topic("a", 1), c.shareGroup("g")
	m := c.sharer("a", group, topic).awaitPartitions(1)
	for _, epoch := range []int32{1, -1, -2} {
		m.session = epoch
		m.get(fmt.Sprint("without a session, epoch ", epoch), m.fetch(1))
		m.session = epoch
		m.ack(fmt.Sprint("without a session, epoch ", epoch))
	}
	m.session = 0
	m.ack("opens a session")
	m.session = 0
	m.get("opens a session with acknowledgements", m.fetch(1, acked(0, 0, ackAccept)))
	for _, change := range []func(r *kmsg.ShareFetchRequest){
		func(r *kmsg.ShareFetchRequest) { r.GroupID = nil },
		func(r *kmsg.ShareFetchRequest) { r.MemberID = nil },
		func(r *kmsg.ShareFetchRequest) { r.MemberID = ptr("0123456789012345678901234567890123456") },
		func(r *kmsg.ShareFetchRequest) { r.Topics = nil },
		func(r *kmsg.ShareFetchRequest) { r.MaxRecords = 0 },
		func(r *kmsg.ShareFetchRequest) { r.Topics[0].TopicID = [16]byte{9, 9} },
		func(r *kmsg.ShareFetchRequest) { r.Topics[0].Partitions[0].Partition = 7 },
		func(r *kmsg.ShareFetchRequest) { r.GroupID = ptr(c.own("none")) },
	} {
		m.session = 0
		r := m.fetch(1)
		change(r)
		m.get("opens with an odd field", r)
	}
	c.fill(topic, 1, 1, 1)
	m.session = 0
	m.get("opens", m.fetch(1))
	m.session = 5
	m.get("with a wrong epoch", m.fetch(1))
	m.ack("with a wrong epoch")
	m.session = 1
	unnamed := m.fetch(1)
	unnamed.Topics = nil
	m.get("names no partition", unnamed)
	forget := m.fetch(1, acked(0, 0, ackAccept))
	forget.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: m.topicID, Partitions: []int32{0}}}
	m.get("accepts and forgets the partition", forget)
	m.session = 0
	m.get("opens again", m.fetch(1))
	m.ack("still has its record", acked(1, 1, ackAccept))
	m.session = 0
	m.get("opens and finds nothing", briefly(m.fetch(1)))
	m.session = -1
	m.get("closes", m.fetch(1, acked(2, 2, ackAccept)))
	m.session = 1
	m.get("after the close", m.fetch(1))
}

func shareAcks(c *talk) {
	topic, group := c.topic("a", 1), c.shareGroup("g")
	a, b := c.sharer("a", group, topic).awaitPartitions(1), c.sharer("b", group, topic)
	c.fill(topic, 5, 5, 5)
	a.get("opens", a.fetch(5))
	b.get("opens", b.fetch(5))
	a.ack("nothing")
	a.ack("backwards", acked(3, 2, ackAccept))
	a.ack("in the wrong order", acked(3, 4, ackAccept), acked(0, 1, ackAccept))
	a.ack("without types", acked(0, 4))
	a.ack("with too few types", acked(0, 4, ackAccept, ackAccept))
	a.ack("with an unknown type", acked(0, 4, 5))
	a.ack("renews without the flag", acked(0, 4, ackRenew))
	a.ack("records of another member", acked(5, 9, ackAccept))
	a.ack("its own and those of another", acked(0, 4, ackAccept), acked(5, 6, ackAccept))
	a.ack("undelivered records", acked(10, 14, ackAccept))
	b.ack("too many", acked(5, 14, ackAccept))
	b.ack("its own", acked(5, 9, ackAccept))
	b.ack("its own again", acked(5, 9, ackAccept))
	a.get("acknowledges badly and gets records", a.fetch(5, acked(5, 9, ackAccept)))
	a.ack("its own", acked(0, 4, ackAccept), acked(10, 14, ackReject))
	a.ack("records below the start", acked(0, 4, ackRelease))
	a.ack("with an empty window", acked(15, 15, ackAccept))
	r := a.acknowledgement(acked(0, 0, ackAccept))
	r.Topics[0].Partitions[0].Partition = 7
	a.ask("an unknown partition", 2, r)
	r = a.acknowledgement(acked(0, 0, ackAccept))
	r.Topics[0].TopicID = [16]byte{9, 9}
	a.ask("an unknown topic", 2, r)
	r = a.acknowledgement(acked(0, 0, ackAccept))
	r.Topics[0].TopicID = c.topicID(c.topic("b", 1))
	a.ask("a topic that nobody has fetched", 2, r)
}

func shareLimits(c *talk) {
	topic, group := c.topic("a", 1), c.shareGroup("g", "share.partition.max.record.locks=100")
	m := c.sharer("a", group, topic).awaitPartitions(1)
	c.fill(topic, 8)
	m.get("delivery 1", m.fetch(500))
	for delivery, last := range []int64{7, 7, 7, 3, 0} {
		m.ack("releases", acked(0, last, ackRelease))
		m.get(fmt.Sprint("after delivery ", delivery+1), m.fetch(500))
	}

	topic = c.topic("b", 1)
	m = c.sharer("b", group, topic).awaitPartitions(1)
	c.fill(topic, 60, 60, 60)
	m.get("fills the window", m.fetch(500))
	m.get("has a full window", briefly(m.fetch(500)))
	m.ack("makes room", acked(0, 59, ackAccept))
	m.get("uses the room", m.fetch(500))
	c.fill(topic, 10, 10)
	c.quiet(2, trimming(topic, 190))
	m.ack("accepts deleted records", acked(60, 179, ackAccept))
	until(m.speaker, "records behind the start of the log", 2, &nextFetch{briefly(m.fetch(500)), m}, func(r *kmsg.ShareFetchResponse) bool {
		return len(r.Topics) > 0 && len(r.Topics[0].Partitions[0].AcquiredRecords) > 0
	})
	m.ack("accepts the rest", acked(190, 199, ackAccept))
	c.ask("at the end", 1, shareOffsetsOf(group, topic))
}

// nextFetch is a fetch that can be repeated: it has the next epoch of the session each time.
type nextFetch struct {
	*kmsg.ShareFetchRequest
	of *sharer
}

func (r *nextFetch) AppendTo(dst []byte) []byte {
	dst = r.ShareFetchRequest.AppendTo(dst)
	r.ShareSessionEpoch++
	r.of.session = r.ShareSessionEpoch
	return dst
}

func shareCommitted(c *talk) {
	topic, group := c.topic("a", 1), c.shareGroup("g", "share.isolation.level=read_committed")
	m, w := c.sharer("a", group, topic).awaitPartitions(1), c.writer("w")
	send := func() { c.quiet(produceAdds, w.records(produceAdds, topic, 0, w.batch(topic, 0, "x", "y"))) }
	c.fill(topic, 1)
	send()
	c.fill(topic, 1)
	m.get("stops at an open transaction", m.fetch(100))
	m.get("waits for its end", briefly(m.fetch(100, acked(0, 0, ackAccept))))
	w.finish(endRaises, false)
	m.get("skips aborted records", m.fetch(100))
	m.ack("accepts", acked(3, 3, ackAccept))
	send()
	w.finish(endRaises, true)
	m.get("gets committed records and their marker", m.fetch(100))
}

func shareLetters(c *talk) {
	topic, letters := c.topic("a", 2), "dlq."+c.own("letters")
	c.quiet(7, creation(topicOf(letters, 1, 1, "errors.deadletterqueue.group.enable=true")))
	c.awaitTopic(letters, 1)
	group := c.shareGroup("g", "share.delivery.count.limit=2", "errors.deadletterqueue.topic.name="+letters)
	m := c.sharer("a", group, topic).awaitPartitions(2)
	c.fill(topic, 1, 1)
	m.get("gets a record", m.fetch(1))
	m.ack("rejects", acked(0, 0, ackReject))
	c.awaitLag(group, topic, 1)
	c.configureGroup(group, "errors.deadletterqueue.copy.record.enable=true")
	for range 2 {
		m.get("gets a record", m.fetch(1))
		m.ack("releases", acked(1, 1, ackRelease))
	}
	c.awaitLag(group, topic, 0)
	e := &exchange{label: "the dead letters"}
	for raw := c.quiet(12, fetchOf(letters, 0, 0)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches; len(raw) > 0; {
		var b kmsg.RecordBatch
		var r kmsg.Record
		if b.ReadFrom(raw) != nil || b.NumRecords != 1 || r.ReadFrom(b.Records) != nil {
			panic(stop("a dead letter is not one record"))
		}
		raw = raw[12+b.Length:]
		e.lines = append(e.lines, line{fmt.Sprintf("letter[%d].content", b.FirstOffset), fmt.Sprintf("%q %q", r.Key, r.Value)})
		for _, h := range r.Headers {
			e.lines = append(e.lines, line{fmt.Sprintf("letter[%d].%s", b.FirstOffset, h.Key), string(h.Value)})
		}
	}
	c.exchanges = append(c.exchanges, e)
}

func shareOffsets(c *talk) {
	topic := c.topic("a", 2)
	group := c.shareGroup("g")
	missing := c.own("missing")
	c.fill(topic, 5, 5)
	c.ask("no group", 1, shareOffsetsOf(group))
	c.ask("no group", 0, forgetShares(group, topic))
	c.ask("no name", 0, startsAt("", topic, 0))
	c.ask("no name", 0, forgetShares("", topic))
	c.ask("a missing topic", 0, startsAt(group, missing, 0))
	c.ask("a new group, and a missing partition", 0, startsAt(group, topic, 7, 0, 0))
	c.ask("a group without members", 1, describeShares(group))
	c.each(kmsg.DescribeShareGroupOffsets, func(v int16) {
		c.ask("all", v, shareOffsetsOf(group))
		unread := c.topic(fmt.Sprint("unread", v), 1)
		c.awaitCoordinator(fmt.Sprint("after-unread", v))
		c.ask("named", v, shareOffsetsOf(group, topic, missing, unread))
	})
	m := c.sharer("a", group, topic).awaitPartitions(2)
	m.get("starts inside of a batch", m.fetch(100))
	c.ask("with members", 0, startsAt(group, topic, 0))
	c.ask("with members", 0, forgetShares(group, topic))
	m.closes(acked(7, 9, ackAccept))
	m.quiet(1, m.heartbeat(-1))
	c.ask("back", 0, startsAt(group, topic, 5))
	c.ask("after the reset", 1, shareOffsetsOf(group))
	c.ask("a missing topic", 0, forgetShares(group, missing))
	c.ask("its topic", 0, forgetShares(group, topic))
	c.ask("its topic again", 0, forgetShares(group, topic))
	c.ask("after the deletion", 1, shareOffsetsOf(group))
	c.ask("after the deletion", 1, shareOffsetsOf(group, topic))
}

// stateRequests returns the five requests to the share coordinator for partition 0.
func stateRequests(group string, id [16]byte, stateEpoch, leaderEpoch int32, start int64, batches ...kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch) (initialize, read, write, remove, summary kmsg.Request) {
	return &kmsg.InitializeShareGroupStateRequest{GroupID: group, Topics: []kmsg.InitializeShareGroupStateRequestTopic{{TopicID: id,
			Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{StateEpoch: stateEpoch, StartOffset: start}}}}},
		&kmsg.ReadShareGroupStateRequest{GroupID: group, Topics: []kmsg.ReadShareGroupStateRequestTopic{{TopicID: id,
			Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{LeaderEpoch: leaderEpoch}}}}},
		&kmsg.WriteShareGroupStateRequest{GroupID: group, Topics: []kmsg.WriteShareGroupStateRequestTopic{{TopicID: id,
			Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{StateEpoch: stateEpoch, LeaderEpoch: leaderEpoch, StartOffset: start,
				DeliveryCompleteCount: int32(len(batches)), StateBatches: batches}}}}},
		&kmsg.DeleteShareGroupStateRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupStateRequestTopic{{TopicID: id,
			Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{}}}}},
		&kmsg.ReadShareGroupStateSummaryRequest{GroupID: group, Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{TopicID: id,
			Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{}}}}}
}

func findShareCoordinator(group string, id [16]byte) *kmsg.FindCoordinatorRequest {
	return &kmsg.FindCoordinatorRequest{CoordinatorType: 2, CoordinatorKeys: []string{group + ":" + base64.RawURLEncoding.EncodeToString(id[:]) + ":0"}}
}

func shareStates(c *talk) {
	type stateBatch = kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch
	batch := func(first, last int64, state int8, count int16) stateBatch {
		return stateBatch{FirstOffset: first, LastOffset: last, DeliveryState: state, DeliveryCount: count}
	}
	group, id := c.own("with:colons"), c.topicID(c.topic("a", 1))
	until(c.speaker, "the share coordinator", 6, findShareCoordinator(group, id), func(r *kmsg.FindCoordinatorResponse) bool { return r.Coordinators[0].ErrorCode == 0 })
	c.ask("a share key", 6, findShareCoordinator(group, [16]byte{9, 9}))
	initialize, read, write, remove, summary := stateRequests(group, id, 3, 2, -1)
	until(c.speaker, "its load", 1, summary, func(r *kmsg.ReadShareGroupStateSummaryResponse) bool { return r.Topics[0].Partitions[0].ErrorCode == 0 })
	for _, r := range []kmsg.Request{read, write, remove, summary, initialize} {
		c.ask("without a state", 0, r)
	}
	c.ask("initialized", 1, summary)
	c.ask("initialized", 0, read)
	for v, batches := range [][]stateBatch{{batch(0, 9, 0, 1), batch(12, 14, 2, 1)}, {batch(4, 5, 0, 2), batch(8, 11, 2, 1), batch(13, 13, 0, 1)}} {
		_, _, write, _, _ = stateRequests(group, id, 3, 2, int64(2*v), batches...)
		c.ask("a change", int16(v), write)
		c.ask("after the change", 0, read)
		c.ask("after the change", 1, summary)
	}
	for _, old := range []struct {
		what          string
		id            [16]byte
		state, leader int32
	}{{"old epochs", id, 2, 1}, {"an old state epoch", id, 2, 2}, {"negative epochs", id, -1, -1}, {"an unknown topic", [16]byte{9, 9}, 3, 2}} {
		initialize, read, write, _, summary := stateRequests(group, old.id, old.state, old.leader, 0)
		for _, r := range []kmsg.Request{initialize, read, write, summary} {
			c.ask(old.what, 0, r)
		}
	}
	c.ask("with a state", 0, remove)
	c.ask("deleted", 1, summary)
}

func shareRights(c *talk) {
	c.awaitCoordinators()
	topic, group := c.topic("a", 1, "retention.ms=-1"), c.shareGroup("g")
	c.fill(topic, 1)
	member, poor := c.sharer("main", group, topic).awaitPartitions(1), c.sharer("poor", group, topic)
	idle := c.own("idle")
	c.quiet(0, startsAt(idle, topic, 0))
	var acls []kmsg.CreateACLsRequestCreation
	try := func(label string, on meta.ACLResource, op meta.ACLOperation) {
		acls = append(acls, aclOf(on, meta.PrefixedPattern, c.own(""), op, meta.Allow))
		c.grant(acls...)
		poor.ask(label, 1, describeShares(member.group))
		poor.ask(label, 1, shareOffsetsOf(idle))
		poor.ask(label, 1, shareOffsetsOf(idle, topic))
		poor.ask(label, 0, startsAt(idle, topic, 0))
		poor.ask(label, 0, forgetShares(idle, topic))
		poor.say("joins "+label, poor.heartbeat(0, topic))
		poor.session = 0
		poor.get(label, poor.fetch(1))
		poor.ack(label, acked(0, 0, ackAccept))
	}
	try("without rights", meta.ACLTransactionalID, meta.OpDescribe)
	try("with DESCRIBE on the group", meta.ACLGroup, meta.OpDescribe)
	try("with READ on the group", meta.ACLGroup, meta.OpRead)
	try("with DELETE on the group", meta.ACLGroup, meta.OpDelete)
	try("with DESCRIBE on the topic", meta.ACLTopic, meta.OpDescribe)
	try("with READ on the topic", meta.ACLTopic, meta.OpRead)
	initialize, read, write, remove, summary := stateRequests(group, member.topicID, 9, 9, 0)
	for _, r := range []kmsg.Request{initialize, read, write, remove, summary} {
		poor.ask("without CLUSTER_ACTION", 0, r)
	}
}
