// Package logtable reads and writes millrace-logs, the table of the logs in a log directory. For each
// log it has a record with two marks: how far the log is durable, and how far it is written. A start
// reads this one file and no partition.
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
package logtable

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

const (
	tableMagic   = 0x4d52_6c74 // "MRlt"
	tableVersion = 1
	HeaderSize   = 512
	HeaderUsed   = 128
	SlotsAt      = 2 * HeaderSize
	CopySize     = 128
	SlotSize     = 2 * CopySize
	maxBootID    = HeaderUsed - 44
	tableMountAt = HeaderUsed - 8 // a longer boot ID takes the place of the mount
	stoppedAt    = HeaderUsed + NoteSize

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

// Record is the record of a log in the table. Offsets are exclusive ends unless they are starts.
type Record struct {
	Key           uint64 // hash of the directory's name; 0: the slot is free
	ID            wire.UUID
	LogStart      int64
	HighWatermark int64
	// Durable is the offset below which everything was synced. If such records are missing, the log
	// is damaged.
	Durable int64
	// Written is the offset below which everything, with its index entries, is at least in the page
	// cache. It is valid as long as the page cache survives; see engine/recover_page_cache.go.
	Written    int64
	Through    int64 // offset of the producer state that Snapshot holds
	Snapshot   int64 // offset in the name of our producers file; -1: no producers
	ActiveBase int64 // base offset of the last segment when the record was written
	ActiveSize int64 // size of the last segment in bytes; only valid if Clean is set
	Size       int64 // size of all segments; only valid if Clean is set
	Oldest     int64 // largest timestamp of the first segment; -1: unknown
	Unstable   int64 // first offset of the oldest unfinished transaction; MaxInt64: none
	// Boot identifies the run of the operating system in which the record was written. 0: unknown.
	Boot                 uint32
	Clean, HasOffsetGaps bool // see the flags
	StartMoved           bool
	hasTail              bool // ActiveSize holds the offset of a ContiguousTail
}

// KeyOf returns the FNV-1a hash of a directory's name, which is never 0.
func KeyOf(dirName string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(dirName) {
		h = (h ^ uint64(dirName[i])) * 1099511628211
	}
	return max(h, 1)
}

// BootTag returns the hash of a boot ID for a slot. It returns 0 for an unknown boot ID, and that
// never counts as the same run.
func BootTag(id string) uint32 {
	if id == "" {
		return 0
	}
	return max(uint32(KeyOf(id)), 1)
}

// Encode writes the copy with a sequence number.
func (r *Record) Encode(dst *[CopySize]byte, sequence uint32) {
	b := dst[:]
	put := func(at int, v int64) { binary.BigEndian.PutUint64(b[at:], uint64(v)) }
	binary.BigEndian.PutUint32(b[4:], sequence)
	binary.BigEndian.PutUint64(b[8:], r.Key)
	copy(b[16:], r.ID[:])
	put(32, r.LogStart)
	put(40, r.HighWatermark)
	put(48, r.Durable)
	put(56, r.Written)
	put(64, r.Through)
	put(72, r.Snapshot)
	put(80, r.ActiveBase)
	put(88, r.encodeActiveSize(sequence))
	put(96, r.Size)
	put(104, r.Oldest)
	var flags uint32
	if r.Clean {
		flags = slotClean
	}
	if r.HasOffsetGaps {
		flags |= slotOffsetGaps
	}
	if r.StartMoved {
		flags |= slotStartMoved
	}
	binary.BigEndian.PutUint32(b[112:], flags)
	binary.BigEndian.PutUint32(b[116:], r.Boot)
	put(120, r.Unstable)
	binary.BigEndian.PutUint32(b, record.CRC32C(b[4:]))
}

// decode reads one copy. ok is false if the copy was never written, is incomplete, or has
// impossible values.
func (r *Record) decode(b []byte) (sequence uint32, ok bool) {
	if binary.BigEndian.Uint32(b) != record.CRC32C(b[4:CopySize]) {
		return 0, false
	}
	get := func(at int) int64 { return int64(binary.BigEndian.Uint64(b[at:])) }
	r.Key = binary.BigEndian.Uint64(b[8:])
	copy(r.ID[:], b[16:])
	r.LogStart = get(32)
	r.HighWatermark = get(40)
	r.Durable = get(48)
	r.Written = get(56)
	r.Through = get(64)
	r.Snapshot = get(72)
	r.ActiveBase = get(80)
	r.Size, r.Oldest = get(96), get(104)
	flags := binary.BigEndian.Uint32(b[112:])
	r.Clean = flags&slotClean != 0
	r.HasOffsetGaps = flags&slotOffsetGaps != 0
	r.StartMoved = flags&slotStartMoved != 0
	r.Boot, r.Unstable = binary.BigEndian.Uint32(b[116:]), get(120)
	sequence = binary.BigEndian.Uint32(b[4:])
	r.decodeActiveSize(get(88), sequence)
	sane := flags&^(slotClean|slotOffsetGaps|slotStartMoved) == 0 && r.LogStart >= 0 && r.Durable >= 0 && r.Written >= r.Durable && r.Through <= r.Written &&
		r.Snapshot >= -1 && r.Through >= -1 && r.Unstable >= 0 && r.ActiveBase >= 0 && r.ActiveSize >= 0 && r.Size >= 0
	return sequence, sane
}

// Header describes the last use of the directory and how it ended.
type Header struct {
	Sequence    uint64
	Starts      uint64 // number of times that the directory was opened
	DirectoryID wire.UUID
	Running     bool // the directory was opened and not closed cleanly since
	Lost        bool // unsynced records may be lost, and the cluster was not told yet
	BootID      string
	Mount       uint64 // identifies the mount of the volume; 0: unknown
	Note        Note
	// StoppedAt is the change time of the log directory at its last clean stop, in ns; 0: unknown.
	StoppedAt int64
}

// Encode returns the header without its note.
func (h *Header) Encode() []byte {
	b := make([]byte, HeaderUsed)
	binary.BigEndian.PutUint32(b, tableMagic)
	binary.BigEndian.PutUint64(b[8:], h.Sequence)
	binary.BigEndian.PutUint64(b[16:], h.Starts)
	copy(b[24:], h.DirectoryID[:])
	binary.BigEndian.PutUint16(b[40:], tableVersion)
	if h.Running {
		b[42] = flagRunning
	}
	if h.Lost {
		b[42] |= flagLost
	}
	boot := h.BootID[:min(len(h.BootID), maxBootID)]
	b[43] = byte(len(boot))
	copy(b[44:], boot)
	if 44+len(boot) <= tableMountAt {
		binary.BigEndian.PutUint64(b[tableMountAt:], h.Mount)
	}
	binary.BigEndian.PutUint32(b[4:], record.CRC32C(b[8:]))
	return b
}

func (h *Header) decode(b []byte) bool {
	if len(b) < HeaderUsed || binary.BigEndian.Uint32(b) != tableMagic || binary.BigEndian.Uint32(b[4:]) != record.CRC32C(b[8:HeaderUsed]) ||
		binary.BigEndian.Uint16(b[40:]) != tableVersion || b[42] > flagRunning|flagLost || b[43] > maxBootID {
		return false
	}
	h.Sequence, h.Starts = binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])
	copy(h.DirectoryID[:], b[24:])
	h.Running, h.Lost = b[42]&flagRunning != 0, b[42]&flagLost != 0
	h.BootID = string(b[44 : 44+int(b[43])])
	if 44+len(h.BootID) <= tableMountAt {
		h.Mount = binary.BigEndian.Uint64(b[tableMountAt:])
	}
	if len(b) >= stoppedAt+8 {
		h.StoppedAt = int64(binary.BigEndian.Uint64(b[stoppedAt:]))
	}
	return true
}

