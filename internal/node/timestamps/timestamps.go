// Package timestamps finds the timestamp of the record at an offset, for the lag of groups in time.
package timestamps

import (
	"context"
	"errors"
	"io"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

const (
	// The header of a batch is exact enough if its timestamps differ by at most exactWithin ms.
	// Other batches are read, up to largestRead bytes, and decompressed to at most largestRaw
	// bytes.
	exactWithin = 1000
	largestRead = 2 << 20
	largestRaw  = 16 << 20
	mostMarkers = 1000    // that are skipped in search of a record
	generation  = 1 << 13 // entries of one generation of the cache
)

// Finder reads the partitions that a broker leads. It remembers its results, so that a group which
// does not move keeps no file open and no page in memory.
type Finder struct {
	table *replica.Table
	// turn is full during a search, so that a disk which does not answer blocks one goroutine. Its
	// holder owns the cache.
	turn       chan struct{}
	newer, old map[place]int64
}

type place struct {
	topic     wire.UUID
	partition int32
	offset    int64
}

// New returns a finder for the partitions of a table.
func New(table *replica.Table) *Finder { return &Finder{table: table, turn: make(chan struct{}, 1)} }

// Find returns the records with their timestamps. It leaves out those that it cannot find before
// ctx ends, and those without a timestamp. It may wait for the disk.
func (f *Finder) Find(ctx context.Context, records []observe.Record) (found []observe.Record) {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return nil
	}
	for _, r := range records {
		p := f.table.Lookup(r.Topic, r.Partition)
		if p == nil {
			continue
		}
		at := place{p.Log().ID(), r.Partition, max(r.Offset, p.Log().LogStart())}
		var ok bool
		if r.Timestamp, ok = f.newer[at]; !ok {
			r.Timestamp, ok = f.old[at]
		}
		if !ok && ctx.Err() == nil {
			r.Timestamp, ok = search(ctx, p, at.offset)
		}
		if !ok {
			continue
		}
		found = append(found, r)
		if r.Timestamp == observe.NoRecord {
			continue // a record may follow at any time
		}
		if f.newer == nil || len(f.newer) >= generation {
			f.newer, f.old = map[place]int64{}, f.newer
		}
		f.newer[at] = r.Timestamp
	}
	return found
}

// search returns the timestamp of the first record at or after offset. It skips markers of
// transactions, because some clients never commit an offset behind them.
func search(ctx context.Context, p *replica.Partition, offset int64) (timestamp int64, ok bool) {
	o := replica.ReadOptions{LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1, MinOne: true, Block: true}
	for range mostMarkers {
		var got replica.ReadResult
		o.Offset = max(offset, p.Log().LogStart())
		err := p.Read(&o, &got)
		switch {
		case errors.Is(err, replica.ErrWait) && p.Log().Await(ctx.Done()):
			continue
		case err != nil:
			return 0, false
		case got.Slice.Length == 0:
			got.Slice.Release()
			return observe.NoRecord, true
		}
		timestamp, offset = inBatch(got.Slice, o.Offset)
		got.Slice.Release()
		if offset < 0 {
			return timestamp, timestamp >= 0
		}
	}
	return 0, false
}

var errFound = errors.New("found")

// inBatch looks at the first batch of a slice. next is the offset after the batch if the search
// goes on there, and otherwise -1. The timestamp is -1 if it is unknown.
func inBatch(s vfs.Slice, offset int64) (timestamp, next int64) {
	b := make(record.Batch, record.HeaderSize)
	if n, _ := s.ReadAt(b, 0); n < len(b) || b.Magic() < 2 { // older formats have another header
		return -1, -1
	}
	first, last := b.BaseTimestamp(), b.MaxTimestamp()
	switch {
	case b.Control() || b.Count() == 0:
		return -1, b.NextOffset()
	case b.LogAppendTime():
		return last, -1
	case b.DeleteHorizon(): // the field of the first timestamp has another meaning
		first = last
	case offset <= b.BaseOffset() || last-first <= exactWithin:
		return first, -1
	}
	if b.Size() > min(largestRead, s.Length) || b.Size() < len(b) {
		return first, -1
	}
	b = make(record.Batch, b.Size())
	if _, err := s.ReadAt(b, 0); err != nil && err != io.EOF {
		return first, -1
	}
	err := b.Iterate(record.Limits{MaxRaw: largestRaw}, func(r record.Record) error {
		if r.Offset < offset {
			return nil
		}
		first = r.Timestamp
		return errFound
	})
	if err == nil { // compaction has removed the records from offset on
		return -1, b.NextOffset()
	}
	return first, -1
}
