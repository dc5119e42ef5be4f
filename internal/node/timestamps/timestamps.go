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
	generation  = 1 << 13 // entries of one generation of the cache
)

// Finder reads the partitions that a broker leads. It remembers its results, so that a group which
// does not move keeps no file open and no page in memory.
type Finder struct {
	table *replica.Table
	// turn is full during a search, so that a disk which does not respond blocks one goroutine.
	// Its holder owns the cache.
	turn       chan struct{}
	newer, old map[place]result
}

// place has the leader epoch, because another leader may have replaced the end of the log.
type place struct {
	topic       wire.UUID
	partition   int32
	leaderEpoch int32
	offset      int64
}

// result is the state of the search for one place.
type result struct {
	timestamp int64
	// final means that the timestamp cannot change. Otherwise the next search continues at from:
	// a record may follow, an open transaction may be aborted, or the time has run out.
	final bool
	from  int64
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
		if timestamp, remote := p.RemoteTimestamp(r.Offset); remote {
			r.Timestamp = timestamp
			if timestamp >= 0 {
				found = append(found, r)
			}
			continue
		}
		at := place{p.Log().ID(), r.Partition, p.LeaderEpoch(), max(r.Offset, p.Log().LogStart())}
		state, cached := f.newer[at]
		if !cached {
			if state, cached = f.old[at]; !cached {
				state.from = at.offset
			}
		}
		if state.final || state.search(ctx, p) {
			r.Timestamp = state.timestamp
			found = append(found, r)
		}
		if f.newer == nil || len(f.newer) >= generation {
			f.newer, f.old = map[place]result{}, f.newer
		}
		f.newer[at] = state
	}
	return found
}

// search finds the timestamp of the first record at or after r.from, and reports whether it is
// known. It skips markers and aborted records, because some clients never commit an offset behind
// them.
func (r *result) search(ctx context.Context, p *replica.Partition) bool {
	o := replica.ReadOptions{LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1, MinOne: true, Block: true}
	header := make(record.Batch, record.HeaderSize)
	for ctx.Err() == nil {
		var got replica.ReadResult
		o.Offset = max(r.from, p.Log().LogStart())
		next, err := int64(-1), p.Read(&o, &got)
		switch {
		case err != nil:
		case got.Slice.Length == 0:
			got.Slice.Release()
			r.timestamp = observe.NoRecord
			return true
		default:
			r.timestamp, next, err = inFirstBatch(p, got.Slice, header, o.Offset)
			got.Slice.Release()
		}
		switch {
		case errors.Is(err, replica.ErrWait) && p.Log().Await(ctx.Done()):
		case err != nil:
			return false
		case next >= 0:
			r.from = next
		default:
			r.final = r.timestamp >= 0 && (!header.Transactional() || header.BaseOffset() < got.LastStable)
			return r.timestamp >= 0
		}
	}
	return false
}

// inFirstBatch reads the header of the first batch of a slice into b. next is the offset after the
// batch if the search goes on there, and otherwise -1. The timestamp is -1 if it is unknown.
func inFirstBatch(p *replica.Partition, s vfs.Slice, b record.Batch, offset int64) (timestamp, next int64, err error) {
	if n, _ := s.ReadAt(b, 0); n < len(b) || b.Magic() < 2 { // older formats have another header
		return -1, -1, nil
	}
	if b.Control() || b.Count() == 0 {
		return -1, b.NextOffset(), nil
	}
	if b.Transactional() {
		aborted, err := p.Aborted(nil, b.BaseOffset(), b.NextOffset())
		if err != nil {
			return -1, -1, err
		}
		for _, t := range aborted {
			if t.ProducerID == b.ProducerID() {
				return -1, b.NextOffset(), nil
			}
		}
	}
	timestamp, next = inRecords(s, b, offset)
	return timestamp, next, nil
}

var errFound = errors.New("found")

// inRecords is the part of inFirstBatch for a batch whose records count.
func inRecords(s vfs.Slice, b record.Batch, offset int64) (timestamp, next int64) {
	first, last := b.BaseTimestamp(), b.MaxTimestamp()
	switch {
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
	err := b.Skim(record.Limits{MaxRaw: largestRaw}, func(r record.Record) error {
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
