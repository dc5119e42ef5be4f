package inspect

import (
	"bytes"
	"context"
	"errors"
	"io/fs"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Stat is a summary of a partition.
type Stat struct {
	Segments  int
	Bytes     int64 // size of the batches, without space allocated ahead
	Start     int64 // the first readable offset
	Next      int64 // one past the last offset
	Batches   int64
	Records   int64
	Codecs    map[string]int64 // batches by codec
	Producers int              // producer IDs, counted up to maxProducers
	Markers   int64            // ends of transactions
	Earliest  int64            // timestamp in ms; -1 without records
	Latest    int64
	// Raw is the decompressed size of the sampled batches, and Packed their size in the log.
	Raw    int64
	Packed int64
	// Unread is the number of bytes that are neither batches nor space allocated ahead.
	Unread int64
	// Accepted has the losses that the log records with fillers and loss markers.
	Accepted []Span
}

const (
	maxProducers = 1 << 20
	sampled      = 16 // one batch in 16 is decompressed for Ratio
)

// Ratio returns the decompressed size of the records divided by their compressed size. Without
// compression it is 1.
func (s *Stat) Ratio() float64 {
	if s.Packed == 0 {
		return 1
	}
	return float64(s.Raw) / float64(s.Packed)
}

// ReadStat reads the headers of a partition's batches. It calls read with the number of bytes after
// each batch.
func ReadStat(ctx context.Context, fsys vfs.FS, f *engine.Folder, read func(n int64)) (*Stat, error) {
	if f.Err != nil {
		return nil, f.Err
	}
	s := &Stat{Start: f.LogStart, Codecs: map[string]int64{}, Earliest: record.NoTimestamp, Latest: record.NoTimestamp}
	if len(f.Bases) > 0 {
		s.Start, s.Next = max(s.Start, f.Bases[0]), f.Bases[len(f.Bases)-1]
	}
	producers := map[int64]struct{}{}
	for _, base := range f.Bases {
		err := s.segment(ctx, fsys, segment.Path(f.Path, base, ".log"), producers, read)
		if errors.Is(err, fs.ErrNotExist) {
			continue // a broker has deleted the segment in the meantime
		}
		if err != nil {
			return nil, err
		}
		s.Segments++
	}
	s.Producers = len(producers)
	return s, nil
}

func (s *Stat) segment(ctx context.Context, fs vfs.FS, path string, producers map[int64]struct{}, read func(int64)) error {
	return scanFile(fs, path, func(content []byte, at int) (int, error) {
		e, behind, err := next(content[at:])
		if err != nil {
			if !zeros(content[at:]) {
				s.Unread += int64(len(content) - at)
			}
			read(int64(len(content) - at))
			return len(content), nil
		}
		s.add(&e, producers)
		read(int64(e.Header.Size()))
		return len(content) - len(behind), ctx.Err()
	})
}

func (s *Stat) add(e *Entry, producers map[int64]struct{}) {
	b := e.Header
	s.Bytes += int64(b.Size())
	s.Next = max(s.Next, b.NextOffset())
	s.Accepted = addAccepted(s.Accepted, b, s.Start)
	s.Records += int64(max(0, b.Count()))
	if s.Codecs[b.Codec().String()]%sampled == 0 {
		s.sample(e)
	}
	s.Batches++
	s.Codecs[b.Codec().String()]++
	if b.Control() {
		s.Markers++
	}
	if id := b.ProducerID(); id >= 0 && len(producers) < maxProducers {
		producers[id] = struct{}{}
	}
	s.Latest = max(s.Latest, b.MaxTimestamp())
	first := b.BaseTimestamp()
	if b.DeleteHorizon() || b.LogAppendTime() {
		first = b.MaxTimestamp()
	}
	if first >= 0 && (s.Earliest < 0 || first < s.Earliest) {
		s.Earliest = first
	}
}

// sample adds a batch to the sizes for Ratio. It ignores a batch that cannot be decompressed:
// Verify reports it.
func (s *Stat) sample(e *Entry) {
	raw, err := int64(0), error(nil)
	switch {
	case e.Old == nil:
		raw, err = e.Header.RawSize(checkLimits)
		raw += record.HeaderSize
	case e.Old.Codec() == record.None:
		raw = int64(len(e.Old))
	default:
		err = e.Old.Inner(checkLimits, func(b record.LegacyBatch) error { raw += int64(len(b)); return nil })
	}
	if err == nil {
		s.Raw += raw
		s.Packed += int64(e.Header.Size())
	}
}

// zeros reports whether p has only zeros, like the space that is allocated ahead of the tail.
func zeros(p []byte) bool {
	for len(p) > 0 {
		n := min(len(p), len(zeroBlock))
		if !bytes.Equal(p[:n], zeroBlock[:n]) {
			return false
		}
		p = p[n:]
	}
	return true
}

// trimZeros returns p without the zeros at its end. There may be a gigabyte of them.
func trimZeros(p []byte) []byte {
	for len(p) >= len(zeroBlock) && bytes.Equal(p[len(p)-len(zeroBlock):], zeroBlock[:]) {
		p = p[:len(p)-len(zeroBlock)]
	}
	return bytes.TrimRight(p, "\x00")
}

var zeroBlock [64 << 10]byte
