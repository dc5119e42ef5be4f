package sharelink

import (
	"encoding/binary"
	"errors"
	"iter"

	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// The five APIs have the same form: a group, its topics, and their partitions. A response has the
// order of its request.

// OpOf returns the request of an API key from 83 to 87.
func OpOf(key int16) share.Op { return share.Op(key - wire.KeyInitializeShareGroupState) }

// versionOf returns the version in which nodes send a request.
func versionOf(op share.Op) int16 {
	if op == share.OpWrite || op == share.OpSummarize {
		return 1
	}
	return 0
}

// byTopic returns the runs of calls with the same topic.
func byTopic(calls []*Call) iter.Seq2[wire.UUID, []*Call] {
	return func(yield func(wire.UUID, []*Call) bool) {
		for from, to := 0, 0; from < len(calls); from = to {
			for to < len(calls) && calls[to].Topic == calls[from].Topic {
				to++
			}
			if !yield(calls[from].Topic, calls[from:to]) {
				return
			}
		}
	}
}

// convert returns the result of f for each call.
func convert[P any](calls []*Call, f func(c *Call) P) []P {
	out := make([]P, len(calls))
	for i, c := range calls {
		out[i] = f(c)
	}
	return out
}

// requestFrame returns a request to another node. A connection matches responses by their order,
// so the correlation ID is always 0.
func requestFrame(op share.Op, group string, calls []*Call) []byte {
	version := versionOf(op)
	b := binary.BigEndian.AppendUint16(make([]byte, 0, 128+len(group)), uint16(wire.KeyInitializeShareGroupState)+uint16(op))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	b = append(b, 0, 0, 0, 0, 255, 255, 0) // correlation ID, no client ID, no tags
	switch op {
	case share.OpInitialize:
		type partition = wire.InitializeShareGroupStateRequestPartition
		req := wire.InitializeShareGroupStateRequest{GroupID: group}
		for id, calls := range byTopic(calls) {
			req.Topics = append(req.Topics, wire.InitializeShareGroupStateRequestTopic{TopicID: id, Partitions: convert(calls, func(c *Call) partition {
				return partition{Index: c.Index, StateEpoch: c.Arg.StateEpoch, StartOffset: c.Arg.Start}
			})})
		}
		return req.Append(version, b)
	case share.OpRead:
		type partition = wire.ReadShareGroupStateRequestPartition
		req := wire.ReadShareGroupStateRequest{GroupID: group}
		for id, calls := range byTopic(calls) {
			req.Topics = append(req.Topics, wire.ReadShareGroupStateRequestTopic{TopicID: id, Partitions: convert(calls, func(c *Call) partition {
				return partition{Index: c.Index, LeaderEpoch: c.Arg.LeaderEpoch}
			})})
		}
		return req.Append(version, b)
	case share.OpWrite:
		type partition = wire.WriteShareGroupStateRequestPartition
		req := wire.WriteShareGroupStateRequest{GroupID: group}
		for id, calls := range byTopic(calls) {
			req.Topics = append(req.Topics, wire.WriteShareGroupStateRequestTopic{TopicID: id, Partitions: convert(calls, func(c *Call) partition {
				return partition{Index: c.Index, StateEpoch: c.Arg.StateEpoch, LeaderEpoch: c.Arg.LeaderEpoch,
					StartOffset: c.Arg.Start, DeliveryCompleteCount: c.Arg.Complete, StateBatches: share.ToBatches[wire.WriteShareGroupStateRequestStateBatch](c.Arg.Ranges)}
			})})
		}
		return req.Append(version, b)
	case share.OpDelete:
		type partition = wire.DeleteShareGroupStateRequestPartition
		req := wire.DeleteShareGroupStateRequest{GroupID: group}
		for id, calls := range byTopic(calls) {
			req.Topics = append(req.Topics, wire.DeleteShareGroupStateRequestTopic{TopicID: id, Partitions: convert(calls, func(c *Call) partition {
				return partition{Index: c.Index}
			})})
		}
		return req.Append(version, b)
	default:
		type partition = wire.ReadShareGroupStateSummaryRequestPartition
		req := wire.ReadShareGroupStateSummaryRequest{GroupID: group}
		for id, calls := range byTopic(calls) {
			req.Topics = append(req.Topics, wire.ReadShareGroupStateSummaryRequestTopic{TopicID: id, Partitions: convert(calls, func(c *Call) partition {
				return partition{Index: c.Index}
			})})
		}
		return req.Append(version, b)
	}
}

// DecodeRequest returns the group and the calls of a request from another node.
func DecodeRequest(op share.Op, version int16, body []byte) (group string, calls []*Call, err error) {
	add := func(topic wire.UUID, index int32, arg share.State) {
		calls = append(calls, &Call{TopicPartition: share.TopicPartition{Topic: topic, Index: index}, Arg: arg})
	}
	count := 0
	// fits limits the memory of the calls, each of which is much larger than its bytes in the
	// request.
	fits := func(partitions int) bool {
		if count += partitions; count > callsAtOnce && err == nil {
			err = errTooManyCalls
		}
		return err == nil
	}
	switch op {
	case share.OpInitialize:
		var req wire.InitializeShareGroupStateRequest
		err = req.Decode(version, body)
		group = req.GroupID
		for _, t := range req.Topics {
			if !fits(len(t.Partitions)) {
				break
			}
			for _, p := range t.Partitions {
				add(t.TopicID, p.Index, share.State{StateEpoch: p.StateEpoch, Start: p.StartOffset})
			}
		}
	case share.OpRead:
		var req wire.ReadShareGroupStateRequest
		err = req.Decode(version, body)
		group = req.GroupID
		for _, t := range req.Topics {
			if !fits(len(t.Partitions)) {
				break
			}
			for _, p := range t.Partitions {
				add(t.TopicID, p.Index, share.State{LeaderEpoch: p.LeaderEpoch})
			}
		}
	case share.OpWrite:
		var req wire.WriteShareGroupStateRequest
		err = req.Decode(version, body)
		group = req.GroupID
		for _, t := range req.Topics {
			if !fits(len(t.Partitions)) {
				break
			}
			for _, p := range t.Partitions {
				add(t.TopicID, p.Index, share.State{StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, Start: p.StartOffset,
					Complete: p.DeliveryCompleteCount, Ranges: share.FromBatches(p.StateBatches)})
			}
		}
	case share.OpDelete:
		var req wire.DeleteShareGroupStateRequest
		err = req.Decode(version, body)
		group = req.GroupID
		for _, t := range req.Topics {
			if !fits(len(t.Partitions)) {
				break
			}
			for _, p := range t.Partitions {
				add(t.TopicID, p.Index, share.State{})
			}
		}
	default:
		var req wire.ReadShareGroupStateSummaryRequest
		err = req.Decode(version, body)
		group = req.GroupID
		for _, t := range req.Topics {
			if !fits(len(t.Partitions)) {
				break
			}
			for _, p := range t.Partitions {
				add(t.TopicID, p.Index, share.State{})
			}
		}
	}
	return group, calls, err
}

var errTooManyCalls = errors.New("the request names more than 10,000 partitions")

// AppendResponse appends the body of the response with the results of the calls.
func AppendResponse(dst []byte, op share.Op, version int16, calls []*Call) []byte {
	switch op {
	case share.OpInitialize:
		type partition = wire.InitializeShareGroupStateResponsePartition
		var resp wire.InitializeShareGroupStateResponse
		for id, calls := range byTopic(calls) {
			t := resp.AddTopic()
			t.TopicID, t.Partitions = id, convert(calls, func(c *Call) partition {
				return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message)}
			})
		}
		return resp.Append(version, dst)
	case share.OpRead:
		type partition = wire.ReadShareGroupStateResponsePartition
		var resp wire.ReadShareGroupStateResponse
		for id, calls := range byTopic(calls) {
			t := resp.AddTopic()
			t.TopicID, t.Partitions = id, convert(calls, func(c *Call) partition {
				return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message),
					StateEpoch: c.Result.StateEpoch, StartOffset: c.Result.Start,
					StateBatches: share.ToBatches[wire.ReadShareGroupStateResponseStateBatch](c.Result.Ranges)}
			})
		}
		return resp.Append(version, dst)
	case share.OpWrite:
		type partition = wire.WriteShareGroupStateResponsePartition
		var resp wire.WriteShareGroupStateResponse
		for id, calls := range byTopic(calls) {
			t := resp.AddTopic()
			t.TopicID, t.Partitions = id, convert(calls, func(c *Call) partition {
				return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message)}
			})
		}
		return resp.Append(version, dst)
	case share.OpDelete:
		type partition = wire.DeleteShareGroupStateResponsePartition
		var resp wire.DeleteShareGroupStateResponse
		for id, calls := range byTopic(calls) {
			t := resp.AddTopic()
			t.TopicID, t.Partitions = id, convert(calls, func(c *Call) partition {
				return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message)}
			})
		}
		return resp.Append(version, dst)
	default:
		type partition = wire.ReadShareGroupStateSummaryResponsePartition
		var resp wire.ReadShareGroupStateSummaryResponse
		for id, calls := range byTopic(calls) {
			t := resp.AddTopic()
			t.TopicID, t.Partitions = id, convert(calls, func(c *Call) partition {
				return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message),
					StateEpoch: c.Result.StateEpoch, LeaderEpoch: c.Result.LeaderEpoch, StartOffset: c.Result.Start, DeliveryCompleteCount: c.Result.Complete}
			})
		}
		return resp.Append(version, dst)
	}
}

