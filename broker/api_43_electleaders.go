package broker

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ElectLeaders, versions 0-2: elects the preferred leaders, or unclean ones.
//
//   - meta.ElectLeaders decides, with the codes and messages of Kafka. The response is sent when
//     the elections are durable and this broker knows them. A preferred election whose handover is
//     cancelled gets PREFERRED_LEADER_NOT_AVAILABLE.
//   - An unclean election compares the logs of the running replicas first. If that outlasts the
//     timeout, the partition gets REQUEST_TIMED_OUT, and the election goes on.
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
	decide := func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		if !c.allowedOnCluster(meta.OpAlter) {
			return nil, errClusterDenied
		}
		rs, results, err = meta.ElectLeaders(im, meta.ElectionType(req.ElectionType), topics, h.member.Controller.Rules())
		return rs, err
	}
	build := func(err error) response {
		resp := new(wire.ElectLeadersResponse)
		resp.Default()
		if err != nil {
			code, message := member.Refusal(err)
			resp.ErrorCode = code
			results = allRefused(topics, results, code, message)
		}
		addElectionResults(resp, topics, results)
		return resp
	}
	if meta.ElectionType(req.ElectionType) == meta.PreferredElection {
		h.proposeMoves(c, decide, func(im *meta.Image) { refuseCancelled(im, results) }, build)
		return
	}
	h.proposeWith(c, func(propose forward.Propose, done func(error)) {
		propose(decide, func(_ *meta.Image, err error) {
			if err != nil {
				done(err)
				return
			}
			h.member.Controller.AwaitUncleanElections(results, time.Duration(req.TimeoutMs)*time.Millisecond, func() { done(nil) })
		})
	}, responder{build: build})
}

// proposeMoves is propose for a decision that may begin handovers. The response waits for their end, and
// ended gets the image of that time.
func (h *controllerHalf) proposeMoves(
	c *call, decide func(*meta.Image, int64) ([]meta.Record, error), ended func(*meta.Image), build func(err error) response,
) {
	h.proposeWith(c, func(propose forward.Propose, done func(error)) {
		propose(decide, func(im *meta.Image, err error) {
			if err != nil {
				done(err)
				return
			}
			h.member.Client.AfterHandovers(im, func(im *meta.Image) {
				ended(im)
				done(nil)
			})
		})
	}, responder{build: build})
}

// refuseCancelled corrects the results of preferred elections that have not taken effect.
func refuseCancelled(im *meta.Image, results []meta.PartitionResult) {
	for i := range results {
		r := &results[i]
		t := im.TopicByName(r.Topic)
		if r.Code != wire.None || t == nil {
			continue
		}
		if p := t.Partition(r.Partition); p != nil && p.Leader != p.Replicas[0] {
			r.Code = wire.PreferredLeaderNotAvailable
			r.Message = fmt.Sprintf("The leader did not hand over to broker %d within %d ms. Repeat the election when all replicas have caught up.",
				p.Replicas[0], meta.HandoverTimeoutMs)
		}
	}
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