// Found is the record of a log as a start found it.
type Found struct {
	Slot int32
	Record
}

// Parse reads a table. ok is false if there is no valid header. Then the slots are ignored,
// too.
func Parse(b []byte) (h Header, records map[uint64]Found, sequences []uint32, ok bool) {
	if len(b) < SlotsAt {
		return h, nil, nil, false
	}
	var other Header
	ok = h.decode(b[:HeaderSize])
	if other.decode(b[HeaderSize:SlotsAt]) && (!ok || other.Sequence > h.Sequence) {
		h, ok = other, true
	}
	if !ok {
		return h, nil, nil, false
	}
	h.Note = newestNote(b)
	b = b[SlotsAt:]
	n := min((len(b)+SlotSize-1)/SlotSize, math.MaxInt32)
	sequences = make([]uint32, n)
	records = make(map[uint64]Found, n)
	for slot := range n {
		var r [2]Record
		var sequence [2]uint32
		var valid [2]bool
		for i := range 2 {
			if at := slot*SlotSize + i*CopySize; at+CopySize <= len(b) {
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
		if key := r[newer].Key; key != 0 {
			if old, twice := records[key]; !twice || old.Written < r[newer].Written {
				records[key] = Found{int32(slot), r[newer]}
			}
		}
	}
	return h, records, sequences, true
}
