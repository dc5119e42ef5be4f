package segment

import (
	"bytes"
	"math"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// protect changes the access to the first page of an index.
func protect(t *testing.T, entries []byte, access int) {
	t.Helper()
	if err := unix.Mprotect(unsafe.Slice(&entries[0], 1), access); err != nil {
		t.Fatal(err)
	}
}

// A page that can be read but not written is what a full disk makes of a shared block. A page that
// cannot be read is an error of the disk.
func TestARefusedStoreIntoAnIndexCostsOnlyItsEntry(t *testing.T) {
	for name, entries := range map[string]func(*files) []byte{
		"offsets": func(f *files) []byte { return f.offsets.View().Entries },
		"times":   func(f *files) []byte { return f.times.View().Entries },
	} {
		t.Run(name, func(t *testing.T) {
			s := newStream(t, worlds(t)[0], nil, true)
			for _, access := range []int{unix.PROT_READ, unix.PROT_READ | unix.PROT_WRITE, unix.PROT_READ} {
				s.add(5000, false)
				s.add(5000, false)
				protect(t, entries(s.open.Load()), access)
			}
			s.add(5000, false)
			s.Seal()
			if _, err := s.Flush(); err != nil {
				t.Fatal(err)
			}
			sealed, err := OpenSealed(s.dir, 0, s.NextOffset(), Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer sealed.Close(false)
			for offset := range s.NextOffset() {
				found, _, err := sealed.OffsetForTime(1000+offset, 0, true)
				if got := sliceBytes(t, sealed, offset, math.MaxInt64, mib, true); err != nil || found.Offset != offset || !bytes.Equal(got, s.want(offset, math.MaxInt64, mib, true)) {
					t.Errorf("offset %d: %d bytes, and by its time %+v: %v", offset, len(got), found, err)
				}
			}

			s = newStream(t, worlds(t)[0], nil, true)
			s.add(5000, false)
			s.add(5000, false)
			protect(t, entries(s.open.Load()), unix.PROT_NONE)
			if err := s.Append(batch(2, 0, 5000, 2000)); err == nil || s.Err() == nil {
				t.Errorf("an append beside an index that cannot be read: %v", err)
			}
		})
	}
}
