package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ListPartitionReassignments, version 0: the partitions that are moving to other replicas. The
// request names partitions or asks for all. Unknown partitions, and those that do not move, are
// omitted.

func (n *Node) handleListPartitionReassignments(c *call, req *wire.ListPartitionReassignmentsRequest) {
	var topics []meta.TopicPartitions // nil: all
	count := 0
	if req.Topics != nil {
		topics = make([]meta.TopicPartitions, len(req.Topics))
		for i := range req.Topics {
			t := &req.Topics[i]
			topics[i] = meta.TopicPartitions{Topic: t.Name, Partitions: t.PartitionIndexes}
			count += 1 + len(t.PartitionIndexes)
		}
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	if !c.allowedOnCluster(meta.OpDescribe) {
		respondReassignmentsDenied(c, req)
		return
	}
	resp := new(wire.ListPartitionReassignmentsResponse)
	resp.Default()
	var topic *wire.ListPartitionReassignmentsResponseTopic
	for _, r := range meta.ListPartitionReassignments(n.image(), topics) {
		if topic == nil || topic.Name != r.Topic {
			topic = resp.AddTopic()
			topic.Name = r.Topic
		}
		p := topic.AddPartition()
		p.PartitionIndex = r.Partition
		p.Replicas = r.Replicas
		p.AddingReplicas = r.Adding
		p.RemovingReplicas = r.Removing
	}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}

// respondReassignmentsDenied repeats the partitions of the request without their replicas, as Kafka
// does.
func respondReassignmentsDenied(c *call, req *wire.ListPartitionReassignmentsRequest) {
	resp := new(wire.ListPartitionReassignmentsResponse)
	resp.Default()
	resp.ErrorCode, resp.ErrorMessage = wire.ClusterAuthorizationFailed, wire.Str(wire.ClusterAuthorizationFailed.Message())
	for i := range req.Topics {
		t := resp.AddTopic()
		t.Name = req.Topics[i].Name
		for _, index := range req.Topics[i].PartitionIndexes {
			t.AddPartition().PartitionIndex = index
		}
	}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
