package nodecall

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/wire"
)

// Nodes of release 0.4.0 send and expect these bytes.
func TestGoldenFrames(t *testing.T) {
	for _, c := range []struct {
		api  API
		body []byte
		want string
	}{
		{Raft, []byte{9}, "7261 09"},
		{Controller, []byte("{}"), "7262 7b7d"},
		{Stream, nil, "7263"},
		{Forwarded, nil, "7264"},
		{Greeting, nil, "7265"},
		{Backup, nil, "7d01 0000 00000001 ffff"},
		{Report, nil, "7d02 0000 00000000 ffff"},
		{Schemas(LaneSchemaGet), nil, "7d0a 0000 00000000 ffff"},
		{WriteTxnMarkers, nil, "001b 0002 00000000 ffff 00"},
		{AddPartitionsToTxn, nil, "0018 0005 00000000 ffff 00"},
		{ShareState(85, 1), nil, "0055 0001 00000000 ffff 00"},
		{SaslHandshake, nil, "0011 0001 00000000 ffff"},
		{SaslAuthenticate, nil, "0024 0001 00000000 ffff"},
		{Produce, ProduceBody("t", 3, []byte{9}, 5*time.Second),
			"0000 0007 00000000 ffff ffff ffff 00001388 00000001 000174 00000001 00000003 00000001 09"},
		{ListOffsets, ListOffsetsBody([]Partition{{"u", 0}, {"t", 2}, {"t", 1}}), "0002 0001 00000000 0000 ffffffff 00000002 " +
			"000174 00000002 00000001 ffffffffffffffff 00000002 ffffffffffffffff 000175 00000001 00000000 ffffffffffffffff"},
	} {
		if got := hex.EncodeToString(c.api.Frame(c.body)); got != strings.ReplaceAll(c.want, " ", "") {
			t.Errorf("key %d: got %s, want %s", c.api.Key, got, c.want)
		}
	}
}

func TestResponsesOfTheBrokerAreRead(t *testing.T) {
	produced := &wire.ProduceResponse{Topics: []wire.ProduceResponseTopic{
		{Name: "t", Partitions: []wire.ProduceResponsePartition{{ErrorCode: wire.MessageTooLarge}}},
	}}
	if got := ProduceCode(produced.Append(Produce.Version, nil), "t"); got != wire.MessageTooLarge {
		t.Errorf("Produce: %v", got)
	}
	if got := ProduceCode(nil, "t"); got != wire.NetworkException {
		t.Errorf("Produce without a response: %v", got)
	}
	listed := &wire.ListOffsetsResponse{Topics: []wire.ListOffsetsResponseTopic{{Name: "t", Partitions: []wire.ListOffsetsResponsePartition{
		{Index: 1, Offset: 7}, {Index: 2, ErrorCode: wire.NotLeaderOrFollower}, {Index: 3, Offset: 9},
	}}}}
	response, got := listed.Append(ListOffsets.Version, nil), map[Partition]int64{}
	EachOffset(response[:len(response)-1], func(p Partition, offset int64) { got[p] = offset })
	if !maps.Equal(got, map[Partition]int64{{"t", 1}: 7}) {
		t.Errorf("ListOffsets without its last byte: %v", got)
	}
}

func TestExchange(t *testing.T) {
	exchange := func(response string) (string, error) {
		body, err := Exchange(struct {
			io.Reader
			io.Writer
		}{strings.NewReader(response), new(bytes.Buffer)}, Backup, nil, 6)
		return string(body), err
	}
	if body, err := exchange("\x00\x00\x00\x06\x00\x00\x00\x01ok"); body != "ok" || err != nil {
		t.Errorf("a valid response: %q, %v", body, err)
	}
	if _, err := exchange(""); err != io.EOF {
		t.Errorf("no response: %v", err)
	}
	if _, err := exchange("\x00\x00\x00\x06\x00"); err != io.ErrUnexpectedEOF {
		t.Errorf("a part of a response: %v", err)
	}
	if _, err := exchange("\x00\x00\x00\x07"); !errors.As(err, new(*SizeError)) {
		t.Errorf("a large response: %v", err)
	}
	if _, err := exchange("\x00\x00\x00\x04\x00\x00\x00\x02"); err == nil {
		t.Error("another correlation ID is accepted")
	}
}
