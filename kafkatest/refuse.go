//go:build linux

package kafkatest

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/wire"
)

// refuse returns the body of a response with an error code, in the place where Kafka puts it.
//
// reaches is false if the error could not reach the client with this response. If the body is nil,
// the request has no place for an error, and the broker should handle it. Otherwise the request is
// an incremental fetch, which names only some partitions. The response then makes the client name
// all of them in its next fetch.
func (s *faults) refuse(r *broker.Request, code int16) (body []byte, reaches bool) {
	req := kmsg.RequestForKey(r.Key)
	req.SetVersion(r.Version)
	if err := req.ReadFrom(r.Body); err != nil {
		return nil, false // the broker refuses it
	}
	resp := req.ResponseKind()
	reaches = true
	switch q := req.(type) {
	case *kmsg.ProduceRequest:
		a := resp.(*kmsg.ProduceResponse)
		for _, t := range q.Topics {
			at := kmsg.NewProduceResponseTopic()
			at.Topic, at.TopicID = t.Topic, t.TopicID
			for _, p := range t.Partitions {
				ap := kmsg.NewProduceResponseTopicPartition()
				ap.Partition = p.Partition
				ap.ErrorCode = code
				ap.BaseOffset = -1
				at.Partitions = append(at.Partitions, ap)
			}
			a.Topics = append(a.Topics, at)
		}
	case *kmsg.FetchRequest:
		a := resp.(*kmsg.FetchResponse)
		switch wire.Code(code) {
		case wire.FetchSessionIDNotFound, wire.InvalidFetchSessionEpoch:
			a.ErrorCode = code
		default:
			if reaches = q.SessionEpoch <= 0; !reaches {
				a.ErrorCode = int16(wire.FetchSessionIDNotFound)
			}
		}
		for _, t := range q.Topics {
			at := kmsg.NewFetchResponseTopic()
			at.Topic, at.TopicID = t.Topic, t.TopicID
			for _, p := range t.Partitions {
				ap := kmsg.NewFetchResponseTopicPartition()
				ap.Partition = p.Partition
				ap.ErrorCode = code
				ap.HighWatermark = -1
				at.Partitions = append(at.Partitions, ap)
			}
			if a.ErrorCode == 0 {
				a.Topics = append(a.Topics, at)
			}
		}
	case *kmsg.MetadataRequest:
		if len(q.Topics) == 0 {
			return nil, false
		}
		a := resp.(*kmsg.MetadataResponse)
		a.Brokers, a.ControllerID = s.brokers, s.brokers[0].NodeID
		for _, t := range q.Topics {
			at := kmsg.NewMetadataResponseTopic()
			at.Topic = t.Topic
			at.TopicID = t.TopicID
			at.ErrorCode = code
			a.Topics = append(a.Topics, at)
		}
	case *kmsg.ListOffsetsRequest:
		a := resp.(*kmsg.ListOffsetsResponse)
		for _, t := range q.Topics {
			at := kmsg.NewListOffsetsResponseTopic()
			at.Topic = t.Topic
			for _, p := range t.Partitions {
				ap := kmsg.NewListOffsetsResponseTopicPartition()
				ap.Partition, ap.ErrorCode = p.Partition, code
				at.Partitions = append(at.Partitions, ap)
			}
			a.Topics = append(a.Topics, at)
		}
	case *kmsg.OffsetCommitRequest:
		a := resp.(*kmsg.OffsetCommitResponse)
		for _, t := range q.Topics {
			at := kmsg.NewOffsetCommitResponseTopic()
			at.Topic, at.TopicID = t.Topic, t.TopicID
			for _, p := range t.Partitions {
				ap := kmsg.NewOffsetCommitResponseTopicPartition()
				ap.Partition, ap.ErrorCode = p.Partition, code
				at.Partitions = append(at.Partitions, ap)
			}
			a.Topics = append(a.Topics, at)
		}
	case *kmsg.TxnOffsetCommitRequest:
		a := resp.(*kmsg.TxnOffsetCommitResponse)
		for _, t := range q.Topics {
			at := kmsg.NewTxnOffsetCommitResponseTopic()
			at.Topic = t.Topic
			for _, p := range t.Partitions {
				ap := kmsg.NewTxnOffsetCommitResponseTopicPartition()
				ap.Partition, ap.ErrorCode = p.Partition, code
				at.Partitions = append(at.Partitions, ap)
			}
			a.Topics = append(a.Topics, at)
		}
	case *kmsg.AddPartitionsToTxnRequest:
		a := resp.(*kmsg.AddPartitionsToTxnResponse)
		a.ErrorCode = code // from version 4, which only brokers send
		for _, t := range q.Topics {
			at := kmsg.NewAddPartitionsToTxnResponseTopic()
			at.Topic = t.Topic
			for _, p := range t.Partitions {
				ap := kmsg.NewAddPartitionsToTxnResponseTopicPartition()
				ap.Partition, ap.ErrorCode = p, code
				at.Partitions = append(at.Partitions, ap)
			}
			a.Topics = append(a.Topics, at)
		}
	case *kmsg.OffsetFetchRequest:
		a := resp.(*kmsg.OffsetFetchResponse)
		a.ErrorCode = code // up to version 7
		for _, g := range q.Groups {
			ag := kmsg.NewOffsetFetchResponseGroup()
			ag.Group, ag.ErrorCode = g.Group, code
			a.Groups = append(a.Groups, ag)
		}
	case *kmsg.FindCoordinatorRequest:
		a := resp.(*kmsg.FindCoordinatorResponse)
		// The versions up to 3 have these fields.
		a.ErrorCode = code
		a.NodeID = -1
		a.Port = -1
		for _, key := range q.CoordinatorKeys {
			ac := kmsg.NewFindCoordinatorResponseCoordinator()
			ac.Key = key
			ac.ErrorCode = code
			ac.NodeID = -1
			ac.Port = -1
			a.Coordinators = append(a.Coordinators, ac)
		}
	case *kmsg.CreateTopicsRequest:
		a := resp.(*kmsg.CreateTopicsResponse)
		for _, t := range q.Topics {
			at := kmsg.NewCreateTopicsResponseTopic()
			at.Topic, at.ErrorCode = t.Topic, code
			a.Topics = append(a.Topics, at)
		}
	default: // requests about one thing have one code
		reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").SetInt(int64(code))
	}
	return resp.AppendTo([]byte{}), reaches
}
