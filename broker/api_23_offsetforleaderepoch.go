package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// OffsetForLeaderEpoch, versions 2-4: the end of a leader epoch, with which consumers detect a
// truncated log (KIP-320).

func (n *Node) handleOffsetForLeaderEpoch(c *call) {
	s := &epochEnds{n: n, c: c}
	if err := s.req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	count := 0
	for i := range s.req.Topics {
		count += len(s.req.Topics[i].Partitions)
	}
	if count > lookOnLoop {
		n.workers.Cold.Go(func() { s.find(true) })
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

// find sends the response, unless it would have to wait for a log and wait is not set.
func (s *epochEnds) find(wait bool) {
	s.resp.Default()
	all := s.c.allowedSilently(meta.OpClusterAction, meta.ACLCluster, meta.ClusterName)
	for i := range s.req.Topics {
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
