package logtable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// maxBytes limits the size of the file, which is read whole.
const maxBytes = 256 << 20

// Table is the open file.
type Table struct {
	File vfs.File
	// WithReserve is for the writes that a start, a stop and a deletion need on a full disk. They
	// need a free block if a copy of the file shares its blocks.
	WithReserve func(write func() error) error

	dirty  atomic.Bool   // there were writes since the last sync
	writes atomic.Uint64 // number of written slots

	syncing sync.Mutex // held during the sync
	// failed is the error of a sync, which is never repeated. It is guarded by syncing.
	failed error

	mu struct {
		sync.Mutex
		header    Header
		sequences []uint32 // sequence numbers of the newest copies, by slot
		free      []int32
		scratch   [CopySize]byte
	}
}

// Open opens or creates the table and returns its contents. known is false if the contents
// cannot be trusted.
func Open(fs vfs.FS, path string) (t *Table, h Header, records map[uint64]Found, known bool, err error) {
	f, err := fs.OpenFile(path, os.O_RDWR|os.O_CREATE|vfs.Own, 0o644)
	if err != nil {
		return nil, h, nil, false, err
	}
	size, err := f.Size()
	if err == nil && size > maxBytes {
		err = fmt.Errorf("%s: %w", path, vfs.ErrLarge)
	}
	if err != nil {
		return nil, h, nil, false, errors.Join(err, f.Close())
	}
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		return nil, h, nil, false, errors.Join(err, f.Close())
	} else {
		b = b[:n]
	}
	if size < SlotsAt {
		// The header alone must be valid, even if no slot has reached the disk.
		if err := f.Truncate(SlotsAt); err != nil {
			return nil, h, nil, false, errors.Join(err, f.Close())
		}
	}
	t = &Table{File: f, WithReserve: func(write func() error) error { return write() }}
	h, records, sequences, known := Parse(b)
	// After a failed sync the page cache may have slots that the disk lacks. They reach it with the
	// next header. A full disk must not prevent the start.
	if h.Lost {
		if _, err := f.WriteAt(b[SlotsAt:], SlotsAt); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
			return nil, h, nil, false, errors.Join(err, f.Close())
		}
	}
	t.mu.header, t.mu.sequences = h, sequences
	used := make([]bool, len(sequences))
	for _, r := range records {
		used[r.Slot] = true
	}
	for slot := len(used) - 1; slot >= 0; slot-- {
		if !used[slot] {
			t.mu.free = append(t.mu.free, int32(slot))
		}
	}
	return t, h, records, known, nil
}

// Header returns the newest header.
func (t *Table) Header() Header {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.header
}

// Writes returns the number of slots that were written since Open.
func (t *Table) Writes() uint64 { return t.writes.Load() }

// Reset removes all slots.
func (t *Table) Reset() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.sequences, t.mu.free = nil, nil
	if err := t.File.Truncate(SlotsAt); err != nil {
		return err
	}
	return t.File.Sync() // the next header makes the slots count
}

// NoteLost sets or clears the header's flag for lost records.
func (t *Table) NoteLost(lost bool) error {
	h := t.Header()
	h.Lost = lost
	return t.WriteHeader(h)
}

// WriteHeader writes and syncs the header.
func (t *Table) WriteHeader(h Header) error {
	t.mu.Lock()
	old := t.mu.header
	h.Sequence = old.Sequence + 1
	t.mu.header = h
	t.mu.Unlock()
	err := t.WithReserve(func() error {
		b := binary.BigEndian.AppendUint64(h.Note.append(h.Encode()), uint64(h.StoppedAt))
		_, err := t.File.WriteAt(b, int64(h.Sequence%2)*HeaderSize)
		return err
	})
	if err != nil {
		t.mu.Lock()
		t.mu.header.Sequence = old.Sequence // as in Write
		t.mu.Unlock()
		return err
	}
	return t.File.Sync()
}

// Allocate returns a free slot for a log.
func (t *Table) Allocate() int32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.mu.free); n > 0 {
		slot := t.mu.free[n-1]
		t.mu.free = t.mu.free[:n-1]
		return slot
	}
	// Each extent of the file costs a request at each sync.
	if at := SlotsAt + int64(len(t.mu.sequences))*SlotSize; at%vfs.Block == 0 {
		vfs.AllocateAhead(t.File, at, iosched.Request-at%iosched.Request)
	}
	t.mu.sequences = append(t.mu.sequences, 0)
	return int32(len(t.mu.sequences) - 1)
}

// Write replaces the record in a slot, without a sync.
func (t *Table) Write(slot int32, r *Record) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.sequences[slot]++
	sequence := t.mu.sequences[slot]
	r.Encode(&t.mu.scratch, sequence)
	t.writes.Add(1)
	_, err := t.File.WriteAt(t.mu.scratch[:], SlotsAt+int64(slot)*SlotSize+int64(sequence%2)*CopySize)
	if err != nil {
		// The write may have damaged this copy. The next one must not go to the other copy, which is
		// the only one that is left.
		t.mu.sequences[slot]--
	}
	t.dirty.Store(true)
	return err
}

// Release frees a slot.
func (t *Table) Release(slot int32) error {
	err := t.WithReserve(func() error { return t.Write(slot, &Record{Snapshot: -1, Oldest: -1}) })
	t.mu.Lock()
	if errors.Is(err, vfs.ErrNoSpace) && t.mu.sequences[slot] == 0 {
		err = nil // the disk never had room for this slot
	}
	t.mu.free = append(t.mu.free, slot)
	t.mu.Unlock()
	return err
}

// Sync makes all writes durable, if there were any. If a sync is already running, it waits for the
// result, because that sync may include writes of this caller.
func (t *Table) Sync() error {
	t.syncing.Lock()
	defer t.syncing.Unlock()
	if t.failed == nil && t.dirty.Swap(false) {
		t.failed = t.File.Sync()
	}
	return t.failed
}
