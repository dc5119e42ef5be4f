package engine

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"os"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// The table of logs is the file millrace-logs. For each log it has a record with two marks: how far
// the log is durable, and how far it is written. A start reads this one file and no partition.
//
// Each log has a slot of fixed size, which is overwritten in place without a sync. After kill -9
// the page cache still has the newest record. The table is synced at most once a second, and at a
// clean stop.
//
// A slot has two copies, which are written in turn. The newer one with a valid checksum counts, so
// an incomplete write only brings back the previous record. An old record is never wrong, because
// both marks are lower bounds. A recovery then verifies more than necessary. Only truncation and
// removal lower the marks, and they sync the table before they change the log.
//
// docs/format.md has the layout under "The table of logs".
const (
	tableMagic      = 0x4d52_6c74 // "MRlt"
	tableVersion    = 1
	tableHeaderSize = 512
	tableHeaderUsed = 128
	tableSlots      = 2 * tableHeaderSize
	slotCopy        = 128
	slotSize        = 2 * slotCopy
	maxBootID       = tableHeaderUsed - 44
	tableMountAt    = tableHeaderUsed - 8 // a longer boot ID takes the place of the mount

	flagRunning = 1 // the directory is open, or was not closed cleanly
	// flagLost means that unsynced records may be lost. Versions without this flag reject the
	// header, and recover all logs.
	flagLost = 2
)

// Flags of a slot.
const (
	// slotClean means that the log is closed, its files are flushed and trimmed, and all fields are
	// exact.
	slotClean = 1 << iota
	// slotOffsetGaps means that compaction may have removed offsets, whatever the settings of the
	// topic are now.
	slotOffsetGaps
	slotStartMoved // a request has moved LogStart, and retention has not run since
)

// logRecord is the record of a log in the table. Offsets are exclusive ends unless they are starts.
type logRecord struct {
	key           uint64 // hash of the directory's name; 0: the slot is free
	id            wire.UUID
	logStart      int64
	highWatermark int64
	// durable is the offset below which everything was synced. If such records are missing, the log
	// is damaged.
	durable int64
	// written is the offset below which everything, with its index entries, is at least in the page
	// cache. It is valid as long as the page cache survives; see page_cache.go.
	written    int64
	through    int64 // offset of the producer state that snapshot holds
	snapshot   int64 // offset in the name of our producers file; -1: no producers
	activeBase int64 // base offset of the last segment when the record was written
	activeSize int64 // size of the last segment in bytes; only valid if clean is set
	size       int64 // size of all segments; only valid if clean is set
	oldest     int64 // largest timestamp of the first segment; -1: unknown
	unstable   int64 // first offset of the oldest unfinished transaction; MaxInt64: none
	// boot identifies the run of the operating system in which the record was written. 0: unknown.
	boot                 uint32
	clean, hasOffsetGaps bool // see the flags
	startMoved           bool
	hasTail              bool // activeSize holds the offset of a contiguousTail
}

// keyOf returns the FNV-1a hash of a directory's name, which is never 0.
func keyOf(dirName string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(dirName) {
		h = (h ^ uint64(dirName[i])) * 1099511628211
	}
	return max(h, 1)
}

// bootTag returns the hash of a boot ID for a slot. It returns 0 for an unknown boot ID, and that
// never counts as the same run.
func bootTag(id string) uint32 {
	if id == "" {
		return 0
	}
	return max(uint32(keyOf(id)), 1)
}

func (r *logRecord) encode(dst *[slotCopy]byte, sequence uint32) {
	b := dst[:]
	put := func(at int, v int64) { binary.BigEndian.PutUint64(b[at:], uint64(v)) }
	binary.BigEndian.PutUint32(b[4:], sequence)
	binary.BigEndian.PutUint64(b[8:], r.key)
	copy(b[16:], r.id[:])
	put(32, r.logStart)
	put(40, r.highWatermark)
	put(48, r.durable)
	put(56, r.written)
	put(64, r.through)
	put(72, r.snapshot)
	put(80, r.activeBase)
	put(88, r.encodeActiveSize(sequence))
	put(96, r.size)
	put(104, r.oldest)
	var flags uint32
	if r.clean {
		flags = slotClean
	}
	if r.hasOffsetGaps {
		flags |= slotOffsetGaps
	}
	if r.startMoved {
		flags |= slotStartMoved
	}
	binary.BigEndian.PutUint32(b[112:], flags)
	binary.BigEndian.PutUint32(b[116:], r.boot)
	put(120, r.unstable)
	binary.BigEndian.PutUint32(b, record.CRC32C(b[4:]))
}

