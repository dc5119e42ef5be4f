package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// OffsetForLeaderEpoch, versions 2-4: the end of a leader epoch, with which consumers detect a
// truncated log (KIP-320).

func (n *Node) handleOffsetForLeaderEpoch(c *call) {
	s := &epochEnds{n: n, c: c}
	c.decodeBySize(func() error { return s.req.Decode(c.header.Version, c.body) }, s.begin)
}

// begin runs on the event loop.
func (s *epochEnds) begin() {
	count := 0
	for i := range s.req.Topics {
		count += max(len(s.req.Topics[i].Partitions), 1)
	}
	if count > lookOnLoop {
		s.n.workers.Cold.Go(func() { s.find(true) })
		return
	}
	s.find(false)
}

type epochEnds struct {
	n    *Node
	c    *call
	req  wire.OffsetForLeaderEpochRequest
	resp wire.OffsetForLeaderEpochResponse
}

// find sends the response. Without wait it runs on the event loop, and a worker begins again if a log
// has to be opened.
func (s *epochEnds) find(wait bool) {
	s.resp.Default()
	s.continueAt(0, wait)
}

func (s *epochEnds) continueAt(first int, wait bool) {
	all := s.c.allowedSilently(meta.OpClusterAction, meta.ACLCluster, meta.ClusterName)
	for i := first; i < len(s.req.Topics); i++ {
		if i > first && !wait && s.c.conn.TurnIsOver() { // with many ACLs, the rights of a topic take a while
			s.c.conn.Later(func() { s.continueAt(i, false) })
			return
		}
		t := &s.req.Topics[i]
		rt := s.resp.AddTopic()
		rt.Name = t.Name
		denied := !all && !s.c.allowed(meta.OpDescribe, meta.ACLTopic, t.Name)
		for j := range t.Partitions {
			p := &t.Partitions[j]
			rp := rt.AddPartition()
			rp.Index = p.Index
			if denied {
				rp.LeaderEpoch = -1
				rp.EndOffset = -1
				rp.ErrorCode = wire.TopicAuthorizationFailed
				continue
			}
			epoch, end, err := s.one(t.Name, p, wait)
			if isWait(err) && !wait {
				s.n.workers.Cold.Go(func() { s.find(true) })
				return
			}
			rp.LeaderEpoch = epoch
			rp.EndOffset = end
			rp.ErrorCode = readCodeOf(err)
		}
	}
	s.c.respond(func(dst []byte) []byte { return s.resp.Append(s.c.header.Version, dst) })
}

func (s *epochEnds) one(topic string, rp *wire.OffsetForLeaderEpochRequestPartition, wait bool) (int32, int64, error) {
	p, err := partitionNamed(s.n.broker.table, topic, rp.Index)
	if err != nil {
		return -1, -1, err
	}
	for {
		epoch, end, err := p.EpochEnd(rp.LeaderEpoch, rp.CurrentLeaderEpoch)
		if !wait || !isWait(err) || s.n.broker.stopping.Load() {
			return epoch, end, p.Lost(err)
		}
		p.Log().Await(nil)
	}
}
