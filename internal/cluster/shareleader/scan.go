package shareleader

import (
	"io"
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// scanner reads the headers of the batches in a slice. It does not read their records.
type scanner struct {
	slice       vfs.Slice
	next, bound int64               // the slice was read for these offsets
	aborted     []engine.AbortedTxn // aborted transactions, sorted by first offset
	err         error

	open   map[int64]bool // producers inside of an aborted transaction
	firsts []int64        // first offsets of the batches so far

	// window has the bytes of the slice from position from on. One read covers many small batches.
	window [4096]byte
	from   int
	filled int
	legacy [record.HeaderSize]byte
}

var scanners = sync.Pool{New: func() any { return &scanner{open: map[int64]bool{}} }}

func newScanner(got *replica.ReadResult, offset int64) *scanner {
	s := scanners.Get().(*scanner)
	s.slice = got.Slice
	s.next = offset
	s.bound = got.Bound
	s.from = 0
	s.filled = 0
	return s
}

func (s *scanner) free() {
	clear(s.open)
	s.slice = vfs.Slice{}
	s.aborted = s.aborted[:0]
	s.firsts = s.firsts[:0]
	s.err = nil
	scanners.Put(s)
}

// batches returns the whole batches of the slice. It ends at a header that is damaged, and sets
// err.
func (s *scanner) batches(yield func(share.Batch) bool) {
	aborted := s.aborted
	for position, size := 0, 0; s.err == nil && position < s.slice.Length; position += size {
		h := s.header(position, size)
		if h == nil {
			return
		}
		b := share.Batch{First: h.BaseOffset(), Last: h.LastOffset(), Bytes: h.Size(), Hidden: h.Control() || h.Count() == 0}
		if h.Magic() < 2 {
			b.First = s.next // the header does not tell; the client acknowledges missing records as gaps
		}
		// An offset is not covered by the checksum, and a wrong one would archive records.
		if b.Bytes < record.LegacyHeaderSize || b.First > b.Last || b.Last < s.next || b.Last >= s.bound || (position > 0 && b.First < s.next) {
			s.err = wire.CorruptMessage
			return
		}
		if size = b.Bytes; size > s.slice.Length-position {
			return
		}
		for ; len(aborted) > 0 && aborted[0].FirstOffset <= b.Last; aborted = aborted[1:] {
			s.open[aborted[0].ProducerID] = true
		}
		if h.Control() {
			delete(s.open, h.ProducerID())
		} else if h.Transactional() && s.open[h.ProducerID()] {
			b.Hidden = true
		}
		s.next, s.firsts = b.Last+1, append(s.firsts, b.First)
		if !yield(b) {
			return
		}
	}
}

// header returns the header at a position. It returns nil at a header that the slice cuts, and
// after an error. lastSize is the size of the batch before it, or 0.
func (s *scanner) header(position, lastSize int) record.Batch {
	if position+record.HeaderSize > s.from+s.filled {
		buf := s.window[:]
		if lastSize > len(buf)/2 {
			buf = buf[:record.HeaderSize]
		}
		n, err := s.slice.ReadAt(buf, position)
		s.from, s.filled = position, n
		if err != nil && err != io.EOF {
			s.err = err
			return nil
		}
	}
	h := record.Batch(s.window[position-s.from : s.filled])
	switch {
	case len(h) >= record.HeaderSize && h.Magic() == 2:
		return h[:record.HeaderSize]
	case len(h) < record.LegacyHeaderSize || h.Magic() == 2:
		return nil
	}
	h, ok := record.LegacyHeader(h, &s.legacy)
	if !ok {
		s.err = wire.CorruptMessage
		return nil
	}
	return h
}

// split cuts ranges of first deliveries where a batch begins, as soon as they have size records.
func (s *scanner) split(ranges []share.Range, size int64) []share.Range {
	if len(s.firsts) < 2 || size <= 0 {
		return ranges
	}
	out, firsts := make([]share.Range, 0, len(ranges)), s.firsts
	for _, r := range ranges {
		for ; len(firsts) > 0 && firsts[0] <= r.Last; firsts = firsts[1:] {
			if r.Deliveries == 1 && firsts[0]-r.First >= size {
				head := r
				head.Last, r.First = firsts[0]-1, firsts[0]
				out = append(out, head)
			}
		}
		out = append(out, r)
	}
	return out
}
