package sharelink

import (
	"errors"

	"github.com/millrace/millrace/internal/nodecall"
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

// topic is the form of a topic in all requests and responses. P is the type of its partitions.
type topic[P any] = struct {
	TopicID    wire.UUID
	Partitions []P
}

// setTopics gives a message one topic for each run of calls with the same topic.
func setTopics[T ~topic[P], P any](topics *[]T, calls []*Call, partition func(*Call) P) {
	for len(calls) > 0 {
		n := 1
		for n < len(calls) && calls[n].Topic == calls[0].Topic {
			n++
		}
		partitions := make([]P, n)
		for i, c := range calls[:n] {
			partitions[i] = partition(c)
		}
		*topics, calls = append(*topics, T{calls[0].Topic, partitions}), calls[n:]
	}
}

// eachPartition calls f for the partitions of a message.
func eachPartition[T ~topic[P], P any](topics []T, f func(wire.UUID, P)) {
	for i := range topics {
		t := topic[P](topics[i])
		for _, p := range t.Partitions {
			f(t.TopicID, p)
		}
	}
}

// apiOf returns the request with which nodes send an operation.
func apiOf(op share.Op) nodecall.API {
	return nodecall.ShareState(wire.KeyInitializeShareGroupState+int16(op), versionOf(op))
}

// requestBody returns a request to another node.
func requestBody(op share.Op, group string, calls []*Call) []byte {
	version, b := versionOf(op), make([]byte, 0, 128+len(group))
	switch op {
	case share.OpInitialize:
		type partition = wire.InitializeShareGroupStateRequestPartition
		req := wire.InitializeShareGroupStateRequest{GroupID: group}
		setTopics(&req.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index, StateEpoch: c.Arg.StateEpoch, StartOffset: c.Arg.Start}
		})
		return req.Append(version, b)
	case share.OpRead:
		type partition = wire.ReadShareGroupStateRequestPartition
		req := wire.ReadShareGroupStateRequest{GroupID: group}
		setTopics(&req.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index, LeaderEpoch: c.Arg.LeaderEpoch}
		})
		return req.Append(version, b)
	case share.OpWrite:
		type partition = wire.WriteShareGroupStateRequestPartition
		req := wire.WriteShareGroupStateRequest{GroupID: group}
		setTopics(&req.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index, StateEpoch: c.Arg.StateEpoch, LeaderEpoch: c.Arg.LeaderEpoch,
				StartOffset: c.Arg.Start, DeliveryCompleteCount: c.Arg.Complete,
				StateBatches: share.ToBatches[wire.WriteShareGroupStateRequestStateBatch](c.Arg.Ranges)}
		})
		return req.Append(version, b)
	case share.OpDelete:
		type partition = wire.DeleteShareGroupStateRequestPartition
		req := wire.DeleteShareGroupStateRequest{GroupID: group}
		setTopics(&req.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index}
		})
		return req.Append(version, b)
	default:
		type partition = wire.ReadShareGroupStateSummaryRequestPartition
		req := wire.ReadShareGroupStateSummaryRequest{GroupID: group}
		setTopics(&req.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index}
		})
		return req.Append(version, b)
	}
}

// DecodeRequest returns the group and the calls of a request from another node.
func DecodeRequest(op share.Op, version int16, body []byte) (group string, calls []*Call, err error) {
	switch op {
	case share.OpInitialize:
		var req wire.InitializeShareGroupStateRequest
		err = req.Decode(version, body)
		return callsOf(req.GroupID, req.Topics, err, func(p wire.InitializeShareGroupStateRequestPartition) (int32, share.State) {
			return p.Index, share.State{StateEpoch: p.StateEpoch, Start: p.StartOffset}
		})
	case share.OpRead:
		var req wire.ReadShareGroupStateRequest
		err = req.Decode(version, body)
		return callsOf(req.GroupID, req.Topics, err, func(p wire.ReadShareGroupStateRequestPartition) (int32, share.State) {
			return p.Index, share.State{LeaderEpoch: p.LeaderEpoch}
		})
	case share.OpWrite:
		var req wire.WriteShareGroupStateRequest
		err = req.Decode(version, body)
		return callsOf(req.GroupID, req.Topics, err, func(p wire.WriteShareGroupStateRequestPartition) (int32, share.State) {
			return p.Index, share.State{StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, Start: p.StartOffset,
				Complete: p.DeliveryCompleteCount, Ranges: share.FromBatches(p.StateBatches)}
		})
	case share.OpDelete:
		var req wire.DeleteShareGroupStateRequest
		err = req.Decode(version, body)
		return callsOf(req.GroupID, req.Topics, err, func(p wire.DeleteShareGroupStateRequestPartition) (int32, share.State) {
			return p.Index, share.State{}
		})
	default:
		var req wire.ReadShareGroupStateSummaryRequest
		err = req.Decode(version, body)
		return callsOf(req.GroupID, req.Topics, err, func(p wire.ReadShareGroupStateSummaryRequestPartition) (int32, share.State) {
			return p.Index, share.State{}
		})
	}
}

