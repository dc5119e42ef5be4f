package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// OffsetFetch, versions 1-10: the committed offsets of a group. From version 8 on, a request may
// name many groups.
//
//   - A partition without an offset gets offset -1, leader epoch -1, no metadata and no error,
//     even if its topic does not exist. Version 10 names topics by ID, and an unknown ID gets
//     UNKNOWN_TOPIC_ID.
//   - Null topics mean all topics for which the group has offsets. Version 10 omits deleted
//     topics, because it could not name them.
//   - With requireStable (version 7), a partition with an offset in an open transaction gets
//     UNSTABLE_OFFSET_COMMIT, which clients repeat. All offsets in responses are durable.
//   - A coordinator that cannot serve responds with NOT_COORDINATOR. After
//     COORDINATOR_NOT_AVAILABLE most consumers in Java throw an exception instead of retrying.
//   - The empty group ID is a group, as in Kafka.

type offsetFetch struct {
	n       *Node
	c       *call
	version int16
	lane    lane // the workers that build a long response
	groups  []string
	asks    []group.FetchRequest
	denied  []bool           // flag for each group, whether the client may not describe it
	refused [][]refusedTopic // topics of the request with an error, for each group
	req     wire.OffsetFetchRequest
	got     []*group.FetchResponse
	size    atomic.Int64 // approximate size of got in a response, in bytes
}

// refusedTopic is the index of a topic in the request, with its error.
type refusedTopic struct {
	index int
	code  wire.Code
}

func (n *Node) handleOffsetFetch(c *call) {
	s := &offsetFetch{n: n, c: c, version: c.header.Version}
	if err := s.req.Decode(s.version, c.body); err != nil {
		c.fail(err)
		return
	}
	if s.version < 8 {
		s.oneGroup()
	}
	if len(s.req.Groups) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	}
	count := 0
	for i := range s.req.Groups {
		for j := range s.req.Groups[i].Topics {
			count += 1 + len(s.req.Groups[i].Topics[j].PartitionIndexes)
		}
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	all := slices.ContainsFunc(s.req.Groups, func(g wire.OffsetFetchRequestGroup) bool { return g.Topics == nil })
	many := len(s.req.Groups) > fewGroups
	s.lane = clientLarge
	if all || many { // a tool is asking, and the response may be much longer than the request
		s.lane = adminLarge
	}
	if all || len(s.req.Groups) > 1 { // a later commit could pass the steps for the further groups
		c.holdConnection()
	}
	if many {
		c.resume(adminLarge, s.submit)
	} else {
		s.submit()
	}
}

// fewGroups is the number of groups that an event loop passes to their shards for one request.
const fewGroups = 16

// submit asks the shards of the groups.
func (s *offsetFetch) submit() {
	n, c := s.n, s.c
	s.dropRepeated()
	for i := range s.req.Groups {
		s.ask(&s.req.Groups[i])
	}
	s.got = make([]*group.FetchResponse, len(s.groups))
	n.broker.groups.SubmitEach(n.image(), s.groups, len(c.body), func(sh *group.Shard, now int64, i int) {
		if s.size.Load() <= maxGroupResponse && !s.denied[i] { // otherwise the request fails anyway
			s.got[i] = sh.FetchOffsets(now, &s.asks[i])
			s.size.Add(int64(fetchedSize(s.got[i])))
		}
	}, func(codes []wire.Code) {
		if s.isLong() {
			c.resume(s.lane, func() { s.respond(codes) })
		} else {
			s.respond(codes)
		}
	})
}

// isLong reports whether the response is too much work for a shard.
func (s *offsetFetch) isLong() bool {
	const fewChecks = 300 // about a millisecond with many ACLs
	if s.size.Load() > smallResponse {
		return true
	}
	checks := 0
	for i, got := range s.got {
		if got != nil && s.asks[i].All && s.c.hasAuthorizer() {
			checks += len(got.Topics)
		}
	}
	return checks > fewChecks
}

// fetchedSize returns the approximate size of a group's offsets in a response, in bytes.
func fetchedSize(r *group.FetchResponse) (size int) {
	for i := range r.Topics {
		t := &r.Topics[i]
		size += len(t.Name) + 20
		for j := range t.Partitions {
			size += len(t.Partitions[j].Metadata) + 24
		}
	}
	return size
}

// oneGroup converts a request of version 1-7 to the form with several groups.
func (s *offsetFetch) oneGroup() {
	g := wire.OffsetFetchRequestGroup{GroupID: s.req.GroupID}
	if s.req.Topics != nil {
		g.Topics = make([]wire.OffsetFetchRequestGroupTopic, len(s.req.Topics))
	}
	for i := range s.req.Topics {
		g.Topics[i].Name, g.Topics[i].PartitionIndexes = s.req.Topics[i].Name, s.req.Topics[i].PartitionIndexes
	}
	s.req.Groups = []wire.OffsetFetchRequestGroup{g}
}

// dropRepeated removes repetitions of groups for which all offsets are requested. Such a response
// may be long, so it is sent once.
func (s *offsetFetch) dropRepeated() {
	all := map[string]bool{}
	s.req.Groups = slices.DeleteFunc(s.req.Groups, func(g wire.OffsetFetchRequestGroup) bool {
		if g.Topics != nil {
			return false
		}
		twice := all[g.GroupID]
		all[g.GroupID] = true
		return twice
	})
}

