package segment

import (
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/wire/record"
)

// errInvalid means that the bytes are not a batch. errShort means that the file ends inside a
// batch.
var (
	errInvalid = errors.New("not a valid batch")
	errShort   = fmt.Errorf("%w: cut short", errInvalid)
)

// scanner reads whole batches one after the other.
type scanner struct {
	log      io.ReaderAt
	position int64 // position of the next batch in the file
	size     int64 // end of the part to read
	buf      []byte
	from     int // position of the next batch in buf
	chunk    int // bytes per read; 0: scanBuffer

	raw    []byte // the last batch as stored in the file, in any format
	header [record.HeaderSize]byte
}

const scanBuffer = 256 << 10

// Scanner scans segments and keeps its buffer between them. The zero value is ready to use.
type Scanner struct {
	// Chunk is the number of bytes per read; 0: 256 KiB. A larger batch is still read whole.
	Chunk int
	buf   []byte
	raw   []byte
}

// Legacy returns the entry of format 0 or 1 for which the callback of Scan got a header. It is
// valid during the callback.
func (sn *Scanner) Legacy() record.LegacyBatch { return sn.raw }

// next returns the next batch, which is valid until the following call. It checks only the size and
// the format.
//
// For an entry of format 0 or 1 it returns the header that record.LegacyHeader makes, and raw is
// the entry. The error is io.EOF at the end, and wraps errInvalid if there is no whole batch.
func (sc *scanner) next() (record.Batch, error) {
	if sc.position == sc.size {
		return nil, io.EOF
	}
	if err := sc.fill(record.LegacyHeaderSize); err != nil {
		return nil, err
	}
	head := record.Batch(sc.buf[sc.from:]) // valid until the next fill
	size, magic := head.Size(), head.Magic()
	var b record.Batch
	switch magic {
	case 0, 1:
		var ok bool
		if b, ok = record.LegacyHeader(head, &sc.header); !ok {
			return nil, fmt.Errorf("%w: format %d, length %d", errInvalid, magic, size)
		}
	case 2:
		if size < record.HeaderSize {
			return nil, fmt.Errorf("%w: length %d", errInvalid, size)
		}
	default:
		return nil, fmt.Errorf("%w: format %d", errInvalid, magic)
	}
	if err := sc.fill(size); err != nil {
		return nil, err
	}
	sc.raw = sc.buf[sc.from : sc.from+size : sc.from+size]
	if magic == 2 {
		b = sc.raw
	}
	sc.from += size
	sc.position += int64(size)
	return b, nil
}

// fill reads until buf contains n bytes from position on. It allocates nothing for a length that
// goes beyond the end of the file.
func (sc *scanner) fill(n int) error {
	if len(sc.buf)-sc.from >= n {
		return nil
	}
	if int64(n) > sc.size-sc.position {
		return fmt.Errorf("%w, %d bytes of %d", errShort, sc.size-sc.position, n)
	}
	have := len(sc.buf) - sc.from
	chunk := sc.chunk
	if chunk <= 0 {
		chunk = threshold.Count(scanBuffer)
	}
	want := int(min(int64(max(n, chunk)), sc.size-sc.position))
	if cap(sc.buf) < want {
		grown := make([]byte, want)
		copy(grown, sc.buf[sc.from:])
		sc.buf = grown
	} else {
		b := sc.buf[:want]
		copy(b, sc.buf[sc.from:])
		sc.buf = b
	}
	sc.from = 0
	_, err := sc.log.ReadAt(sc.buf[have:], sc.position+int64(have))
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return err
}

// Scan calls fn for each batch, from the one that contains offset up to the end that the segment
// had when Scan began. b is valid during the call. For an entry of format 0 or 1, b is only a
// header (see record.LegacyHeader), and Scanner.Legacy returns the entry. Scan reads with pread and
// blocks.
func (s *Segment) Scan(offset int64, fn func(b record.Batch, position int64) error) error {
	return new(Scanner).Scan(s, offset, fn)
}

// Scan is the same as Segment.Scan, with the buffer of the scanner.
func (sn *Scanner) Scan(s *Segment, offset int64, fn func(b record.Batch, position int64) error) error {
	f, err := s.acquire(true)
	if err != nil {
		return err
	}
	defer f.pin.Release()
	size := s.size.Load()
	if offset >= s.next.Load() || size == 0 {
		return nil
	}
	r := reader{s: s, f: f, limit: size, block: true}
	position, _, err := r.locate(offset)
	r.done()
	if err != nil {
		return err
	}
	sc := scanner{log: s.o.Disk.Reader(f.log), position: position, size: size, buf: sn.buf[:0], chunk: sn.Chunk}
	counted := position
	defer func() {
		s.CountScanned(counted, sc.position+int64(len(sc.buf)-sc.from))
		sn.raw = nil
		if sn.buf = sc.buf[:0]; cap(sn.buf) > max(sn.Chunk, scanBuffer) {
			sn.buf = nil
		}
	}()
	for {
		at := sc.position
		if at-counted >= threshold.Bytes(scanStep) {
			s.CountScanned(counted, at)
			counted = at
		}
		b, err := sc.next()
		if err == io.EOF {
			return nil
		}
		if errors.Is(err, errInvalid) {
			return &CorruptError{s.name(), at, err}
		}
		if err != nil {
			return err
		}
		sn.raw = sc.raw
		if err := fn(b, at); err != nil {
			return err
		}
	}
}