// callsOf returns the results of DecodeRequest. err is the error of the decoder, and argument
// returns the index and the argument of a partition.
func callsOf[T ~topic[P], P any](group string, topics []T, err error, argument func(P) (int32, share.State)) (string, []*Call, error) {
	if err != nil {
		return group, nil, err
	}
	var calls []*Call
	for i := range topics {
		t := topic[P](topics[i])
		// Each call is much larger than its bytes in the request.
		if len(calls)+len(t.Partitions) > callsAtOnce {
			return group, nil, errTooManyCalls
		}
		for _, p := range t.Partitions {
			index, arg := argument(p)
			calls = append(calls, &Call{TopicPartition: share.TopicPartition{Topic: t.TopicID, Index: index}, Arg: arg})
		}
	}
	return group, calls, nil
}

var errTooManyCalls = errors.New("the request names more than 10,000 partitions")

// AppendResponse appends the body of the response with the results of the calls.
func AppendResponse(dst []byte, op share.Op, version int16, calls []*Call) []byte {
	switch op {
	case share.OpInitialize:
		type partition = wire.InitializeShareGroupStateResponsePartition
		var resp wire.InitializeShareGroupStateResponse
		setTopics(&resp.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message)}
		})
		return resp.Append(version, dst)
	case share.OpRead:
		type partition = wire.ReadShareGroupStateResponsePartition
		var resp wire.ReadShareGroupStateResponse
		setTopics(&resp.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message),
				StateEpoch: c.Result.StateEpoch, StartOffset: c.Result.Start,
				StateBatches: share.ToBatches[wire.ReadShareGroupStateResponseStateBatch](c.Result.Ranges)}
		})
		return resp.Append(version, dst)
	case share.OpWrite:
		type partition = wire.WriteShareGroupStateResponsePartition
		var resp wire.WriteShareGroupStateResponse
		setTopics(&resp.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message)}
		})
		return resp.Append(version, dst)
	case share.OpDelete:
		type partition = wire.DeleteShareGroupStateResponsePartition
		var resp wire.DeleteShareGroupStateResponse
		setTopics(&resp.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message)}
		})
		return resp.Append(version, dst)
	default:
		type partition = wire.ReadShareGroupStateSummaryResponsePartition
		var resp wire.ReadShareGroupStateSummaryResponse
		setTopics(&resp.Topics, calls, func(c *Call) partition {
			return partition{Index: c.Index, ErrorCode: c.Code, ErrorMessage: wire.StrOrNull(c.Message),
				StateEpoch: c.Result.StateEpoch, LeaderEpoch: c.Result.LeaderEpoch, StartOffset: c.Result.Start, DeliveryCompleteCount: c.Result.Complete}
		})
		return resp.Append(version, dst)
	}
}

// readResponse sets the results of the calls. response has its header, and is nil after a failure.
// A call without a result gets COORDINATOR_NOT_AVAILABLE.
func readResponse(op share.Op, body []byte, calls []*Call) {
	version := versionOf(op)
	set := func(topic wire.UUID, index int32, code wire.Code, message wire.NullString, result share.State) {
		if len(calls) > 0 && calls[0].TopicPartition == (share.TopicPartition{Topic: topic, Index: index}) {
			calls[0].Result = result
			calls[0].Code = code
			calls[0].Message = message.Value
			calls = calls[1:]
		}
	}
	switch op {
	case share.OpInitialize:
		var resp wire.InitializeShareGroupStateResponse
		if resp.Decode(version, body) != nil {
			break
		}
		eachPartition(resp.Topics, func(id wire.UUID, p wire.InitializeShareGroupStateResponsePartition) {
			set(id, p.Index, p.ErrorCode, p.ErrorMessage, share.State{})
		})
	case share.OpRead:
		var resp wire.ReadShareGroupStateResponse
		if resp.Decode(version, body) != nil {
			break
		}
		eachPartition(resp.Topics, func(id wire.UUID, p wire.ReadShareGroupStateResponsePartition) {
			set(id, p.Index, p.ErrorCode, p.ErrorMessage,
				share.State{StateEpoch: p.StateEpoch, Start: p.StartOffset, Ranges: share.FromBatches(p.StateBatches)})
		})
	case share.OpWrite:
		var resp wire.WriteShareGroupStateResponse
		if resp.Decode(version, body) != nil {
			break
		}
		eachPartition(resp.Topics, func(id wire.UUID, p wire.WriteShareGroupStateResponsePartition) {
			set(id, p.Index, p.ErrorCode, p.ErrorMessage, share.State{})
		})
	case share.OpDelete:
		var resp wire.DeleteShareGroupStateResponse
		if resp.Decode(version, body) != nil {
			break
		}
		eachPartition(resp.Topics, func(id wire.UUID, p wire.DeleteShareGroupStateResponsePartition) {
			set(id, p.Index, p.ErrorCode, p.ErrorMessage, share.State{})
		})
	default:
		var resp wire.ReadShareGroupStateSummaryResponse
		if resp.Decode(version, body) != nil {
			break
		}
		eachPartition(resp.Topics, func(id wire.UUID, p wire.ReadShareGroupStateSummaryResponsePartition) {
			set(id, p.Index, p.ErrorCode, p.ErrorMessage,
				share.State{StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, Start: p.StartOffset, Complete: p.DeliveryCompleteCount})
		})
	}
	fail(calls, wire.CoordinatorNotAvailable)
}
