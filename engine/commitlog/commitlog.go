// Package commitlog is a durable, ordered log of records in a directory: the storage engine of
// Millrace without a broker. Any goroutine may call any method, also in a loop over Read or Follow.
package commitlog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// ErrClosed means that the log is not open.
var ErrClosed = errors.New("commitlog: the log is closed")

// ErrOutOfRange is in the chain of the error for an offset that the log does not have.
var ErrOutOfRange = errors.New("commitlog: offset out of range")

// Options configure a log. The zero value syncs each append and keeps all records.
type Options struct {
	// NoSync lets Append return before the sync, which follows within about a second, or with Sync.
	NoSync bool
	// The oldest segment file is deleted when all its records are older than RetentionTime, or when
	// the other files have RetentionBytes. 0: no limit.
	RetentionTime  time.Duration
	RetentionBytes int64
	SegmentBytes   int // limit of a segment file, and so of one Append: 1 MiB to 1 GiB; 0: 64 MiB
}

// Record is an entry of the log. A nil Key or Value stays different from an empty one.
type Record struct {
	Offset     int64     // assigned by Append, from 0 on
	Time       time.Time // stored in milliseconds; zero: the time of the Append
	Key, Value []byte
}

// Log is an open log.
type Log struct {
	o     Options
	dir   *engine.Dir
	log   *engine.Log
	jobs  sync.WaitGroup
	moved atomic.Pointer[chan struct{}] // closed and replaced to wake the calls of Follow

	use    sync.RWMutex // see run
	isOpen bool
	cut    atomic.Pointer[cut] // the newest one

	mu      sync.Mutex // held for an append and for the fields below; taken after use
	syncing bool
	synced  sync.Cond
}

// cut is a call of TruncateTo. A reader keeps the last one that it has seen, and follows next.
type cut struct {
	offset int64
	next   atomic.Pointer[cut]
}

// Open opens the log in a directory, which it creates if necessary. One Log at a time can have it.
func Open(dir string, o Options) (*Log, error) { return open(nil, dir, o) }

func open(fsys engine.FS, dir string, o Options) (_ *Log, err error) {
	o.SegmentBytes = cmp.Or(o.SegmentBytes, 64<<20)
	if dir == "" || o.SegmentBytes < 1<<20 || o.SegmentBytes > 1<<30 || o.RetentionTime < 0 || o.RetentionBytes < 0 {
		return nil, fmt.Errorf("commitlog: open %q with %+v: it needs a directory, SegmentBytes of 1 MiB to 1 GiB, and no negative retention", dir, o)
	}
	l := &Log{o: o, isOpen: true}
	l.synced.L = &l.mu
	l.moved.Store(new(make(chan struct{})))
	l.cut.Store(new(cut))
	id := wire.UUID([]byte("millrace-commits")) // as the cluster ID, it refuses the directory of a broker
	path, _ := filepath.Abs(dir)                // without a working directory, OpenDir fails for dir, too
	if l.dir, err = engine.OpenDir(engine.DirOptions{FS: fsys, Path: cmp.Or(path, dir), Go: l.jobs.Go, ClusterID: id.String()}); err != nil {
		return nil, fmt.Errorf("commitlog: %w", err)
	}
	config := engine.Config{SegmentBytes: int32(o.SegmentBytes), SegmentMs: math.MaxInt64, RetentionMs: -1, RetentionBytes: o.RetentionBytes,
		FileDeleteDelayMs: -1, Durable: !o.NoSync, FlushMs: engine.TickMs, Alone: true}
	if o.RetentionTime > 0 {
		config.RetentionMs = max(1, o.RetentionTime.Milliseconds())
		config.SegmentMs = max(engine.TickMs, config.RetentionMs/4) // a segment that keeps growing never expires
	}
	l.log = l.dir.Log("log", id, 0, config)
	err = l.load()
	// Any other error has left the alarms of earlier losses, whose files may be back.
	if lost := engine.Losses(l.log); len(lost) > 0 && (err == nil || errors.As(err, new(*segment.CorruptError))) {
		err = fmt.Errorf("records are missing at offset %d: restore their files, or run millrace log repair; to continue an older copy, "+
			"delete millrace-losses; if no file is left, use a new directory", lost[0].From)
	}
	if err != nil {
		_ = l.Close() // the first error is the cause
		return nil, fmt.Errorf("commitlog: open %s: %w", dir, err)
	}
	l.tick()
	return l, nil
}

