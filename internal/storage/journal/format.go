package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// The files of the journal hold writes, and each write holds entries. docs/format.md has their
// layouts under "The journal".
const (
	Prefix          = "millrace-journal-"
	magic           = 0x4d52_6a67 // "MRjg"
	writeHeaderSize = 48
	entryHeader     = 60
	runStep         = 1 << 32
)

// Name returns the name of a journal file.
func Name(number uint64) string { return fmt.Sprintf("%s%016x", Prefix, number) }

func parseName(name string) (number uint64, ok bool) {
	digits, ok := strings.CutPrefix(name, Prefix)
	if !ok || len(digits) != 16 {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 16, 64)
	return number, err == nil
}

// Kind is the kind of an entry.
type Kind byte

// These are the kinds.
const (
	Records Kind = 1 + iota
	// Void means that all earlier entries of this log are void.
	Void
)

// Entry is the part of a write that belongs to one log.
type Entry struct {
	Kind      Kind
	Topic     string
	ID        wire.UUID
	Partition int32
	Base      int64 // base offset of the segment that holds the batches
	Synced    int64 // the files of the log were synced up to here when the entry was written
	// From and To are the offsets before the first batch and behind the last one. Compaction may
	// have removed offsets between them.
	From, To int64
	Batches  []byte // batches as in the log file
}

// append writes an entry, and leaves size bytes at the end for the batches.
func (e *Entry) append(dst []byte, size int) []byte {
	at, length := len(dst), entryHeader+len(e.Topic)+size
	dst = extend(dst, length)
	b := dst[at:]
	binary.BigEndian.PutUint32(b, uint32(length))
	b[4] = byte(e.Kind)
	b[5] = byte(len(e.Topic))
	b[6] = 0
	b[7] = 0
	copy(b[8:], e.ID[:])
	binary.BigEndian.PutUint32(b[24:], uint32(e.Partition))
	for i, v := range [...]int64{e.Base, e.Synced, e.From, e.To} {
		binary.BigEndian.PutUint64(b[28+8*i:], uint64(v))
	}
	copy(b[entryHeader:], e.Topic)
	return dst
}

// extend makes b longer by n bytes, whose contents are undefined. Direct access needs the address
// of the buffer to be a multiple of a block.
func extend(b []byte, n int) []byte {
	if len(b)+n > cap(b) {
		grown := vfs.AlignedBuffer(max(2*cap(b), len(b)+n))
		b = grown[:copy(grown, b)]
	}
	return b[:len(b)+n]
}

var errEntry = errors.New("journal: invalid entry")

// next reads the first entry of b and returns the rest.
func (e *Entry) next(b []byte) (rest []byte, err error) {
	if len(b) < entryHeader {
		return nil, errEntry
	}
	length, name := binary.BigEndian.Uint32(b), int(b[5])
	if int64(length) > int64(len(b)) || int(length) < entryHeader+name {
		return nil, errEntry
	}
	*e = Entry{Kind: Kind(b[4]), Partition: int32(binary.BigEndian.Uint32(b[24:])), Topic: string(b[entryHeader : entryHeader+name])}
	copy(e.ID[:], b[8:])
	for i, v := range [...]*int64{&e.Base, &e.Synced, &e.From, &e.To} {
		*v = int64(binary.BigEndian.Uint64(b[28+8*i:]))
	}
	e.Batches = b[entryHeader+name : length : length]
	if e.Topic == "" || e.Partition < 0 || strings.ContainsAny(e.Topic, "/\x00") || (e.Kind != Records && e.Kind != Void) ||
		(e.Kind == Records && (e.Base < 0 || e.From < e.Base || e.To <= e.From || e.Synced < 0 || len(e.Batches) == 0)) {
		return nil, errEntry
	}
	return b[length:], nil
}

// Encode returns a complete write with the given entries.
func Encode(sequence, settled uint64, directory wire.UUID, entries ...Entry) []byte {
	b := extend(nil, writeHeaderSize)
	for _, e := range entries {
		b = e.append(b, len(e.Batches))
		copy(b[len(b)-len(e.Batches):], e.Batches)
	}
	return endWrite(b, header{sequence, settled, directory, 0})
}

// header has the fields of a write that do not follow from its entries.
type header struct {
	sequence, settled uint64
	directory         wire.UUID
	fileSize          int64 // shows a file that was truncated; 0: not stated
}

// endWrite completes a write that begins with room for its header, and fills the last block with
// zeros.
func endWrite(b []byte, h header) []byte {
	length := len(b)
	b = extend(b, -length&(vfs.Block-1))
	clear(b[length:])
	sealWrite(b[:length], h)
	return b
}

