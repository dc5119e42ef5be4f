package topicrecords

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write testdata/group-records.golden anew")

type layout interface {
	Append(version int16, dst []byte) []byte
	Decode(version int16, b []byte) (rest []byte, err error)
}

// Kafka's classes have written records of each type, in which the values count up. Each record is
// encoded again to the same bytes. The golden file shows which field has got which value.
func TestGroupRecordsOfKafka(t *testing.T) {
	group, member := new(GroupMetadataKey), new(GroupMemberKey)
	layouts := map[string]map[int16][2]layout{
		"group": {
			TypeConsumerGroup:       {group, new(ConsumerGroupMetadataValue)},
			TypeConsumerPartitions:  {group, new(ConsumerGroupPartitionMetadataValue)},
			TypeConsumerMember:      {member, new(ConsumerGroupMemberValue)},
			TypeConsumerTargetEpoch: {group, new(TargetAssignmentMetadataValue)},
			TypeConsumerTarget:      {member, new(TargetAssignmentValue)},
			TypeConsumerAssignment:  {member, new(ConsumerGroupAssignmentValue)},
			TypeConsumerRegex:       {new(ConsumerGroupRegexKey), new(ConsumerGroupRegexValue)},
			TypeShareMember:         {member, new(ShareGroupMemberValue)},
			TypeShareGroup:          {group, new(ShareGroupMetadataValue)},
			TypeShareTargetEpoch:    {group, new(TargetAssignmentMetadataValue)},
			TypeShareTarget:         {member, new(TargetAssignmentValue)},
			TypeShareAssignment:     {member, new(ShareGroupAssignmentValue)},
			TypeSharePartitions:     {group, new(ShareGroupPartitionsValue)},
			TypeStreamsGroup:        {group, new(StreamsGroupMetadataValue)},
			TypeStreamsMember:       {member, new(StreamsGroupMemberValue)},
			TypeStreamsTargetEpoch:  {group, new(TargetAssignmentMetadataValue)},
			TypeStreamsTarget:       {member, new(StreamsGroupTargetValue)},
			TypeStreamsAssignment:   {member, new(StreamsGroupAssignmentValue)},
			TypeStreamsTopology:     {group, new(StreamsGroupTopologyValue)},
		},
		"share": {
			TypeShareSnapshot: {new(ShareStateKey), new(ShareSnapshotValue)},
			TypeShareUpdate:   {new(ShareStateKey), new(ShareUpdateValue)},
		},
	}
	samples, err := os.ReadFile("testdata/group-records-4.4.0.txt")
	if err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	for line := range strings.Lines(string(samples)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var coordinator string
		var parts [2][]byte // key and value
		if _, err := fmt.Sscanf(line, "%s %x %x", &coordinator, &parts[0], &parts[1]); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		recordType, _, _ := CutInt16(parts[0])
		pair, known := layouts[coordinator][recordType]
		if !known {
			t.Fatalf("the %s coordinator has no type %d", coordinator, recordType)
		}
		for i, into := range pair {
			b := parts[i][2:]
			if _, err := into.Decode(0, b[:len(b)-1]); !errors.Is(err, ErrShort) {
				t.Errorf("%T without its last byte: %v", into, err)
			}
			_, err := into.Decode(0, b)
			if again := into.Append(0, nil); err != nil || !bytes.Equal(again, b) {
				t.Errorf("%T: %v\n got %x\nwant %x", into, err, again, b)
			}
		}
		text, err := json.Marshal(pair)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&got, "%s %d %s\n", coordinator, recordType, text)
	}
	const golden = "testdata/group-records.golden"
	if *rewrite {
		if err := os.WriteFile(golden, got.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("%s differs (-rewrite writes it): %v\n%s", golden, err, &got)
	}
}
