package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/compat/clients/go/contract"
)

func isolation(f contract.Flags) kgo.Opt {
	if f["isolation"] == "committed" {
		return kgo.FetchIsolationLevel(kgo.ReadCommitted())
	}
	return kgo.FetchIsolationLevel(kgo.ReadUncommitted())
}

func steps(f contract.Flags) error {
	c, err := dial(f, kgo.TransactionalID(f["id"]), kgo.TransactionTimeout(time.Duration(f.Int("timeout"))*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer c.Close()
	within := func(do func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		return do(ctx)
	}
	end := func(how kgo.TransactionEndTry) func([]string) error {
		return func([]string) error {
			return within(func(ctx context.Context) error { return c.EndTransaction(ctx, how) })
		}
	}
	return contract.Steps(map[string]func([]string) error{
		"init": func([]string) error {
			return within(func(ctx context.Context) error { _, _, err := c.ProducerID(ctx); return err })
		},
		"begin": func([]string) error { return c.BeginTransaction() },
		"send": func(args []string) error {
			at, err := contract.Sent(args)
			if err != nil {
				return err
			}
			return within(func(ctx context.Context) error {
				return c.ProduceSync(ctx, &kgo.Record{Topic: at.Topic, Partition: at.Partition, Value: []byte(at.Value)}).FirstErr()
			})
		},
		"commit": end(kgo.TryCommit),
		"abort":  end(kgo.TryAbort),
	})
}

func pipe(f contract.Flags) error {
	s, err := kgo.NewGroupTransactSession(to(f, kgo.TransactionalID(f["id"]), kgo.TransactionTimeout(20*time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ConsumerGroup(f["group"]), kgo.ConsumeTopics(
			f["topic"]), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RequireStableFetchOffsets(), kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second),
		kgo.MetadataMinAge(250*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer s.CloseAllowingRebalance()
	for piping, ctx := contract.NewPiping(f), context.Background(); !piping.Done(); {
		fetches := s.PollRecords(ctx, piping.Every)
		if err := pollError(fetches); err != nil {
			return err
		}
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			return err
		}
		var failed kgo.FirstErrPromise
		fetches.EachRecord(func(r *kgo.Record) {
			s.Produce(ctx,
				&kgo.Record{Topic: f["to"], Partition: r.Partition, Key: r.Key, Value: r.Value, Headers: r.Headers, Timestamp: r.Timestamp}, failed.Promise())
		})
		if err := failed.Err(); err != nil {
			return err
		}
		// After an abort, the session reads the same records again.
		committed, err := s.End(ctx, kgo.TransactionEndTry(!piping.Aborts()))
		if err != nil {
			return fmt.Errorf("end: %w", err)
		}
		if committed {
			piping.Committed(fetches.NumRecords())
		}
	}
	return nil
}