// decode reads one copy. ok is false if the copy was never written, is incomplete, or has
// impossible values.
func (r *logRecord) decode(b []byte) (sequence uint32, ok bool) {
	if binary.BigEndian.Uint32(b) != record.CRC32C(b[4:slotCopy]) {
		return 0, false
	}
	get := func(at int) int64 { return int64(binary.BigEndian.Uint64(b[at:])) }
	r.key = binary.BigEndian.Uint64(b[8:])
	copy(r.id[:], b[16:])
	r.logStart = get(32)
	r.highWatermark = get(40)
	r.durable = get(48)
	r.written = get(56)
	r.through = get(64)
	r.snapshot = get(72)
	r.activeBase = get(80)
	r.size, r.oldest = get(96), get(104)
	flags := binary.BigEndian.Uint32(b[112:])
	r.clean = flags&slotClean != 0
	r.hasOffsetGaps = flags&slotOffsetGaps != 0
	r.startMoved = flags&slotStartMoved != 0
	r.boot, r.unstable = binary.BigEndian.Uint32(b[116:]), get(120)
	sequence = binary.BigEndian.Uint32(b[4:])
	r.decodeActiveSize(get(88), sequence)
	sane := flags&^(slotClean|slotOffsetGaps|slotStartMoved) == 0 && r.logStart >= 0 && r.durable >= 0 && r.written >= r.durable && r.through <= r.written &&
		r.snapshot >= -1 && r.through >= -1 && r.unstable >= 0 && r.activeBase >= 0 && r.activeSize >= 0 && r.size >= 0
	return sequence, sane
}

// tableHeader describes the last use of the directory and how it ended.
type tableHeader struct {
	sequence    uint64
	starts      uint64 // number of times that the directory was opened
	directoryID wire.UUID
	running     bool // the directory was opened and not closed cleanly since
	lost        bool // unsynced records may be lost, and the cluster was not told yet
	bootID      string
	mount       uint64 // see mountOf; 0: unknown
	note        tableNote
}

func (h *tableHeader) encode() []byte {
	b := make([]byte, tableHeaderUsed)
	binary.BigEndian.PutUint32(b, tableMagic)
	binary.BigEndian.PutUint64(b[8:], h.sequence)
	binary.BigEndian.PutUint64(b[16:], h.starts)
	copy(b[24:], h.directoryID[:])
	binary.BigEndian.PutUint16(b[40:], tableVersion)
	if h.running {
		b[42] = flagRunning
	}
	if h.lost {
		b[42] |= flagLost
	}
	boot := h.bootID[:min(len(h.bootID), maxBootID)]
	b[43] = byte(len(boot))
	copy(b[44:], boot)
	if 44+len(boot) <= tableMountAt {
		binary.BigEndian.PutUint64(b[tableMountAt:], h.mount)
	}
	binary.BigEndian.PutUint32(b[4:], record.CRC32C(b[8:]))
	return b
}

func (h *tableHeader) decode(b []byte) bool {
	if len(b) < tableHeaderUsed || binary.BigEndian.Uint32(b) != tableMagic || binary.BigEndian.Uint32(b[4:]) != record.CRC32C(b[8:tableHeaderUsed]) ||
		binary.BigEndian.Uint16(b[40:]) != tableVersion || b[42] > flagRunning|flagLost || b[43] > maxBootID {
		return false
	}
	h.sequence, h.starts = binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])
	copy(h.directoryID[:], b[24:])
	h.running, h.lost = b[42]&flagRunning != 0, b[42]&flagLost != 0
	h.bootID = string(b[44 : 44+int(b[43])])
	if 44+len(h.bootID) <= tableMountAt {
		h.mount = binary.BigEndian.Uint64(b[tableMountAt:])
	}
	return true
}

// found is the record of a log as a start found it.
type found struct {
	slot int32
	logRecord
}

// parseTable reads a table. ok is false if there is no valid header. Then the slots are ignored,
// too.
func parseTable(b []byte) (h tableHeader, records map[uint64]found, sequences []uint32, ok bool) {
	if len(b) < tableSlots {
		return h, nil, nil, false
	}
	var other tableHeader
	ok = h.decode(b[:tableHeaderSize])
	if other.decode(b[tableHeaderSize:tableSlots]) && (!ok || other.sequence > h.sequence) {
		h, ok = other, true
	}
	if !ok {
		return h, nil, nil, false
	}
	h.note = newestNote(b)
	b = b[tableSlots:]
	n := min((len(b)+slotSize-1)/slotSize, math.MaxInt32)
	sequences = make([]uint32, n)
	records = make(map[uint64]found, n)
	for slot := range n {
		var r [2]logRecord
		var sequence [2]uint32
		var valid [2]bool
		for i := range 2 {
			if at := slot*slotSize + i*slotCopy; at+slotCopy <= len(b) {
				sequence[i], valid[i] = r[i].decode(b[at:])
			}
		}
		newer := 0
		if valid[1] && (!valid[0] || int32(sequence[1]-sequence[0]) > 0) {
			newer = 1
		}
		if !valid[newer] {
			continue
		}
		sequences[slot] = sequence[newer]
		if key := r[newer].key; key != 0 {
			if old, twice := records[key]; !twice || old.written < r[newer].written {
				records[key] = found{int32(slot), r[newer]}
			}
		}
	}
	return h, records, sequences, true
}

