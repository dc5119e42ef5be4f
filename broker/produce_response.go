package broker

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// respond sends the response and returns the produce to the pool. It runs on any goroutine.
func (s *produce) respond() {
	c := s.c
	s.count()
	if !s.refusedNothing() {
		s.noteRefusals()
	}
	if s.req.Acks == 0 && s.refusedNothing() {
		s.free()
		c.drop()
		return
	}
	if s.req.Acks == 0 {
		// An acks=0 request has no response that could carry the error. Kafka closes the
		// connection, too, so that the client refreshes its metadata.
		err := s.firstError()
		s.free()
		c.fail(fmt.Errorf("produce with acks=0: %w", err))
		return
	}
	s.resp.Default()
	s.resp.ThrottleTimeMs = s.throttle
	i := 0
	for t := range s.req.Topics {
		from := &s.req.Topics[t]
		rt := s.resp.AddTopic()
		rt.TopicID = from.TopicID
		for j := range from.Partitions {
			it := &s.items[i]
			i++
			rt.Name = from.Name
			if it.topic != nil {
				rt.Name = it.topic.Name // the frame may be reused already
			}
			rp := rt.AddPartition()
			rp.Index = from.Partitions[j].Index
			if it.err != nil {
				s.explain(rp, it)
				continue
			}
			rp.BaseOffset = it.appended.BaseOffset
			rp.LogAppendTimeMs = it.appended.LogAppendTime
			rp.LogStartOffset = it.appended.LogStart
		}
	}
	r := c.begin()
	r.Buf = s.resp.Append(c.header.Version, r.Buf)
	s.free()
	c.send()
}

// explain writes the error of an item into the response.
func (s *produce) explain(rp *wire.ProduceResponsePartition, it *produceItem) {
	rp.BaseOffset = -1
	if rp.ErrorCode = codeOf(it.err); rp.ErrorCode == wire.KafkaStorageError && s.c.header.Version <= 3 {
		// Older clients do not know the code and would not retry.
		rp.ErrorCode = wire.NotLeaderOrFollower
	}
	rp.ErrorMessage = wire.StrOrNull(messageOf(it.err))
	if rp.ErrorCode == wire.MessageTooLarge && it.topic != nil && it.topic.Config().IsFenced() {
		rp.ErrorMessage = wire.StrOrNull("The topic has moved to another cluster, whose link has fenced it here. Produce to that cluster.")
	}
	// Kafka finds these errors when it appends to the log, and its response then has the log start.
	switch rp.ErrorCode {
	case wire.InvalidRecord, wire.InvalidTimestamp, wire.OutOfOrderSequenceNumber, wire.InvalidProducerEpoch, wire.InvalidTxnState:
		if it.config != nil {
			rp.LogStartOffset = it.p.LogStart()
		}
	}
	if check, ok := errors.AsType[*record.CheckError](it.err); ok && len(check.Records) > 0 {
		explainRecords(rp, it, check)
	}
	if rp.ErrorCode != wire.NotLeaderOrFollower || it.topic == nil {
		return
	}
	if h, ok := s.n.leaderOf(it.topic, rp.Index, s.c.conn); ok {
		rp.CurrentLeader = &wire.ProduceResponseLeader{LeaderID: h.id, LeaderEpoch: h.epoch}
		for _, e := range s.resp.NodeEndpoints {
			if e.NodeID == h.id {
				return
			}
		}
		if h.host != "" {
			s.resp.NodeEndpoints = append(s.resp.NodeEndpoints, wire.ProduceResponseNodeEndpoint{
				NodeID: h.id, Host: h.host, Port: h.port, Rack: wire.StrOrNull(h.rack),
			})
		}
	}
}

// explainRecords lists the records for which the batch was refused. The texts are Kafka's.
func explainRecords(rp *wire.ProduceResponsePartition, it *produceItem, check *record.CheckError) {
	for _, r := range check.Records {
		if r.MissingKey() {
			r.Reason = fmt.Sprintf("%s in topic partition %s-%d", r.Reason, it.topic.Name, it.p.Index)
		}
		rp.RecordErrors = append(rp.RecordErrors, wire.ProduceResponseRecordError{BatchIndex: r.Index, BatchIndexErrorMessage: wire.Str(r.Reason)})
	}
	if rp.ErrorCode != wire.InvalidRecord {
		return
	}
	var first []string
	for _, r := range rp.RecordErrors[:min(3, len(rp.RecordErrors))] {
		first = append(first, fmt.Sprintf("RecordError(batchIndex=%d, message='%s')", r.BatchIndex, r.BatchIndexErrorMessage.Value))
	}
	rp.ErrorMessage = wire.Str(fmt.Sprintf("%s due to %d record errors in total, and only showing the first three errors at most: [%s]",
		check.Reason, len(rp.RecordErrors), strings.Join(first, ", ")))
}

func (s *produce) refusedNothing() bool { return s.firstError() == nil }

func (s *produce) firstError() error {
	for i := range s.items {
		if s.items[i].err != nil {
			return s.items[i].err
		}
	}
	return nil
}
