package broker

import (
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DescribeTopicPartitions, version 0: topics with their partitions, in the order of their names,
// page by page.
//
//   - The request limits the partitions of a page, and so does max.request.partition.size.limit. A
//     page has at least one. The cursor in the response is the begin of the next page.
//   - Without names, the response has all topics. Unknown topics get an error code and do not
//     count towards the limit.
//   - The lists of eligible leaders are never null, because Kafka's own admin client fails on
//     null.

func (n *Node) handleDescribeTopicPartitions(c *call, req *wire.DescribeTopicPartitionsRequest) {
	if len(req.Topics) > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	d := topicsPage{
		metadata: metadataBuilder{node: n, call: c, conn: c.conn, version: apiFor(wire.KeyMetadata).max, image: n.image()},
		left:     max(1, min(int(req.ResponsePartitionLimit), n.config.Int("max.request.partition.size.limit"))),
	}
	d.resp.Default()
	d.metadata.brokers()
	d.describe(req)
	c.respond(func(dst []byte) []byte { return d.resp.Append(c.header.Version, dst) })
}

// topicsPage builds a response.
type topicsPage struct {
	metadata metadataBuilder // knows the brokers and the states of partitions
	resp     wire.DescribeTopicPartitionsResponse
	left     int // partitions that still fit
}

func (d *topicsPage) describe(req *wire.DescribeTopicPartitionsRequest) {
	var from string
	var first int32
	if at := req.Cursor; at != nil {
		from, first = at.TopicName, at.PartitionIndex
		named := func(t wire.DescribeTopicPartitionsRequestTopic) bool { return t.Name == from }
		if first < 0 || (len(req.Topics) > 0 && !slices.ContainsFunc(req.Topics, named)) {
			d.refuse(req)
			return
		}
	}
	more := func(name string, t *meta.Topic) bool {
		if name < from {
			return true
		}
		begin := int32(0)
		if name == from {
			begin = first
		}
		return d.topic(name, t, begin)
	}
	if len(req.Topics) == 0 {
		d.metadata.image.EachTopic(func(t *meta.Topic) bool {
			return t.Name < from || !d.metadata.call.allowedSilently(meta.OpDescribe, meta.ACLTopic, t.Name) || more(t.Name, t)
		})
		return
	}
	names := make([]string, len(req.Topics))
	for i := range req.Topics {
		names[i] = req.Topics[i].Name
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if name >= from && !d.metadata.call.allowed(meta.OpDescribe, meta.ACLTopic, name) {
			a := d.resp.AddTopic()
			a.ErrorCode, a.Name = wire.TopicAuthorizationFailed, wire.Str(name)
			continue
		}
		if !more(name, d.metadata.image.TopicByName(name)) {
			return
		}
	}
}

// refuse responds to an invalid cursor.
func (d *topicsPage) refuse(req *wire.DescribeTopicPartitionsRequest) {
	for i := range req.Topics {
		a := d.resp.AddTopic()
		a.ErrorCode, a.Name = wire.InvalidRequest, wire.Str(req.Topics[i].Name)
	}
}

// topic adds a topic from partition begin on, or an error if t is nil. It returns false if the page
// is full.
func (d *topicsPage) topic(name string, t *meta.Topic, begin int32) bool {
	if d.left == 0 {
		d.resp.NextCursor = &wire.DescribeTopicPartitionsResponseCursor{TopicName: name}
		return false
	}
	a := d.resp.AddTopic()
	a.Name = wire.Str(name)
	a.IsInternal = meta.Internal(name)
	a.TopicAuthorizedOperations = d.metadata.call.operations(meta.ACLTopic, name)
	if t == nil {
		a.ErrorCode = wire.UnknownTopicOrPartition
		if meta.CheckName(name) != "" {
			a.ErrorCode = wire.InvalidTopicException
		}
		return true
	}
	a.TopicID = t.ID
	end := int32(len(t.Partitions))
	for i := begin; i < end; i++ {
		if d.left == 0 {
			d.resp.NextCursor = &wire.DescribeTopicPartitionsResponseCursor{TopicName: name, PartitionIndex: i}
			return false
		}
		d.left--
		d.partition(a.AddPartition(), t, i)
	}
	return true
}

func (d *topicsPage) partition(a *wire.DescribeTopicPartitionsResponsePartition, t *meta.Topic, index int32) {
	var m wire.MetadataResponsePartition
	d.metadata.partition(&m, t, index)
	p := &t.Partitions[index]
	a.ErrorCode = m.ErrorCode
	a.Index = m.Index
	a.LeaderID = m.LeaderID
	a.LeaderEpoch = m.LeaderEpoch
	a.ReplicaNodes = m.ReplicaNodes
	a.ISRNodes = m.ISRNodes
	a.OfflineReplicas = m.OfflineReplicas
	a.EligibleLeaderReplicas, a.LastKnownELR = append([]int32{}, p.ELR...), append([]int32{}, p.LastKnownELR...)
}