// table is the open file.
type table struct {
	file vfs.File
	// withReserve is for the writes that a start, a stop and a deletion need on a full disk. They
	// need a free block if a copy of the file shares its blocks.
	withReserve func(write func() error) error

	dirty  atomic.Bool   // there were writes since the last sync
	writes atomic.Uint64 // number of written slots

	syncing sync.Mutex // held during the sync
	// failed is the error of a sync, which is never repeated. It is guarded by syncing.
	failed error

	mu struct {
		sync.Mutex
		header    tableHeader
		sequences []uint32 // sequence numbers of the newest copies, by slot
		free      []int32
		scratch   [slotCopy]byte
	}
}

// openTable opens or creates the table and returns its contents. known is false if the contents
// cannot be trusted.
func openTable(fs vfs.FS, path string) (t *table, h tableHeader, records map[uint64]found, known bool, err error) {
	f, err := fs.OpenFile(path, os.O_RDWR|os.O_CREATE|vfs.Own, 0o644)
	if err != nil {
		return nil, h, nil, false, err
	}
	size, err := f.Size()
	if err == nil && size > maxSmallFile {
		err = fmt.Errorf("%s: %w", path, vfs.ErrLarge)
	}
	if err != nil {
		return nil, h, nil, false, closeAfter(f, err)
	}
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		return nil, h, nil, false, closeAfter(f, err)
	} else {
		b = b[:n]
	}
	if size < tableSlots {
		// The header alone must be valid, even if no slot has reached the disk.
		if err := f.Truncate(tableSlots); err != nil {
			return nil, h, nil, false, closeAfter(f, err)
		}
	}
	t = &table{file: f, withReserve: func(write func() error) error { return write() }}
	h, records, sequences, known := parseTable(b)
	t.mu.header, t.mu.sequences = h, sequences
	used := make([]bool, len(sequences))
	for _, r := range records {
		used[r.slot] = true
	}
	for slot := len(used) - 1; slot >= 0; slot-- {
		if !used[slot] {
			t.mu.free = append(t.mu.free, int32(slot))
		}
	}
	return t, h, records, known, nil
}

func closeAfter(f vfs.File, err error) error {
	_ = f.Close() // the first error is returned
	return err
}

// reset removes all slots.
func (t *table) reset() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.sequences, t.mu.free = nil, nil
	if err := t.file.Truncate(tableSlots); err != nil {
		return err
	}
	return t.file.Sync() // the next header makes the slots count
}

// noteLost sets or clears the header's flag for lost records.
func (t *table) noteLost(lost bool) error {
	t.mu.Lock()
	h := t.mu.header
	t.mu.Unlock()
	h.lost = lost
	return t.writeHeader(h)
}

// writeHeader writes and syncs the header.
func (t *table) writeHeader(h tableHeader) error {
	t.mu.Lock()
	old := t.mu.header
	h.sequence = old.sequence + 1
	t.mu.header = h
	t.mu.Unlock()
	err := t.withReserve(func() error {
		_, err := t.file.WriteAt(h.note.append(h.encode()), int64(h.sequence%2)*tableHeaderSize)
		return err
	})
	if err != nil {
		t.mu.Lock()
		t.mu.header.sequence = old.sequence // as in write
		t.mu.Unlock()
		return err
	}
	return t.file.Sync()
}

// allocate returns a free slot for a log.
func (t *table) allocate() int32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.mu.free); n > 0 {
		slot := t.mu.free[n-1]
		t.mu.free = t.mu.free[:n-1]
		return slot
	}
	// Each extent of the file costs a request at each sync.
	if at := tableSlots + int64(len(t.mu.sequences))*slotSize; at%vfs.Block == 0 {
		vfs.AllocateAhead(t.file, at, iosched.Request-at%iosched.Request)
	}
	t.mu.sequences = append(t.mu.sequences, 0)
	return int32(len(t.mu.sequences) - 1)
}

// write replaces the record in a slot, without a sync.
func (t *table) write(slot int32, r *logRecord) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.sequences[slot]++
	sequence := t.mu.sequences[slot]
	r.encode(&t.mu.scratch, sequence)
	t.writes.Add(1)
	_, err := t.file.WriteAt(t.mu.scratch[:], tableSlots+int64(slot)*slotSize+int64(sequence%2)*slotCopy)
	if err != nil {
		// The write may have damaged this copy. The next one must not go to the other copy, which is
		// the only one that is left.
		t.mu.sequences[slot]--
	}
	t.dirty.Store(true)
	return err
}

// release frees a slot.
func (t *table) release(slot int32) error {
	err := t.withReserve(func() error { return t.write(slot, &logRecord{snapshot: -1, oldest: -1}) })
	t.mu.Lock()
	if isFull(err) && t.mu.sequences[slot] == 0 {
		err = nil // the disk never had room for this slot
	}
	t.mu.free = append(t.mu.free, slot)
	t.mu.Unlock()
	return err
}

// sync makes all writes durable, if there were any. If a sync is already running, it waits for the
// result, because that sync may include writes of this caller.
func (t *table) sync() error {
	t.syncing.Lock()
	defer t.syncing.Unlock()
	if t.failed == nil && t.dirty.Swap(false) {
		t.failed = t.file.Sync()
	}
	return t.failed
}