// stateUnfinished notes in the first entry of a write how many writes before it are not durable yet.
func stateUnfinished(b []byte, count int) {
	binary.BigEndian.PutUint16(b[writeHeaderSize+6:], uint16(count))
}

// sealWrite fills in the header of the journal write b.
func sealWrite(b []byte, h header) {
	binary.BigEndian.PutUint32(b, magic)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)))
	binary.BigEndian.PutUint32(b[12:], uint32(min(h.fileSize, math.MaxUint32)))
	binary.BigEndian.PutUint64(b[16:], h.sequence)
	binary.BigEndian.PutUint64(b[24:], h.settled)
	copy(b[32:], h.directory[:])
	binary.BigEndian.PutUint32(b[4:], record.CRC32C(b[8:]))
}

// storedWrite is a write to the journal as read from a file.
type storedWrite struct {
	sequence, settled uint64
	at                int64 // position in the file
	size              int   // size, including the zeros at the end
	entries           []byte
}

// durableTo returns the last write that was durable when this one began, or 0 if its process had
// finished none. The first write of a process has the sequence 1 or a multiple of runStep.
func (w storedWrite) durableTo() uint64 {
	unfinished := uint64(0)
	if len(w.entries) >= entryHeader {
		unfinished = uint64(binary.BigEndian.Uint16(w.entries[6:]))
	}
	if w.sequence%runStep <= unfinished {
		return 0
	}
	return w.sequence - 1 - unfinished
}

// parseWrite reads the write at the start of b. ok is false if there is no complete write of this
// directory.
func parseWrite(b []byte, directory wire.UUID) (w storedWrite, ok bool) {
	if len(b) < writeHeaderSize || binary.BigEndian.Uint32(b) != magic || wire.UUID(b[32:48]) != directory {
		return w, false
	}
	length := binary.BigEndian.Uint32(b[8:])
	if int64(length) > int64(len(b)) || length < writeHeaderSize || binary.BigEndian.Uint32(b[4:]) != record.CRC32C(b[8:length]) {
		return w, false
	}
	w.sequence, w.settled = binary.BigEndian.Uint64(b[16:]), binary.BigEndian.Uint64(b[24:])
	w.size = min((int(length)+vfs.Block-1)/vfs.Block*vfs.Block, len(b))
	w.entries = b[writeHeaderSize:length]
	return w, w.sequence > 0
}

// writeScanner reads the writes of a journal file.
type writeScanner struct {
	file      io.ReaderAt
	directory wire.UUID
	size      int64
	buf       []byte // bytes of the file from position from on
	from      int64
}

// largestWrite is the largest write that a recovery reads. Earlier releases have the same limit.
const largestWrite = mostWrite + 24<<10

// bytes returns the part of the file from at on that is needed to parse a write there.
func (s *writeScanner) bytes(at int64) ([]byte, error) {
	need := min(largestWrite, s.size-at)
	if at < s.from || at+need > s.from+int64(len(s.buf)) {
		if s.buf == nil {
			s.buf = make([]byte, min(2*largestWrite, s.size))
		}
		n, err := s.file.ReadAt(s.buf[:min(int64(cap(s.buf)), s.size-at)], at)
		if err != nil && err != io.EOF {
			return nil, err
		}
		s.buf, s.from = s.buf[:n], at
	}
	return s.buf[at-s.from:], nil
}

// each calls fn for the writes at the start of the file, and returns the sequence of the last one.
// Complete writes may follow closely after the end. They are of an earlier round, or a write before
// them is damaged or was in flight at a power cut. behind is the largest sequence that they call
// durable; 0: none. The entries are valid during the call.
func (s *writeScanner) each(fn func(w storedWrite) error) (last, behind uint64, err error) {
	at := int64(0)
	for at < s.size {
		b, err := s.bytes(at)
		if err != nil {
			return last, 0, err
		}
		w, ok := parseWrite(b, s.directory)
		if !ok || (last != 0 && w.sequence != last+1) {
			break
		}
		w.at = at
		if err := fn(w); err != nil {
			return last, 0, err
		}
		last = w.sequence
		at += int64(w.size)
	}
	for end := min(at+mostRunning*largestWrite+vfs.Block, s.size); at < end; at += vfs.Block {
		b, err := s.bytes(at)
		if err != nil {
			return last, 0, err
		}
		if w, ok := parseWrite(b, s.directory); ok {
			behind = max(behind, w.durableTo())
		}
	}
	return last, behind, nil
}
