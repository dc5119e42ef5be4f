package schemaleader

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

const (
	readBytes = 1 << 20 // size of one read from the log
	maxLogged = 10      // skipped records of one replay that the log names
)

// replay is the state of the registry in one leader epoch, with its place in the log.
type replay struct {
	registry  *Registry
	partition *replica.Partition
	epoch     int32
	state     *schemas.State

	next     atomic.Int64 // offset of the next record; the state has all earlier ones
	replayed atomic.Bool  // next has reached the high watermark once
	// loaded is set when next has reached the end of the log once. The high watermark of a new leader
	// may be below records that its predecessor has acknowledged.
	loaded   atomic.Bool
	outdated atomic.Bool // the log has lost records that the state lacks
	// hasSkippedIDs is set when the log has a schemas.FailoverRecord that this cluster has written.
	hasSkippedIDs atomic.Bool

	reading chan struct{} // the channel has an element while a goroutine reads; it guards the fields below
	begun   bool
	version engine.Version // version of the log before the last read
	skipped int
}

// lead returns the replay of this node's leadership.
func (r *Registry) lead() (*replay, error) {
	if l := r.current.Load(); l != nil && l.valid() {
		return l, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := r.current.Load(); l != nil && l.valid() {
		return l, nil
	}
	p := r.o.Table.Lookup(schemas.Topic, 0)
	if p == nil {
		return nil, errMoved
	}
	epoch, leads := p.Leads()
	if !leads {
		return nil, errMoved
	}
	l := &replay{registry: r, partition: p, epoch: epoch, state: schemas.NewState(), reading: make(chan struct{}, 1)}
	r.current.Store(l)
	return l, nil
}

func (l *replay) valid() bool {
	epoch, leads := l.partition.Leads()
	return leads && epoch == l.epoch && !l.partition.Removed() && !l.outdated.Load()
}

func (l *replay) reachedHighWatermark() bool {
	return l.replayed.Load() && l.next.Load() >= l.partition.HighWatermark()
}

// readCommitted replays the log up to its high watermark.
func (l *replay) readCommitted(ctx context.Context) error {
	if l.reachedHighWatermark() {
		return nil
	}
	return l.read(ctx, new(replica.ReadResult))
}

// catchUp replays all records that were acknowledged so far. With whole it also waits for those that
// are not durable yet.
func (l *replay) catchUp(ctx context.Context, whole bool) error {
	if err := l.readCommitted(ctx); err != nil {
		return err
	}
	p := l.partition
	end := p.Acknowledged()
	if whole || !l.loaded.Load() {
		end = p.Log().LogEnd()
	}
	// A new leader may still cut its log.
	for behind := func() bool { return l.next.Load() < min(end, p.Log().LogEnd()) }; behind(); {
		var r replica.ReadResult
		err := l.read(ctx, &r)
		if err == nil && behind() {
			err = l.awaitMore(ctx, &r)
		}
		if err != nil {
			return err
		}
	}
	if !l.valid() {
		return errMoved
	}
	l.loaded.Store(true)
	return nil
}

// awaitMore waits until the high watermark or the leader differs from that of a read.
func (l *replay) awaitMore(ctx context.Context, r *replica.ReadResult) error {
	var parked replica.Parked
	w := replica.ReadWaiter{Parked: &parked}
	defer l.partition.Leave(&w)
	err := await(ctx, func(done func(error)) {
		parked.Wake = func() { done(nil) }
		parked.Arm(1)
		if !l.partition.Wait(&w, r) {
			done(nil)
		}
		l.partition.FlushSoon()
	})
	if err != nil {
		return retry("the end of the topic _schemas waits for its replicas")
	}
	return nil
}

// awaitLog waits for the work behind replica.ErrWait.
func (l *replay) awaitLog(ctx context.Context) error {
	return await(ctx, func(done func(error)) { l.partition.WhenReady(func() { done(nil) }) })
}

// isMove reports whether an error of the partition means that this node does not lead in its epoch.
func isMove(err error) bool {
	return errors.Is(err, wire.NotLeaderOrFollower) || errors.Is(err, wire.FencedLeaderEpoch) || errors.Is(err, wire.UnknownTopicOrPartition)
}

// read replays the log up to its high watermark. r is the result of the last read.
func (l *replay) read(ctx context.Context, r *replica.ReadResult) error {
	if err := take(ctx, l.reading); err != nil {
		return err
	}
	defer func() { <-l.reading }()
	var buf []byte
	for ctx.Err() == nil {
		if limit := 2 * l.registry.o.MaxBytes; l.state.Counts().Bytes > limit {
			return schemas.Errorf(schemas.StoreFailed, "The schemas in the topic _schemas need more than %d MiB, which is the limit on node %d.",
				limit>>20, l.registry.o.NodeID)
		}
		switch err := l.readNext(r); {
		case errors.Is(err, replica.ErrWait):
			if err := l.awaitLog(ctx); err != nil {
				return err
			}
		case err != nil:
			return err
		case r.Slice.Length > 0:
			buf = append(buf[:0], make([]byte, r.Slice.Length)...)
			_, err := r.Slice.ReadAt(buf, 0)
			r.Slice.Release()
			if err == nil || err == io.EOF {
				err = l.applyBatches(buf)
			}
			if err != nil {
				return err
			}
		default:
			l.next.Store(max(l.next.Load(), r.Bound)) // compaction may have removed the records before it
			l.replayed.Store(true)
			return nil
		}
	}
	return ctx.Err()
}

// readNext finds the batches at the offset next.
func (l *replay) readNext(r *replica.ReadResult) error {
	p := l.partition
	if !l.valid() {
		return errMoved
	}
	if err := p.Open(); err != nil {
		return err
	}
	version := p.Log().Version()
	if !l.begun {
		l.begun, l.version = true, version
		l.next.Store(p.Log().LogStart())
	}
	next := l.next.Load()
	err := p.Read(&replica.ReadOptions{Offset: next, LeaderEpoch: l.epoch, LastFetchedEpoch: -1, MaxBytes: readBytes, MinOne: true, Block: true}, r)
	// The state may have records whose tombstones the log does not have any more.
	if log := p.Log(); errors.Is(err, wire.OffsetOutOfRange) || log.ResetSince(l.version) || log.RemovedSince(l.version, next) {
		r.Slice.Release()
		l.outdated.Store(true)
		return retry("the topic _schemas is read again")
	}
	l.version = version
	if isMove(err) {
		return errMoved
	}
	return err
}

func (l *replay) applyBatches(rest []byte) (err error) {
	var upgrader record.Upgrader // an imported topic may have batches of older formats
	var it record.Iterator
	for {
		var b record.Batch
		if b, rest, err = upgrader.Next(rest, l.partition.Log().Limits()); err == io.EOF || err == io.ErrUnexpectedEOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := b.CheckHeader(); err != nil {
			return err
		}
		if !b.Control() {
			l.applyBatch(&it, b)
		}
		l.next.Store(b.NextOffset())
	}
}

func (l *replay) applyBatch(it *record.Iterator, b record.Batch) {
	it.Reset(b, l.partition.Log().Limits())
	defer it.Close()
	for next := l.next.Load(); it.Next(); {
		if r := it.Record(); r.Offset >= next {
			l.skip(r.Offset, l.state.Apply(schemas.Record{Key: r.Key, Value: r.Value, Headers: r.Headers}))
			if string(r.Key) == schemas.FailoverKey && !l.partition.Topic.Copy().Copied(b.LeaderEpoch()) {
				l.hasSkippedIDs.Store(true)
			}
		}
	}
	l.skip(b.BaseOffset(), it.Err())
}

// skip counts a record that could not be applied, unless err is nil.
func (l *replay) skip(offset int64, err error) {
	if err == nil {
		return
	}
	l.registry.skipped.Add(1)
	if l.skipped++; l.skipped <= maxLogged {
		l.registry.o.Log.Warn("a record of the topic _schemas is skipped", "offset", offset, "err", err)
	}
}
