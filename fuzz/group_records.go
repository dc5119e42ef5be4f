package fuzz

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/storage/topicrecords"
)

// GroupRecord replays any record of __consumer_offsets. If the coordinator accepts it, kmsg must
// read it, too. After kmsg has encoded it again, it must have the same effect. A refused record
// must change nothing.
func GroupRecord(t T, key, value []byte) {
	defer budget(t, len(key)+len(value), 4<<20)()
	fresh := func() *group.Shard {
		s := group.New(group.Options{})
		must(t, s.Replay([]byte{0, 1, 0, 1, 'g', 0, 1, 't', 0, 0, 0, 9}, append([]byte{0, 3}, make([]byte, 22)...)))
		return s
	}
	_ = group.Record{Key: key, Value: value}.String()
	s := fresh()
	untouched := s.String()
	if err := s.Replay(key, value); err != nil {
		if s.String() != untouched {
			t.Fatalf("%x %x is refused (%v) and makes\n%s", key, value, err, s)
		}
		return
	}
	var again []byte
	switch {
	case key[0] == 0 && key[1] <= 1:
		var v kmsg.OffsetCommitValue
		if err := v.ReadFrom(value); err != nil {
			t.Fatalf("%x is an offset here, and not elsewhere: %v", value, err)
		}
		again = v.AppendTo(nil)
	case key[0] == 0 && key[1] == 2:
		var v kmsg.GroupMetadataValue
		if err := v.ReadFrom(value); err != nil {
			t.Fatalf("%x is a group here, and not elsewhere: %v", value, err)
		}
		again = v.AppendTo(nil)
	case key[0] == 0 && key[1] <= byte(topicrecords.TypeStreamsTopology): // a key of a consumer, share or streams group
		again = value
	default:
		if s.String() != untouched {
			t.Fatalf("%x is skipped and makes\n%s", key, s)
		}
		return
	}
	other := fresh()
	if err := other.Replay(bytes.Clone(key), again); err != nil || other.String() != s.String() {
		t.Fatalf("%x is\n%safter another codec (%v)\n%s", value, s, err, other)
	}
	s.Loaded(5000)
	s.Advance(1 << 40)
	s.Expire(1 << 40)
	if s.Deadline() != -1 {
		t.Fatalf("something is planned for ever:\n%s", s)
	}
}
