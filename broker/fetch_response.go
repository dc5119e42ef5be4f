package broker

import (
	"errors"

	"github.com/millrace/millrace/internal/node/fetchsession"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// respond charges the response to the client's quota, which only the event loop can do.
func (s *fetch) respond() fetchStage {
	if s.code == wire.None {
		s.throttle, s.overQuota = s.c.chargeFetch(s.quota, s.pass.bytes)
	}
	if s.pass.hasLastFiller {
		s.c.client.hasGotLastFiller = true
	}
	return s.bySize(len(s.parts), (*fetch).encode)
}

// encode writes the response into the reply. It may run on a worker.
func (s *fetch) encode() fetchStage {
	pool := messagesFor(len(s.parts))
	m := pool.get((*fetchMessages).bind)
	defer pool.put(m)
	hasParts := s.build(&m.resp)
	r := s.c.begin()
	r.Buf, m.holes = m.resp.Append(s.c.header.Version, r.Buf, m.holes[:0])
	holes := m.holes
	for _, part := range s.parts {
		if hasParts && part.got.Slice.Length > 0 {
			r.Insert(holes[0], part.got.Slice)
			holes = holes[1:]
			part.got.Slice = vfs.Slice{} // the reply owns the slice now
		}
	}
	s.freeParts()
	if s.delayed && hasParts {
		return (*fetch).beginPass
	}
	return s.send()
}

func (s *fetch) send() fetchStage {
	s.endTracedPause()
	c := s.c
	s.free()
	c.send()
	return nil
}

// build fills the response and counts the fetch. It returns false if the response is one without
// partitions: after an error of the whole fetch, or for a client that is over its quota. A session
// then stays as it is, and a new one is not created.
func (s *fetch) build(resp *wire.FetchResponse) (hasParts bool) {
	resp.Default()
	switch {
	case s.code != wire.None || s.overQuota:
	case s.session != nil:
		s.code = s.session.Respond(s.epoch, func() { s.addChangedPartitions(resp) })
	default:
		for _, part := range s.parts {
			s.addPartition(resp, part)
		}
		if s.create && len(s.parts) > 0 {
			s.session = s.n.sessions.Start(len(s.parts), s.byID, s.n.now(), s.fillSession)
		}
	}
	if s.session != nil && s.code != wire.FetchSessionIDNotFound {
		resp.SessionID = s.session.ID()
	}
	if s.code != wire.None {
		resp.ErrorCode = s.code
		s.n.metrics.fetchErrors.add(s.code)
		return false
	}
	resp.ThrottleTimeMs = s.throttle
	if s.overQuota {
		s.trace(wire.None)
		return false
	}
	s.count()
	return true
}

// fillSession gives a new session the partitions of a full fetch.
func (s *fetch) fillSession(session *fetchsession.Session) {
	for _, part := range s.parts {
		sp := session.Put(part.key, part.want)
		sp.Reported = part.reported()
		s.rememberName(sp, part)
	}
}

// rememberName lets goneSince find the name of a topic that is identified by ID.
func (s *fetch) rememberName(sp *fetchsession.Part, part *fetchPart) {
	if s.byID && part.topic != nil {
		sp.TopicName = part.topic.Name
	}
}

// addChangedPartitions adds the partitions of a session that have changed since the last response.
func (s *fetch) addChangedPartitions(resp *wire.FetchResponse) {
	for _, part := range s.parts {
		sp, now := part.session, part.reported()
		s.rememberName(sp, part)
		if !part.hasNews() && sp.Reported == now {
			continue
		}
		sp.Reported = now
		s.addPartition(resp, part)
		if part.got.Slice.Length > 0 {
			s.session.Rotate(sp)
		}
	}
}

// reported returns the state of the partition as the response shows it.
func (part *fetchPart) reported() fetchsession.Reported {
	if part.err != nil { // the partition is reported again when the error is gone
		return fetchsession.Reported{HighWatermark: -1, LogStart: -1}
	}
	return fetchsession.Reported{HighWatermark: part.got.HighWatermark, LogStart: part.got.LogStart}
}

// addPartition adds a partition to the response. Consecutive partitions of a topic share one entry.
func (s *fetch) addPartition(resp *wire.FetchResponse, part *fetchPart) {
	var t *wire.FetchResponseTopic
	if n := len(resp.Topics); n > 0 {
		if last := &resp.Topics[n-1]; last.Name == part.key.Name && last.TopicID == part.key.ID {
			t = last
		}
	}
	if t == nil {
		t = resp.AddTopic()
		t.Name, t.TopicID = part.key.Name, part.key.ID
	}
	rp := t.AddPartition()
	rp.Index = part.key.Index
	rp.HighWatermark = -1
	rp.LastStableOffset = -1
	rp.LogStartOffset = -1
	if part.p != nil {
		rp.HighWatermark = part.got.HighWatermark
		rp.LastStableOffset = part.got.LastStable
		rp.LogStartOffset = part.got.LogStart
	}
	if (s.reader.Committed && part.err == nil) || (part.p == nil && part.err != wire.InconsistentTopicID) {
		rp.AbortedTransactions = []wire.FetchResponseAbortedTransaction{} // empty, not null
	}
	if part.err != nil {
		rp.ErrorCode = s.codeOf(part.err)
		if part.topic != nil {
			s.c.noteLimit(part.topic.Name, "a fetch", part.err)
		}
		rp.PreferredReadReplica = s.leaderToReturnTo(part)
		s.explain(resp, rp, part)
		return
	}
	rp.PreferredReadReplica = part.nearer
	if part.got.DivergingEpoch >= 0 {
		rp.DivergingEpoch = &wire.FetchResponseEpochEnd{Epoch: part.got.DivergingEpoch, EndOffset: part.got.DivergingEnd}
	}
	for _, a := range part.aborted {
		rp.AbortedTransactions = append(rp.AbortedTransactions, wire.FetchResponseAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
	}
	rp.RecordsSize = int32(part.got.Slice.Length)
}

// codeOf converts the error of a partition to an error code for this client.
func (s *fetch) codeOf(err error) wire.Code {
	switch code := codeOf(err); {
	case errors.Is(err, replica.ErrDamaged):
		// Clients report this code to the application and retry after others.
		return wire.CorruptMessage
	case code == wire.KafkaStorageError && s.c.header.Version <= 5:
		// Older clients do not know the code and would not look for the leader.
		return wire.NotLeaderOrFollower
	default:
		return code
	}
}

// explain adds the address of the leader, if that is another broker (KIP-951).
func (s *fetch) explain(resp *wire.FetchResponse, rp *wire.FetchResponsePartition, part *fetchPart) {
	if part.topic == nil || (rp.ErrorCode != wire.NotLeaderOrFollower && rp.ErrorCode != wire.FencedLeaderEpoch) {
		return
	}
	h, ok := s.n.leaderOf(part.topic, rp.Index, s.c.conn)
	if !ok {
		return
	}
	rp.CurrentLeader = &wire.FetchResponseLeader{LeaderID: h.id, LeaderEpoch: h.epoch}
	if h.host == "" {
		return
	}
	for i := range resp.NodeEndpoints {
		if resp.NodeEndpoints[i].NodeID == h.id {
			return
		}
	}
	e := resp.AddNodeEndpoint()
	e.NodeID = h.id
	e.Host = h.host
	e.Port = h.port
	e.Rack = wire.StrOrNull(h.rack)
}
