package schemaleader

import (
	"context"
	"errors"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// batchBytes limits a batch of several records. Only the delete of a large subject needs more than
// one batch.
const batchBytes = 256 << 10

var errDeposed = errors.New("the leader of the topic _schemas has changed during the write")

// append appends records to a log that ends at an offset, and waits until they are durable. The
// next request replays them.
func (l *replay) append(ctx context.Context, end int64, records []schemas.Record) error {
	var builder record.Builder
	for len(records) > 0 {
		builder.Reset(record.BuildOptions{})
		for now := l.registry.o.Wall(); len(records) > 0; records = records[1:] {
			r := &records[0]
			if builder.Count() > 0 && builder.Size()+len(r.Key)+len(r.Value) > batchBytes {
				break
			}
			builder.Add(now, r.Key, r.Value, r.Headers...)
		}
		count := int64(builder.Count())
		_, b, err := builder.Build(nil)
		if err == nil {
			err = l.appendBatch(ctx, end, b)
		}
		if err != nil {
			return err
		}
		end += count
	}
	_ = l.readCommitted(ctx) // for the metrics; the records are durable in any case
	return nil
}

func (l *replay) appendBatch(ctx context.Context, end int64, b record.Batch) error {
	result := make(chan error, 1)
	w := &replica.AckWaiter{Done: func(_ *replica.AckWaiter, err error) { result <- err }}
	for {
		_, pending, err := l.partition.Append(b, replica.AppendOptions{All: true, Now: l.registry.o.Now(), IfLogEnd: &end}, w)
		switch {
		case errors.Is(err, replica.ErrWait):
			if err := l.awaitLog(ctx); err != nil {
				return err
			}
			continue
		case errors.Is(err, replica.ErrLogEndChanged):
			return retry("a producer keeps writing to the topic _schemas")
		case isMove(err):
			return errMoved
		case errors.Is(err, wire.NotEnoughReplicas):
			return retry("the topic _schemas has fewer replicas in sync than min.insync.replicas")
		case err != nil || !pending:
			return err
		}
		select {
		case err = <-result:
		case <-ctx.Done():
			if l.partition.Cancel(w) {
				return ctx.Err()
			}
			err = <-result
		}
		if isMove(err) {
			return errDeposed
		}
		return err
	}
}
