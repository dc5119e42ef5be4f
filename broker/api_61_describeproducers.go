package broker

import (
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DescribeProducers, version 0: the producers that a partition remembers, and their open
// transactions. Every replica responds for itself, because tools compare them.
//
// The copy of a cluster link lists none until it is taken over. Its transactions have their
// coordinators at the source, so tools would take them for hanging ones.

func (n *Node) handleDescribeProducers(c *call, req *wire.DescribeProducersRequest) {
	c.resume(adminIO, func() { // logs may have to be opened
		resp := new(wire.DescribeProducersResponse)
		size := 0
		for i := range req.Topics {
			t := &req.Topics[i]
			rt := wire.DescribeProducersResponseTopic{Name: t.Name}
			denied := !c.allowed(meta.OpRead, meta.ACLTopic, t.Name)
			for _, index := range t.PartitionIndexes {
				if denied {
					code := wire.TopicAuthorizationFailed
					rt.Partitions = append(rt.Partitions,
						wire.DescribeProducersResponsePartition{PartitionIndex: index, ErrorCode: code, ErrorMessage: wire.Str(code.Message())})
					continue
				}
				list, err := n.producersOf(t.Name, index)
				rt.Partitions = append(rt.Partitions, describeProducers(index, list, err))
				size += 16 + 40*len(list)
			}
			resp.Topics = append(resp.Topics, rt)
		}
		c.resume(adminLaneFor(size), func() { c.respondLong(resp, size) })
	})
}

func describeProducers(index int32, list []engine.Producer, err error) wire.DescribeProducersResponsePartition {
	rp := wire.DescribeProducersResponsePartition{PartitionIndex: index}
	rp.ActiveProducers = make([]wire.DescribeProducersResponseProducer, 0, len(list))
	if err != nil {
		rp.ErrorCode = readCodeOf(err)
		rp.ErrorMessage = wire.StrOrNull(messageOf(err))
		return rp
	}
	for i := range list {
		p := &list[i]
		last := int32(-1)
		if p.Last {
			last = p.LastSequence
		}
		rp.ActiveProducers = append(rp.ActiveProducers, wire.DescribeProducersResponseProducer{
			ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: last, LastTimestamp: p.LastTimestamp,
			CoordinatorEpoch: p.CoordinatorEpoch, CurrentTxnStartOffset: p.TxnFirst,
		})
	}
	return rp
}

// producersOf returns the producers of a replica on this broker. It may block.
func (n *Node) producersOf(topic string, index int32) ([]engine.Producer, error) {
	if why := meta.CheckName(topic); why != "" {
		return nil, &refusal{wire.InvalidTopicException, why}
	}
	t, err := n.broker.topic(topic, wire.UUID{}, false)
	if err != nil {
		return nil, &refusal{wire.UnknownTopicOrPartition, wire.UnknownTopicOrPartition.Message()}
	}
	p, err := partitionOf(t, index)
	if err != nil {
		return nil, err
	}
	if hasOnlySourceProducers(t.Copy()) {
		return nil, nil
	}
	for {
		list, err := p.Log().Producers()
		if !isWait(err) || n.broker.stopping.Load() {
			return list, p.Lost(err)
		}
		p.Log().Await(nil)
	}
}

// hasOnlySourceProducers reports whether a cluster link has written all records of a topic.
func hasOnlySourceProducers(c *meta.TopicCopy) bool { return c.ReadOnly() && c.State != meta.Returned }