// load opens the files and makes their records durable. Only then does it forget the alarms below
// the end of the log, which outlast a repair.
func (l *Log) load() error {
	if err := l.run(shared, l.log.Ready); err != nil {
		return err
	}
	if err := l.Sync(); err != nil {
		return err
	}
	if err := l.dir.MarkLossReported(); err != nil {
		return err
	}
	return engine.ForgetLossesBelow(l.log, l.log.LogEnd())
}

// Append adds records to the end, and returns the offset of the first one when they are durable.
// Concurrent calls share their syncs. The records of one call survive a crash together or not at
// all. After an error of the disk they may be in the log nevertheless.
func (l *Log) Append(records ...Record) (first int64, err error) {
	err = l.run(shared, func() error {
		now := time.Now()
		var builder record.Builder
		for i, r := range records {
			if r.Time.IsZero() {
				r.Time = now
			} else if r.Time.Unix() < 0 || r.Time.Year() > 9999 {
				return fmt.Errorf("commitlog: the time of a record must lie in the years 1970 to 9999, and is %v", r.Time)
			}
			if builder.Size()+len(r.Key)+len(r.Value)+32 > l.o.SegmentBytes { // the other fields of a record take up to 32 bytes
				return fmt.Errorf("commitlog: with record %d, the Append exceeds Options.SegmentBytes, which is %d", i, l.o.SegmentBytes)
			}
			builder.Add(r.Time.UnixMilli(), r.Key, r.Value)
		}
		if len(records) == 0 {
			first = l.End()
			return nil
		}
		_, batch, _ := builder.Build(nil) // it fails only without records, or above 2 GiB
		defer l.wake()
		l.mu.Lock()
		a, err := l.log.Append(batch, 0, now.UnixMilli())
		l.mu.Unlock()
		first = a.BaseOffset
		if err != nil || l.o.NoSync {
			return err
		}
		return l.sync()
	})
	return first, err
}

// Sync makes all appended records durable. Only a log with Options.NoSync needs it.
func (l *Log) Sync() error { return l.run(shared, l.sync) }

// sync is the group commit: one caller syncs, and the next sync covers all that came meanwhile.
func (l *Log) sync() error {
	end := l.log.LogEnd()
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.syncing && l.log.FlushedTo() < end {
		l.synced.Wait()
	}
	if l.log.FlushedTo() >= end {
		return nil
	}
	l.syncing = true
	l.mu.Unlock()
	flushedTo, err := l.log.Sync()
	l.mu.Lock()
	l.syncing = false
	l.synced.Broadcast()
	if err == nil && flushedTo < end { // an error has closed the files meanwhile
		return engine.ErrOffline
	}
	return err
}

// Start returns the offset of the oldest record, or End in an empty log.
func (l *Log) Start() int64 {
	if l == nil || l.log == nil {
		return 0
	}
	return l.log.LogStart()
}

// End returns the offset after the newest readable record, which is durable unless NoSync is set.
func (l *Log) End() int64 {
	if l == nil || l.log == nil {
		return 0
	} else if l.o.NoSync {
		return l.log.LogEnd()
	}
	return l.log.FlushedTo()
}

// Read returns the records from an offset up to the End at which the loop begins. The caller owns
// their bytes. An error ends the sequence.
func (l *Log) Read(from int64) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { l.iterate(context.Background(), from, l.End(), yield) }
}

// Follow is Read without an end: it waits for new records until ctx is done or the log is closed.
func (l *Log) Follow(ctx context.Context, from int64) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { l.iterate(ctx, from, math.MaxInt64, yield) }
}

func (l *Log) iterate(ctx context.Context, from, to int64, yield func(Record, error) bool) {
	ctx = cmp.Or(ctx, context.Background())
	var seen *cut
	var moved chan struct{}
	var batches []byte
	read := func() (err error) {
		moved = *l.moved.Load() // loaded before End, so that no append is missed
		for seen = cmp.Or(seen, l.cut.Load()); seen != l.cut.Load(); {
			if seen = seen.next.Load(); seen.offset < from {
				return fmt.Errorf("%w: the log was truncated to %d, behind the reader at %d", ErrOutOfRange, seen.offset, from)
			}
		}
		batches, err = l.readBatches(from, to, 256<<10)
		return err
	}
	for {
		err := ctx.Err()
		if err == nil {
			err = l.run(shared, read)
		}
		if isAtEnd := err == nil && len(batches) == 0; isAtEnd && to < math.MaxInt64 {
			return
		} else if isAtEnd {
			select {
			case <-moved:
			case <-ctx.Done():
			}
			continue
		}
		records, next, decodeErr := decode(batches, from)
		if err = cmp.Or(err, decodeErr); err != nil {
			yield(Record{}, err)
			return
		}
		for _, r := range records {
			if seen.next.Load() != nil || ctx.Err() != nil { // read decides how the sequence continues
				next = r.Offset
				break
			} else if !yield(r, nil) {
				return
			}
		}
		from = next
	}
}

