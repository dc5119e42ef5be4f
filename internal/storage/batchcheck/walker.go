package batchcheck

import (
	"errors"
	"io"

	"github.com/millrace/millrace/wire/record"
)

const (
	window = 256 << 10 // bytes of one read
	// provenRun is the length of a run of batches that cannot lie inside a record. It is above the
	// default of message.max.bytes.
	provenRun = 2 << 20
	// largeBatch is the size above which a length must lead to another header before memory is
	// allocated for it.
	largeBatch = 4 << 20
)

// ErrNoBatch is the cause of damage whose bytes do not begin with a batch.
var ErrNoBatch = errors.New("no whole batch begins here")

// Walker reads the good batches of a log file in order, also those behind damage.
type Walker struct {
	File     io.ReaderAt // missing bytes count as damage
	Size     int64       // bytes that were written to the file
	Offsets  Range       // offsets that the file may have
	Epochs   Epochs
	Position int64 // where the next batch begins

	before   Header // the last good batch
	inDoubt  bool   // the last batch has overlapped the next one, and either may be wrong
	buf      []byte
	bufferAt int64
	err      error // error of File
}

// Step is a good batch, and the damage directly before it.
type Step struct {
	Header Header // unknown at the end of the file
	// Batch is Raw, or a header for an entry of format 0 or 1. Both are valid until the next step.
	Batch record.Batch
	Raw   []byte

	// Skipped has the offsets between the last good batch and this one, or the end of the file.
	Skipped Range
	// DamagedBytes lie directly before the batch. Cause tells what is wrong with the first ones.
	DamagedBytes int64
	Cause        error
}

// Next returns the next step. The last one has no batch.
func (w *Walker) Next() (s Step, err error) {
	w.before.Next = max(w.before.Next, w.Offsets.From)
	s.Skipped = Range{w.before.Next, w.Offsets.To}
	start := w.Position
	for w.Position < w.Size && w.err == nil {
		cause := w.read(&s, w.Position > start)
		if cause == nil {
			s.Skipped.To, s.DamagedBytes = s.Header.Base, w.Position-start
			w.before = s.Header
			w.Position += int64(len(s.Raw))
			return s, w.err
		}
		if s.Cause == nil {
			s.Cause = cause
		}
		w.skip()
	}
	s.DamagedBytes = w.Position - start
	return s, w.err
}

// read fills s with the batch at Position, if that is good.
func (w *Walker) read(s *Step, followsDamage bool) error {
	inDoubt := w.inDoubt
	w.inDoubt = false
	h, size := w.header(w.Position)
	if !h.Known || w.Position+size > w.Size {
		return ErrNoBatch
	}
	if size > largeBatch && !w.isBoundary(w.Position+size) {
		return ErrNoBatch
	}
	p := w.bytes(w.Position, size+record.HeaderSize)
	after, _ := w.header(w.Position + size)
	b, raw, _, err := Next(p[:size])
	if err != nil {
		return err
	}
	if err := h.Fits(w.before, after, w.Offsets.To, w.Epochs); err != nil {
		w.inDoubt = h.Base >= w.before.Next && h.Next <= w.Offsets.To && h.Overlaps(after)
		return err
	}
	// A batch that leaves no offset for the damaged bytes may have lost its base offset with them.
	if followsDamage && h.Base == w.before.Next && b.Magic() == 2 && h.Next != w.Offsets.To && h.Next != after.Base {
		return ErrNoBatch
	}
	if inDoubt && after.Known && h.Next != after.Base {
		return ErrNoBatch
	}
	h.Base = max(b.BaseOffset(), w.before.Next) // the header of an old entry has only its last offset
	s.Header = h
	s.Batch, s.Raw = b, raw
	return nil
}

// skip moves Position from a damaged batch to the next place where a batch may begin.
func (w *Walker) skip() {
	if h, size := w.header(w.Position); h.Known && w.Position+size <= w.Size && w.isBoundary(w.Position+size) {
		w.Position += size
		return
	}
	for w.Position++; w.Position < w.Size && w.err == nil; w.Position++ {
		if p := w.bytes(w.Position, record.HeaderSize); len(p) < record.HeaderSize || record.Batch(p).Magic() != 2 {
			continue
		}
		h, size := w.header(w.Position)
		if !h.Known || h.Base < w.before.Next || h.Next > w.Offsets.To || w.Position+size > w.Size {
			continue
		}
		if w.beginsRun(w.Position) {
			return
		}
	}
}

func (w *Walker) isBoundary(position int64) bool {
	h, _ := w.header(position)
	return h.Known || position == w.Size
}

// beginsRun reports whether headers follow each other from a position to the end of the file, or
// for provenRun bytes. So a batch in the value of a record is not taken for one of the log.
func (w *Walker) beginsRun(position int64) bool {
	for at := position; at < min(position+provenRun, w.Size); {
		h, size := w.header(at)
		if !h.Known {
			return false
		}
		at += size
	}
	return true
}

// header returns the place and the size of the batch at a position, if the bytes look like one.
func (w *Walker) header(position int64) (Header, int64) {
	b := record.Batch(w.bytes(position, record.HeaderSize))
	switch {
	case len(b) < record.LegacyHeaderSize:
		return Header{}, 0
	case b.Magic() == 0 || b.Magic() == 1:
		var ok bool
		if b, ok = record.LegacyHeader(b, new([record.HeaderSize]byte)); !ok {
			return Header{}, 0
		}
	case b.Magic() != 2 || len(b) < record.HeaderSize || b.Size() < record.HeaderSize:
		return Header{}, 0
	}
	return HeaderOf(b), int64(b.Size())
}

// bytes returns n bytes from a position on, or fewer at Size. They are valid until a call for other
// bytes.
func (w *Walker) bytes(position, n int64) []byte {
	if n = min(n, w.Size-position); n <= 0 {
		return nil
	}
	if position < w.bufferAt || position+n > w.bufferAt+int64(len(w.buf)) {
		size := min(max(n, window), w.Size-position)
		if int64(cap(w.buf)) < size {
			w.buf = make([]byte, size)
		}
		w.buf, w.bufferAt = w.buf[:size], position
		w.fill()
	}
	return w.buf[position-w.bufferAt:][:n]
}

// fill reads the buffer. Bytes behind the end of the file become zeros.
func (w *Walker) fill() {
	n, err := w.File.ReadAt(w.buf, w.bufferAt)
	if err != nil && err != io.EOF {
		w.err = err
	}
	clear(w.buf[n:])
}
