package broker

import (
	"slices"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// OffsetCommit, versions 2-10: a group stores its offsets.
//
//   - The response is sent when the offsets are durable. Commits that come during an append share
//     the next one (internal/cluster/coord).
//   - Partitions of unknown topics are refused one by one, the others are stored. From version 10
//     on, topics are named by ID.
//   - Offsets of a deleted topic are acknowledged while the member still holds its partitions. After
//     UNKNOWN_TOPIC_ID, Java would repeat the commit and keep them until its rebalance timeout.
//   - The empty group ID is a group, as in Kafka.
//   - The retention time of versions 2-4 is stored, as in Kafka.

// commitTask is the state of one request. It is pooled, because commits are as frequent as fetches.
type commitTask struct {
	coord.Task[group.Shard]
	c        *call
	req      wire.OffsetCommitRequest
	commit   group.CommitRequest // commit of the topics that exist
	codes    []wire.Code         // errors of the request's topics; None: see commit
	code     wire.Code           // error of the whole commit
	obsolete []bool              // the topic of the request is deleted, and the member still holds it
	parts    []group.CommitPartition
	ends     []int // end in parts of each topic of the request
	resp     wire.OffsetCommitResponse
}

var commitTasks statePool[commitTask]

// bind sets the funcs of a new commitTask. They stay when it returns to the pool.
func (t *commitTask) bind() {
	t.Decide, t.Respond = t.decide, t.respond
}

func (n *Node) handleOffsetCommit(c *call) {
	t := commitTasks.get((*commitTask).bind)
	t.c = c
	if err := t.req.Decode(c.header.Version, c.body); err != nil {
		t.free()
		c.fail(err)
		return
	}
	count := 0
	for i := range t.req.Topics {
		count += 1 + len(t.req.Topics[i].Partitions)
	}
	if count > maxPartitions {
		t.free()
		c.fail(errTooManyPartitions)
		return
	}
	t.Bytes, t.Quick = len(c.body), len(c.body) <= coord.QuickBytes
	r, version := &t.req, c.header.Version
	t.commit = group.CommitRequest{Group: r.GroupID, Member: r.MemberID, Instance: r.GroupInstanceID, Generation: r.GenerationIDOrMemberEpoch,
		RetentionMs: r.RetentionTimeMs, KnowsGroupIDs: version >= 9, Topics: t.commit.Topics[:0]}
	if version > 4 {
		t.commit.RetentionMs = -1
	}
	hasOffsets := t.sort(n, version >= 10)
	mayHoldDeleted := r.MemberID != "" && slices.Contains(t.codes, wire.UnknownTopicID)
	if !hasOffsets && !mayHoldDeleted {
		t.respond(wire.None)
		return
	}
	n.broker.groups.Submit(t.req.GroupID, t.From(c.sender))
}

// sort separates topics and partitions that exist from the others. It returns false if none exists.
func (t *commitTask) sort(n *Node, byID bool) bool {
	r := &t.req
	count := 0
	for i := range r.Topics {
		count += len(r.Topics[i].Partitions)
	}
	if cap(t.parts) < count {
		t.parts = make([]group.CommitPartition, 0, count)
	}
	t.parts = t.parts[:0] // the slice has enough capacity, so the views of it below stay valid
	t.codes, t.ends = t.codes[:0], t.ends[:0]
	t.obsolete = t.obsolete[:0]
	member := t.c.allowed(meta.OpRead, meta.ACLGroup, r.GroupID)
	for i := range r.Topics {
		rt := &r.Topics[i]
		topic, err := n.broker.topic(rt.Name, rt.TopicID, byID)
		switch {
		case !member:
			err = wire.GroupAuthorizationFailed
		case (topic != nil || !byID) && !t.c.mayUse(topic, rt.Name, mayRead):
			err = wire.TopicAuthorizationFailed
		}
		from := len(t.parts)
		t.codes, t.ends = append(t.codes, codeOf(err)), append(t.ends, from)
		t.obsolete = append(t.obsolete, false)
		if err != nil {
			continue
		}
		for j := range rt.Partitions {
			p := &rt.Partitions[j]
			if _, exists := topic.Partition(p.Index); !exists {
				continue
			}
			t.parts = append(t.parts, group.CommitPartition{Partition: p.Index, LeaderEpoch: p.CommittedLeaderEpoch, Offset: p.CommittedOffset,
				Metadata: p.CommittedMetadata})
		}
		t.ends[i] = len(t.parts)
		if len(t.parts) > from {
			t.commit.Topics = append(t.commit.Topics, group.CommitTopic{Name: topic.Name, ID: topic.ID, Partitions: t.parts[from:len(t.parts):len(t.parts)]})
		}
	}
	return len(t.parts) > 0
}

func (t *commitTask) decide(s *group.Shard, now int64) {
	for i, code := range t.codes {
		t.obsolete[i] = code == wire.UnknownTopicID && s.HoldsTopic(t.req.GroupID, t.req.MemberID, t.req.Topics[i].TopicID)
	}
	if len(t.parts) > 0 {
		t.code = s.Commit(now, &t.commit)
	}
	t.Ready()
}

func (t *commitTask) respond(code wire.Code) {
	if t.Bytes > smallResponse { // tested here, so that a small commit allocates no closure
		t.c.resume(clientLarge, func() { t.send(code) })
		return
	}
	t.send(code)
}

func (t *commitTask) send(code wire.Code) {
	t.fill(code)
	c := t.c
	r := c.begin()
	r.Buf = t.resp.Append(c.header.Version, r.Buf)
	t.free()
	c.send()
}

// fill sets the response with the partitions in the order of the request. t.parts has those that
// exist, in the same order.
func (t *commitTask) fill(code wire.Code) {
	if code == wire.None {
		code = t.code
	}
	t.resp.Default()
	next := 0
	for i := range t.req.Topics {
		rt := &t.req.Topics[i]
		if len(rt.Partitions) == 0 {
			continue
		}
		at := t.resp.AddTopic()
		at.Name, at.TopicID = rt.Name, rt.TopicID
		for j := range rt.Partitions {
			ap := at.AddPartition()
			ap.Index = rt.Partitions[j].Index
			switch {
			case t.obsolete[i]:
				ap.ErrorCode = wire.None
			case t.codes[i] != wire.None:
				ap.ErrorCode = t.codes[i]
			case next == t.ends[i] || t.parts[next].Partition != ap.Index:
				ap.ErrorCode = wire.UnknownTopicOrPartition
			default:
				ap.ErrorCode = code
				if code == wire.None {
					ap.ErrorCode = t.parts[next].Code
				}
				next++
			}
		}
	}
}

// maxKept limits the number of partitions in a task that returns to the pool.
const maxKept = 1024

func (t *commitTask) free() {
	t.c, t.code = nil, wire.None
	t.req.Default()
	clear(t.commit.Topics)
	clear(t.parts)
	t.commit = group.CommitRequest{Topics: t.commit.Topics[:0]}
	if max(cap(t.parts), cap(t.codes)) > maxKept {
		t.parts = nil
		t.codes = nil
		t.ends = nil
		t.obsolete = nil
		t.commit.Topics = nil
	}
	commitTasks.put(t)
}
