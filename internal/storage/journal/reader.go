package journal

import (
	"os"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// Reader returns the batches of the journal for one recovery.
type Reader struct {
	Dir   Dir
	Spans []Span
	next  int    // index of the next span
	rest  []byte // batches that were read and not returned
	buf   []byte
	at    int64 // the last offset that was asked for
	name  string
	file  vfs.File
}

// Batch returns the batch that follows offset at, if the journal has it and it begins below bound.
func (r *Reader) Batch(at, bound int64) (record.Batch, error) {
	if at < r.at {
		r.next, r.rest = 0, nil
	}
	if r.next > 0 && r.Spans[r.next-1].To <= at {
		r.rest = nil // batches behind the end offset of an entry do not count
	}
	r.at = at
	for {
		for len(r.rest) > 0 {
			b, rest, err := record.Next(r.rest)
			if err != nil {
				r.rest = nil // no batch of this version
				break
			}
			switch {
			case b.NextOffset() <= at:
				r.rest = rest
				continue
			case b.BaseOffset() < at || b.BaseOffset() >= bound:
				return nil, nil
			}
			return b, nil
		}
		spans := r.Spans
		for r.next < len(spans) && spans[r.next].To <= at {
			r.next++
		}
		if r.next == len(spans) || spans[r.next].From > at {
			return nil, nil
		}
		if err := r.read(spans[r.next]); err != nil {
			return nil, err
		}
		r.next++
	}
}

func (r *Reader) read(s Span) (err error) {
	if r.name != s.File {
		r.Close()
		if r.file, err = r.Dir.FS.OpenFile(r.Dir.path(s.File), os.O_RDONLY, 0); err != nil {
			return err
		}
		r.name = s.File
	}
	if cap(r.buf) < s.Size {
		r.buf = make([]byte, s.Size)
	}
	r.rest = r.buf[:s.Size]
	_, err = r.file.ReadAt(r.rest, s.At)
	return err
}

// Close closes the open file. The reader can still be used.
func (r *Reader) Close() {
	if r.file != nil {
		_ = r.file.Close() // nothing was written
		r.file = nil
	}
}

// Read returns the batches of a span. They are valid until the next call.
func (r *Reader) Read(s Span) ([]byte, error) {
	err := r.read(s)
	return r.rest, err
}
