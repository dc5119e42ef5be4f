package broker

import (
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ElectLeaders, versions 0-2: elects the preferred leaders, or unclean ones.
//
//   - meta.ElectLeaders decides, with the codes and messages of Kafka. The response is sent when
//     the elections are durable and this broker knows them.
//   - If all partitions are requested, Kafka lists every topic, even those without a result. Here
//     those are omitted.

func (h *controllerHalf) handleElectLeaders(c *call, req *wire.ElectLeadersRequest) {
	var topics []meta.TopicPartitions // nil: all
	count := 0
	if req.TopicPartitions != nil {
		topics = make([]meta.TopicPartitions, len(req.TopicPartitions))
		for i := range req.TopicPartitions {
			t := &req.TopicPartitions[i]
			topics[i] = meta.TopicPartitions{Topic: t.Topic, Partitions: t.Partitions}
			count += 1 + len(t.Partitions)
		}
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	var results []meta.PartitionResult
	h.propose(c, func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		if !c.allowedOnCluster(meta.OpAlter) {
			return nil, errClusterDenied
		}
		rs, results, err = meta.ElectLeaders(im, meta.ElectionType(req.ElectionType), topics, h.member.Controller.Rules())
		return rs, err
	}, func(err error) response {
		resp := new(wire.ElectLeadersResponse)
		resp.Default()
		if err != nil {
			code, message := member.Refusal(err)
			resp.ErrorCode = code
			results = allRefused(topics, results, code, message)
		}
		addElectionResults(resp, topics, results)
		return resp
	})
}

// allRefused returns an error for each partition of a request that has failed as a whole.
// Partitions that have an error of their own keep it.
func allRefused(topics []meta.TopicPartitions, results []meta.PartitionResult, code wire.Code, message string) []meta.PartitionResult {
	if results == nil {
		for _, t := range topics {
			for _, p := range t.Partitions {
				results = append(results, meta.PartitionResult{Topic: t.Topic, Partition: p})
			}
		}
	}
	for i := range results {
		if r := &results[i]; r.Code == wire.None {
			r.Code, r.Message = code, message
		}
	}
	return results
}

// addElectionResults adds the results of the partitions to the response, grouped by topic.
func addElectionResults(resp *wire.ElectLeadersResponse, topics []meta.TopicPartitions, results []meta.PartitionResult) {
	add := func(topic string, count int) {
		t := resp.AddResult()
		t.Topic = topic
		for _, r := range results[:count] {
			p := t.AddPartition()
			p.PartitionID = r.Partition
			p.ErrorCode = r.Code
			p.ErrorMessage = wire.StrOrNull(r.Message)
		}
		results = results[count:]
	}
	for _, t := range topics {
		add(t.Topic, len(t.Partitions))
	}
	for len(results) > 0 {
		topic, count := results[0].Topic, 1
		for count < len(results) && results[count].Topic == topic {
			count++
		}
		add(topic, count)
	}
}
