package fuzz

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/wire/record"
)

// RemoteIndex decodes any index of a segment in a bucket, whose checksum it sets itself. A valid
// index must be encoded to the same bytes, and the next upload must be able to begin with it.
func RemoteIndex(t T, b []byte) {
	defer budget(t, len(b), 4<<20)()
	if b = bytes.Clone(b); len(b) >= 12 {
		binary.BigEndian.PutUint32(b[8:], record.CRC32C(b[12:]))
	}
	x, err := remote.ParseIndex(b)
	if err != nil {
		mustBeDamage(t, err)
		return
	}
	if again := x.Append(nil); !bytes.Equal(again, b) {
		t.Fatalf("%x is encoded as %x", b, again)
	}
	for i, p := range x.Parts {
		if x.Find(p.Base) != i || x.Find(p.End-1) != i {
			t.Fatalf("the offsets of part %d are found in the parts %d and %d: %+v", i, x.Find(p.Base), x.Find(p.End-1), x.Parts)
		}
	}
	remote.NewBuilder(x.End, 1, x).Open()
}

// mustBeDamage checks that a reader of the bucket would not repeat a download for ever.
func mustBeDamage(t T, err error) {
	if err != nil && !errors.Is(err, remote.ErrDamaged) {
		t.Helper()
		t.Fatalf("the error is not one of damage: %v", err)
	}
}

// RemotePart reads any bytes as a part whose entry in the index has the right size and checksum. A
// valid part must have a batch for each offset below its end. A search by time must end.
func RemotePart(t T, data []byte, end, offset, timestamp int64) {
	defer budget(t, len(data), 64<<20)()
	found, ok, err := remote.FindTime(data, timestamp, offset, record.Limits{})
	if !record.IsTooLarge(err) {
		mustBeDamage(t, err)
	}
	if ok && (found.Offset < offset || found.Timestamp < timestamp) {
		t.Fatalf("the search for the time %d from offset %d finds %+v", timestamp, offset, found)
	}
	_, _, err = remote.Locate(data, offset)
	mustBeDamage(t, err)
	part := remote.Part{End: end, Size: int32(len(data)), Sum: record.CRC32C(data)}
	outline, err := part.Check(data)
	mustBeDamage(t, err)
	if err != nil || offset < 0 || offset >= end {
		return
	}
	from, length := outline.Window(offset)
	position, size, err := remote.Locate(data[from:from+length], offset)
	must(t, err)
	wantPosition, wantSize, err := remote.Locate(data, offset)
	must(t, err)
	if position += from; position != wantPosition || size != wantSize || position+size > len(data) {
		t.Fatalf("offset %d is in %d bytes at %d, and a search from the start finds %d bytes at %d", offset, size, position, wantSize, wantPosition)
	}
	if outline.EndAt(position+1) <= offset || outline.BatchAfter(position+1) < position+size {
		t.Fatalf("the batch with offset %d ends at offset %d and position %d", offset, outline.EndAt(position+1), outline.BatchAfter(position+1))
	}
}
