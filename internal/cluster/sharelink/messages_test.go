package sharelink

import (
	"reflect"
	"testing"

	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

func TestEachRequestAndResponseReachesTheOtherNode(t *testing.T) {
	ranges := []share.Range{{First: 5, Last: 6, State: share.Archived, Deliveries: 7}}
	for op, c := range map[share.Op]struct{ arg, result share.State }{
		share.OpInitialize: {arg: share.State{StateEpoch: 1, Start: 3}},
		share.OpRead:       {share.State{LeaderEpoch: 2}, share.State{StateEpoch: 1, Start: 3, Ranges: ranges}},
		share.OpWrite:      {arg: share.State{StateEpoch: 1, LeaderEpoch: 2, Start: 3, Complete: 4, Ranges: ranges}},
		share.OpDelete:     {},
		share.OpSummarize:  {result: share.State{StateEpoch: 1, LeaderEpoch: 2, Start: 3, Complete: 4}},
	} {
		var sent []*Call
		for i, topic := range []byte{1, 1, 2, 1} {
			sent = append(sent, &Call{TopicPartition: share.TopicPartition{Topic: wire.UUID{topic}, Index: int32(i)}, Arg: c.arg})
		}
		header, body, err := wire.DecodeHeader(apiOf(op).Frame(requestBody(op, "g", sent)))
		if err != nil || OpOf(header.Key) != op {
			t.Fatalf("op %d: %+v, %v", op, header, err)
		}
		group, received, err := DecodeRequest(op, header.Version, body)
		if err != nil || group != "g" || !reflect.DeepEqual(received, sent) {
			t.Fatalf("op %d: %q, %+v, %v", op, group, received, err)
		}
		for _, call := range received {
			call.Result = c.result
		}
		received[2].Code, received[2].Message = wire.FencedStateEpoch, "why"
		response := AppendResponse(nil, op, header.Version, received)
		readResponse(op, response, sent)
		if !reflect.DeepEqual(sent, received) {
			t.Errorf("op %d: the results are %+v", op, sent)
		}
		for _, cut := range [][]byte{nil, response[:len(response)/2]} {
			readResponse(op, cut, sent)
			if !sent[0].Retriable() || !sent[3].Retriable() {
				t.Errorf("op %d: a lost response gives %v", op, sent[0].Code)
			}
		}
	}
}