// readBatches copies at least the batch with the offset from, unless that is to or End.
func (l *Log) readBatches(from, to int64, maxBytes int) ([]byte, error) {
	end := l.End()
	slice, err := l.log.Read(from, min(to, end), maxBytes, true, true)
	defer slice.Release()
	if from > end || errors.Is(err, wire.OffsetOutOfRange) {
		return nil, l.outOfRange(from)
	} else if slice.Length == 0 {
		return nil, err
	}
	batches := make([]byte, slice.Length)
	_, err = slice.ReadAt(batches, 0)
	return batches, err
}

// decode returns the records from an offset on, and the offset behind the last whole batch.
func decode(batches []byte, from int64) (records []Record, next int64, err error) {
	b, rest, err := record.Next(batches)
	for ; b != nil && err == nil; b, rest, _ = record.Next(rest) { // the next read begins with a batch that was cut short
		next = b.NextOffset()
		err = b.Iterate(record.Limits{}, func(r record.Record) error {
			if r.Offset >= from {
				records = append(records, Record{r.Offset, time.UnixMilli(r.Timestamp), bytes.Clone(r.Key), bytes.Clone(r.Value)})
			}
			return nil
		})
	}
	return records, next, err
}

// DeleteBefore durably removes the records below offset.
func (l *Log) DeleteBefore(offset int64) error {
	return l.run(shared, func() error {
		if offset > l.End() {
			return l.outOfRange(offset)
		}
		return l.log.DeleteBefore(offset)
	})
}

// TruncateTo durably removes the records from offset on, so the next record gets that offset. It
// refuses to separate the records of one Append. A reader that has passed offset gets ErrOutOfRange.
func (l *Log) TruncateTo(offset int64) error {
	return l.run(alone, func() error {
		batch, err := l.readBatches(offset, math.MaxInt64, 0)
		if b := record.Batch(batch); err == nil && len(b) > 0 && b.BaseOffset() < offset {
			return fmt.Errorf("commitlog: offset %d would split the Append of the offsets %d to %d, which is atomic", offset, b.BaseOffset(), b.LastOffset())
		} else if err != nil {
			return err
		}
		defer l.wake()
		next := &cut{offset: offset}
		l.cut.Swap(next).next.Store(next)
		err = l.log.TruncateTo(offset)
		for errors.Is(l.log.Ready(), engine.ErrWait) { // after an error, End is too low until a recovery
			l.log.Await(nil)
		}
		return cmp.Or(err, l.sync())
	})
}

// Close syncs the log, ends its readers with ErrClosed, and releases the directory.
func (l *Log) Close() error {
	return l.run(alone, func() error {
		defer l.jobs.Wait()
		defer l.wake()
		l.isOpen = false
		return l.dir.Close(true)
	})
}

const shared, alone = false, true

// run runs an operation on the open log, and repeats it while the engine needs background work first.
func (l *Log) run(isAlone bool, operation func() error) error {
	if l == nil {
		return ErrClosed
	}
	lock := l.use.RLocker()
	if isAlone {
		lock = &l.use
	}
	lock.Lock()
	defer lock.Unlock()
	for l.isOpen {
		if err := operation(); !errors.Is(err, engine.ErrWait) {
			return err
		}
		l.log.Await(nil)
	}
	return ErrClosed
}

// tick does the work that depends on time, once a second until Close, also after errors.
func (l *Log) tick() {
	_ = l.run(shared, func() error {
		defer time.AfterFunc(engine.TickMs*time.Millisecond, l.tick)
		if l.o.RetentionTime > 0 || l.o.RetentionBytes > 0 {
			_, _ = l.log.Retain(time.Now().UnixMilli(), l.End())
		}
		return l.dir.Tick(time.Now().UnixMilli())
	})
}

func (l *Log) wake() { close(*l.moved.Swap(new(make(chan struct{})))) }

func (l *Log) outOfRange(offset int64) error {
	return fmt.Errorf("%w: %d, but Start is %d and End is %d", ErrOutOfRange, offset, l.Start(), l.End())
}
