package fuzz

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"reflect"

	"github.com/millrace/millrace/wire/record"
)

// LegacyDecode reads message sets of formats 0 and 1 as a log reader does. The records must be the
// same as in the batch of format 2 that they are converted to.
func LegacyDecode(t T, p []byte) {
	defer budget(t, len(p), 64<<20)()
	limits := record.Limits{MaxRaw: 1 << 20}
	var upgrader record.Upgrader
	for rest := p; ; {
		b, after, err := record.NextLegacy(rest)
		if err != nil {
			if err != io.EOF && err != io.ErrUnexpectedEOF && err != record.ErrBatch {
				t.Fatal(err)
			}
			return
		}
		if len(b)+len(after) != len(rest) || cap(b) != len(b) || b.Magic() > 1 {
			t.Fatalf("entry of %d, rest of %d in %d bytes", len(b), len(after), len(rest))
		}
		rest = after
		binary.BigEndian.PutUint32(b[12:], crc32.ChecksumIEEE(b[16:]))
		must(t, b.CheckSum())
		h, ok := record.LegacyHeader(b, new([record.HeaderSize]byte))
		if !ok || h.Size() != len(b) || h.LastOffset() != b.LastOffset() || h.MaxTimestamp() != b.MaxTimestamp() || h.Magic() != b.Magic() {
			t.Fatalf("header %x of %x", h, b)
		}
		if exact := b.Header(limits); exact.LastOffset() != b.LastOffset() || exact.BaseOffset() > b.LastOffset() {
			t.Fatalf("offsets %d to %d of an entry at %d", exact.BaseOffset(), exact.LastOffset(), b.LastOffset())
		}
		var records []record.Record
		err = b.Iterate(limits, func(r record.Record) error {
			r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
			records = append(records, r)
			return nil
		})
		checkError(t, err)
		_, upgraded, uerr := upgrader.Append(nil, b, limits)
		checkError(t, uerr)
		if uerr != nil {
			continue // offsets that go back, for example, can be read, but not stored in a batch
		}
		if err != nil {
			t.Fatalf("upgraded, yet %v", err)
		}
		if err := upgraded.CheckHeader(); err != nil || upgraded.LastOffset() != records[len(records)-1].Offset {
			t.Fatalf("upgraded to a batch up to offset %d: %v", upgraded.LastOffset(), err)
		}
		i := 0
		if err := upgraded.Iterate(record.Limits{}, func(r record.Record) error {
			r.Headers = nil
			if !reflect.DeepEqual(r, records[i]) {
				t.Fatalf("record %d is %+v, want %+v", i, r, records[i])
			}
			i++
			return nil
		}); err != nil || i != len(records) {
			t.Fatalf("%d of %d records, %v", i, len(records), err)
		}
	}
}