func (s *offsetFetch) ask(g *wire.OffsetFetchRequestGroup) {
	ask := group.FetchRequest{Group: g.GroupID, All: g.Topics == nil, RequireStable: s.req.RequireStable, Member: g.MemberID, MemberEpoch: g.MemberEpoch}
	denied := !s.c.allowed(meta.OpDescribe, meta.ACLGroup, g.GroupID)
	var refused []refusedTopic
	for i := range g.Topics {
		rt := &g.Topics[i]
		t := group.FetchTopic{Name: rt.Name, ID: rt.TopicID, Partitions: rt.PartitionIndexes}
		topic, err := s.n.broker.topic(rt.Name, rt.TopicID, s.version >= 10)
		switch {
		case err == nil:
			t.Name, t.ID = topic.Name, topic.ID
		case s.version >= 10:
			refused = append(refused, refusedTopic{i, wire.UnknownTopicID})
			continue
		}
		if !denied && !s.c.allowed(meta.OpDescribe, meta.ACLTopic, t.Name) {
			refused = append(refused, refusedTopic{i, wire.TopicAuthorizationFailed})
			continue
		}
		ask.Topics = append(ask.Topics, t)
	}
	s.groups = append(s.groups, g.GroupID)
	s.asks = append(s.asks, ask)
	s.denied = append(s.denied, denied)
	s.refused = append(s.refused, refused)
}

func (s *offsetFetch) respond(codes []wire.Code) {
	if s.size.Load() > maxGroupResponse {
		s.c.fail(errResponseTooLarge)
		return
	}
	resp := new(wire.OffsetFetchResponse)
	resp.Default()
	for i := range s.groups {
		rg := resp.AddGroup()
		if s.denied[i] {
			codes[i] = wire.GroupAuthorizationFailed
		} else if codes[i] == wire.None {
			codes[i] = s.got[i].Code
		}
		rg.GroupID, rg.ErrorCode = s.groups[i], codes[i]
		switch codes[i] {
		case wire.None:
			s.fill(rg, i)
		case wire.CoordinatorNotAvailable:
			rg.ErrorCode = wire.NotCoordinator
		}
	}
	if s.version < 8 {
		s.flatten(resp)
	}
	s.c.respondLong(resp, int(s.size.Load()))
}

// fill adds the offsets of a group to the response, in the order of the request.
func (s *offsetFetch) fill(rg *wire.OffsetFetchResponseGroup, i int) {
	asked := s.req.Groups[i].Topics
	refused := s.refused[i]
	got := s.got[i].Topics
	for j := 0; len(got) > 0 || len(refused) > 0; j++ {
		if len(refused) > 0 && refused[0].index == j {
			code := refused[0].code
			refused = refused[1:]
			t := rg.AddGroupTopic()
			t.Name, t.TopicID = asked[j].Name, asked[j].TopicID
			for _, index := range asked[j].PartitionIndexes {
				p := t.AddGroupPartition()
				p.Index = index
				p.CommittedOffset = -1
				p.Metadata = wire.Str("")
				p.ErrorCode = code
			}
			continue
		}
		g := &got[0]
		got = got[1:]
		if asked == nil && !s.c.allowedSilently(meta.OpDescribe, meta.ACLTopic, g.Name) {
			continue
		}
		if s.version >= 10 && g.ID.IsZero() {
			topic, err := s.n.broker.topic(g.Name, g.ID, false)
			if err != nil {
				continue
			}
			g.ID = topic.ID
		}
		t := rg.AddGroupTopic()
		t.Name, t.TopicID = g.Name, g.ID
		t.Partitions = slices.Grow(t.Partitions, len(g.Partitions))
		for k := range g.Partitions {
			from, p := &g.Partitions[k], t.AddGroupPartition()
			p.Index = from.Partition
			p.CommittedOffset = from.Offset
			p.CommittedLeaderEpoch = from.LeaderEpoch
			p.ErrorCode = from.Code
			p.Metadata = wire.Str(from.Metadata)
		}
	}
}

// flatten converts a response to the form of versions 1-7.
func (s *offsetFetch) flatten(resp *wire.OffsetFetchResponse) {
	g := &resp.Groups[0]
	resp.ErrorCode = g.ErrorCode
	for i := range g.Topics {
		from, t := &g.Topics[i], resp.AddTopic()
		t.Name = from.Name
		t.Partitions = slices.Grow(t.Partitions, len(from.Partitions))
		for j := range from.Partitions {
			q, p := &from.Partitions[j], t.AddPartition()
			p.Index = q.Index
			p.CommittedOffset = q.CommittedOffset
			p.CommittedLeaderEpoch = q.CommittedLeaderEpoch
			p.Metadata = q.Metadata
			p.ErrorCode = q.ErrorCode
		}
	}
	if g.ErrorCode == wire.None || s.version >= 2 {
		return
	}
	for i := range s.req.Topics { // version 1 has no error code for the whole response
		from, t := &s.req.Topics[i], resp.AddTopic()
		t.Name = from.Name
		for _, index := range from.PartitionIndexes {
			p := t.AddPartition()
			p.Index = index
			p.CommittedOffset = -1
			p.CommittedLeaderEpoch = -1
			p.Metadata = wire.Str("")
			p.ErrorCode = g.ErrorCode
		}
	}
}
