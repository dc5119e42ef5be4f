package index

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/vfs"
)

// Aborted is one aborted transaction of a segment. Entries ascend by LastOffset.
type Aborted struct {
	ProducerID  int64
	FirstOffset int64 // first offset of the transaction in this partition
	LastOffset  int64 // offset of its abort marker
	LastStable  int64 // the last stable offset when the marker was written
}

// Append appends the entry in the format of the file.
func (a Aborted) Append(dst []byte) []byte {
	dst = append(dst, 0, 0) // version
	for _, v := range [4]int64{a.ProducerID, a.FirstOffset, a.LastOffset, a.LastStable} {
		dst = binary.BigEndian.AppendUint64(dst, uint64(v))
	}
	return dst
}

func parseAborted(e []byte) (Aborted, error) {
	if v := binary.BigEndian.Uint16(e); v != 0 {
		return Aborted{}, fmt.Errorf("version %d", v)
	}
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(e[2+8*i:])) }
	return Aborted{at(0), at(1), at(2), at(3)}, nil
}

// Txn is the transaction index of a segment, in memory and on disk, with one entry for each aborted
// transaction. Appended entries stay in memory until Flush, which also creates the file. Any
// goroutine may call its methods.
type Txn struct {
	fs   vfs.FS
	path string

	mu struct {
		sync.Mutex
		entries []Aborted
		written int  // entries that are in the file
		rewrite bool // the file has more than entries[:written]
		synced  int  // entries that are durable; -1: the file may have been cut since
	}
	flushing sync.Mutex // held during file access; taken before mu
}

// NewTxn returns an empty transaction index for a segment that has no such file.
func NewTxn(fs vfs.FS, path string) *Txn { return &Txn{fs: vfs.OrOS(fs), path: path} }

// OpenTxn reads a transaction index. A missing file is an empty index, so the owner must find out
// whether it is complete. An impossible entry is an error, after which the owner rebuilds the index
// from the log.
func OpenTxn(fs vfs.FS, path string) (*Txn, error) {
	t := NewTxn(fs, path)
	b, err := readWhole(fs, path)
	if err != nil {
		return t, err
	}
	if b != nil {
		t.mu.synced = -1 // an earlier Txn may have cut the file without a sync
	}
	t.mu.rewrite = len(b)%TxnEntrySize != 0
	for i := 0; len(b) >= TxnEntrySize; i, b = i+1, b[TxnEntrySize:] {
		a, err := parseAborted(b)
		if err == nil && (a.FirstOffset < 0 || a.FirstOffset >= a.LastOffset || (i > 0 && a.LastOffset <= t.mu.entries[i-1].LastOffset)) {
			// all zeros are impossible, too, because a marker follows its transaction
			err = fmt.Errorf("%+v cannot be", a)
		}
		if err != nil {
			t.mu.rewrite = true
			t.mu.written = i
			return t, fmt.Errorf("%s: entry %d: %w", path, i, err)
		}
		t.mu.entries = append(t.mu.entries, a)
	}
	t.mu.written = len(t.mu.entries)
	return t, nil
}

// Renamed tells the index the new path of its file.
func (t *Txn) Renamed(path string) {
	t.flushing.Lock()
	defer t.flushing.Unlock()
	t.path = path
}

// Append adds an entry in memory.
func (t *Txn) Append(a Aborted) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.mu.entries); n > 0 && a.LastOffset <= t.mu.entries[n-1].LastOffset {
		panic(fmt.Sprintf("index: aborted transaction %+v after %+v", a, t.mu.entries[n-1]))
	}
	t.mu.entries = append(t.mu.entries, a)
}

// TruncateTo drops the entries whose marker has the given offset or a larger one. TruncateTo(0)
// drops all. It waits for a running Flush.
func (t *Txn) TruncateTo(offset int64) {
	t.flushing.Lock()
	defer t.flushing.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	n := len(t.mu.entries)
	for n > 0 && t.mu.entries[n-1].LastOffset >= offset {
		n--
	}
	// All may have returned the old array, so the next Append copies it.
	t.mu.entries = t.mu.entries[:n:n]
	if t.mu.written > n {
		// The shorter file is not durable either.
		t.mu.written = n
		t.mu.synced = -1
		t.mu.rewrite = true
	}
}

// ReplaceBelow puts other entries in the place of those whose marker is below offset. The next
// Flush writes the whole file again. It waits for a running Flush.
func (t *Txn) ReplaceBelow(offset int64, entries []Aborted) {
	t.flushing.Lock()
	defer t.flushing.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	later := t.mu.entries
	for len(later) > 0 && later[0].LastOffset < offset {
		later = later[1:]
	}
	t.mu.entries = slices.Concat(entries, later)
	t.mu.written = 0
	t.mu.synced = -1
	t.mu.rewrite = true
}

// All returns the entries. The caller must not change them.
func (t *Txn) All() []Aborted {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.entries[:len(t.mu.entries):len(t.mu.entries)]
}

// Flush writes the entries that are only in memory. With sync it makes them durable. It blocks.
func (t *Txn) Flush(sync bool) error {
	t.flushing.Lock()
	defer t.flushing.Unlock()
	t.mu.Lock()
	entries := t.mu.entries
	from := t.mu.written
	rewrite := t.mu.rewrite
	synced := t.mu.synced
	t.mu.Unlock()
	if len(entries) == from && !rewrite && (!sync || synced == len(entries)) {
		return nil
	}
	h, err := t.fs.OpenFile(t.path, os.O_RDWR|os.O_CREATE|vfs.Own, 0o644)
	if err != nil {
		return err
	}
	defer h.Close()
	if rewrite {
		if err := h.Truncate(int64(from) * TxnEntrySize); err != nil {
			return err
		}
	}
	var b []byte
	for _, a := range entries[from:] {
		b = a.Append(b)
	}
	if _, err := h.WriteAt(b, int64(from)*TxnEntrySize); err != nil {
		return err
	}
	if sync {
		if err := h.Sync(); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.written, t.mu.rewrite = len(entries), false
	if sync {
		t.mu.synced = len(entries)
	}
	return nil
}
