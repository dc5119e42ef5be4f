package index

import (
	"bytes"
	"errors"
	"os"
	"slices"

	"github.com/millrace/millrace/internal/vfs"
)

// An index in memory has no file. It serves readers while the disk has no room for the file. Widen
// makes room for more entries. Trim, Sync and Warm do nothing.

// OffsetsInMemory returns an index in memory with a copy of the entries.
func OffsetsInMemory(x Offsets) *OffsetFile {
	f := &OffsetFile{}
	f.hold(x.Base, OffsetEntrySize, x.Entries)
	return f
}

// TimesInMemory returns a time index in memory with a copy of the entries.
func TimesInMemory(x Times) *TimeFile {
	f := &TimeFile{}
	f.hold(x.Base, TimeEntrySize, x.Entries)
	return f
}

func (f *file) hold(base int64, entrySize int, entries []byte) {
	f.inMemory = true
	f.base = base
	f.entrySize = entrySize
	f.b, f.limit = bytes.Clone(entries), len(entries)/entrySize
	f.n.Store(int32(f.limit))
	f.room.Store(int32(f.limit))
}

func (f *file) widenInMemory(entries int) {
	if entries <= f.limit {
		return
	}
	size := entries * f.entrySize
	f.b, f.limit = slices.Grow(f.b, size-len(f.b))[:size], entries
	f.room.Store(int32(entries))
}

// WriteEntries makes the entries the whole content of an index file, without a sync. It needs no
// free space if the file begins with them. It blocks.
func WriteEntries(fs vfs.FS, path string, entries []byte) error {
	old, err := readWhole(fs, path)
	if err != nil {
		return err
	}
	if len(old) > 0 && bytes.Equal(old, entries) {
		return nil
	}
	h, err := vfs.OrOS(fs).OpenFile(path, os.O_RDWR|os.O_CREATE|vfs.Own, 0o644)
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(old, entries) {
		_, err = h.WriteAt(entries, 0)
	}
	if err == nil && len(old) > len(entries) {
		err = h.Truncate(int64(len(entries)))
	}
	return errors.Join(err, h.Close())
}
