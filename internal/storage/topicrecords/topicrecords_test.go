package topicrecords

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
)

// The size of a tagged field takes two bytes from 128 on, so its content moves by more than one.
func TestLargeTaggedField(t *testing.T) {
	want := PartitionChangeRecord{Partition: 1, ISR: make([]int32, 40), Leader: 7, RecoveryState: -1}
	want.ISR[0], want.ISR[39] = -5, 9
	b := want.Append(2, nil)
	if tags := b[20:]; !bytes.HasPrefix(tags, []byte{2, 0, 0xa1, 0x01, 41, 0xff}) { // count, tag, size 161, length
		t.Errorf("the tagged fields are %x", tags)
	}
	var got PartitionChangeRecord
	if rest, err := got.Decode(2, append(b, 0xee)); err != nil || len(rest) != 1 || !reflect.DeepEqual(got, want) {
		t.Errorf("read as %+v with the rest %x: %v", got, rest, err)
	}
	for n := range b {
		if _, err := got.Decode(2, b[:n]); !errors.Is(err, ErrShort) {
			t.Errorf("%d of %d bytes: %v", n, len(b), err)
		}
	}
}

func TestUnknownTagsAreSkippedAndAnyStringIsRead(t *testing.T) {
	var got FeatureLevelRecord
	rest, err := got.Decode(0, []byte{2, 0xff, 0, 3, 1, 9, 2, 0xaa, 0xbb})
	if want := (FeatureLevelRecord{Name: "\xff", Level: 3}); err != nil || len(rest) != 0 || got != want {
		t.Errorf("read as %+v with the rest %x: %v", got, rest, err)
	}
}