// readResponse sets the results of the calls. response has its header, and is nil after a failure.
// A call without a result gets COORDINATOR_NOT_AVAILABLE.
func readResponse(op share.Op, response []byte, calls []*Call) {
	const header = 4 + 1 // correlation ID, no tags
	version, body := versionOf(op), response[min(header, len(response)):]
	set := func(topic wire.UUID, index int32, code wire.Code, message wire.NullString, result share.State) {
		if len(calls) > 0 && calls[0].TopicPartition == (share.TopicPartition{Topic: topic, Index: index}) {
			calls[0].Result, calls[0].Code, calls[0].Message = result, code, message.Value
			calls = calls[1:]
		}
	}
	switch op {
	case share.OpInitialize:
		var resp wire.InitializeShareGroupStateResponse
		if resp.Decode(version, body) != nil {
			break
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				set(t.TopicID, p.Index, p.ErrorCode, p.ErrorMessage, share.State{})
			}
		}
	case share.OpRead:
		var resp wire.ReadShareGroupStateResponse
		if resp.Decode(version, body) != nil {
			break
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				set(t.TopicID, p.Index, p.ErrorCode, p.ErrorMessage, share.State{StateEpoch: p.StateEpoch, Start: p.StartOffset, Ranges: share.FromBatches(p.StateBatches)})
			}
		}
	case share.OpWrite:
		var resp wire.WriteShareGroupStateResponse
		if resp.Decode(version, body) != nil {
			break
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				set(t.TopicID, p.Index, p.ErrorCode, p.ErrorMessage, share.State{})
			}
		}
	case share.OpDelete:
		var resp wire.DeleteShareGroupStateResponse
		if resp.Decode(version, body) != nil {
			break
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				set(t.TopicID, p.Index, p.ErrorCode, p.ErrorMessage, share.State{})
			}
		}
	default:
		var resp wire.ReadShareGroupStateSummaryResponse
		if resp.Decode(version, body) != nil {
			break
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				set(t.TopicID, p.Index, p.ErrorCode, p.ErrorMessage, share.State{StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, Start: p.StartOffset, Complete: p.DeliveryCompleteCount})
			}
		}
	}
	fail(calls, wire.CoordinatorNotAvailable)
}
