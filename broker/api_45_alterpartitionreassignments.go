package broker

import (
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// AlterPartitionReassignments, versions 0-1: assigns other replicas to partitions, or cancels that.
//
//   - Each partition is decided by itself, in meta.AlterPartitionReassignments, with the codes and
//     messages of Kafka. The response is sent when the decision is durable. The move continues
//     until the new replicas are in sync, and ListPartitionReassignments shows it.
//   - If the request names a partition twice, the first entry counts and the second is refused. In
//     Kafka the last one counts.

func (h *controllerHalf) handleAlterPartitionReassignments(c *call, req *wire.AlterPartitionReassignmentsRequest) {
	var asked []meta.PartitionReassignment
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			asked = append(asked, meta.PartitionReassignment{Topic: t.Name, Partition: p.PartitionIndex, Cancel: p.Replicas == nil, Replicas: p.Replicas})
		}
	}
	if len(asked)+len(req.Topics) > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	var results []meta.PartitionResult
	h.proposeMoves(c, func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		if !c.allowedOnCluster(meta.OpAlter) {
			return nil, errClusterDenied
		}
		rs, results = meta.AlterPartitionReassignments(im, asked, !req.AllowReplicationFactorChange, h.member.Controller.Rules())
		return rs, nil
	}, func(*meta.Image) {}, func(err error) response {
		resp := new(wire.AlterPartitionReassignmentsResponse)
		resp.Default()
		resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
		if err != nil {
			code, message := member.Refusal(err)
			resp.ErrorCode, resp.ErrorMessage = code, wire.Str(message)
			if results == nil { // the request was not decided
				results = make([]meta.PartitionResult, len(asked))
			}
			results = allRefused(nil, results, code, message)
		}
		next := 0
		for i := range req.Topics {
			topic := resp.AddTopic()
			topic.Name = req.Topics[i].Name
			for _, p := range req.Topics[i].Partitions {
				r, a := &results[next], topic.AddPartition()
				a.PartitionIndex = p.PartitionIndex
				a.ErrorCode = r.Code
				a.ErrorMessage = wire.StrOrNull(r.Message)
				next++
			}
		}
		return resp
	})
}
