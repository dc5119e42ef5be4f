package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// These commands are the clients of `chaos transactions -count`. Each is a process, because it is
// killed at random moments.

// patientRetries makes a client retry without limit. Its requests keep long time-outs: in the older
// protocol, a late EndTxn that was given up may end the next transaction (KAFKA-17754).
func patientRetries(bootstrap string) []kgo.Opt {
	return []kgo.Opt{kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }), kgo.RequestRetries(1 << 30),
		kgo.RetryTimeout(10 * time.Minute), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionTimeout(transactionTimeout)}
}

// bulkWriters runs the writers of a process until its input ends. It prints the report of each
// transaction.
func bulkWriters(args []string) error {
	f := flag.NewFlagSet("chaos bulk-writers", flag.ExitOnError)
	bootstrap := f.String("bootstrap", "", "addresses of the brokers")
	first := f.Int("first", 0, "number of the first writer")
	writers := f.Int("writers", 0, "number of writers")
	process := f.Uint("life", 0, "life of the process")
	ids := f.Int("ids", 0, "part of the transactional ids")
	older := f.Bool("older", false, "use the transactions of Kafka 3.9")
	seed := f.Uint64("seed", 0, "seed of the transactions")
	_ = f.Parse(args)
	runtime.GOMAXPROCS(1) // the processors belong to the brokers
	debug.SetGCPercent(400)
	var closing atomic.Bool
	ended := make(chan struct{})
	for i := range *writers {
		w := &bulkWriter{number: *first + i, chance: rand.New(rand.NewPCG(*seed, uint64(i))), closing: &closing}
		w.options = append(patientRetries(*bootstrap), kgo.TransactionalID(fmt.Sprintf("bulk-%d-%d", w.number, *ids)), kgo.ProducerLinger(0))
		if *older {
			w.options = append(w.options, kgo.MaxVersions(kversion.V3_9_0()))
		}
		go func() {
			for life := uint32(*process) << 16; !closing.Load(); life++ {
				if err := w.live(life); err != nil {
					fmt.Printf("# writer %d: %s\n", w.number, strings.ReplaceAll(err.Error(), "\n", " "))
				}
			}
			ended <- struct{}{}
		}()
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	closing.Store(true)
	for range *writers {
		<-ended
	}
	return nil
}

// bulkWriter runs one transaction after the other.
type bulkWriter struct {
	number  int
	options []kgo.Opt
	chance  *rand.Rand
	closing *atomic.Bool
}

// live runs transactions with one client until the end, or until an error.
func (w *bulkWriter) live(life uint32) error {
	client, err := kgo.NewClient(w.options...)
	if err != nil {
		return err
	}
	defer client.Close()
	for number := uint32(0); !w.closing.Load(); number++ {
		o := origin{writer: uint16(w.number), life: life, number: number, commit: w.chance.IntN(10) != 0}
		for range 1 + w.chance.IntN(3) {
			o.partitions |= 1 << w.chance.IntN(partitions)
		}
		began := time.Now()
		if err := w.transact(client, o); err != nil {
			return fmt.Errorf("transaction %s after %s: %w", o, time.Since(began).Round(time.Millisecond), err)
		}
		fmt.Println(report{origin: o, committed: o.commit, took: time.Since(began)})
	}
	return nil
}

func (w *bulkWriter) transact(client *kgo.Client, o origin) error {
	if err := client.BeginTransaction(); err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	ctx, value := context.Background(), o.append(nil)
	var failed kgo.FirstErrPromise
	for p := range int32(partitions) {
		if o.partitions>>p&1 == 1 {
			client.Produce(ctx, &kgo.Record{Topic: topic, Partition: p, Value: value}, failed.Promise())
		}
	}
	if err := errors.Join(client.Flush(ctx), failed.Err()); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	if err := client.EndTransaction(ctx, kgo.TransactionEndTry(o.commit)); err != nil {
		return fmt.Errorf("end: %w", err)
	}
	return nil
}

// bulkCopier copies committed records until its input ends or until an error, which it prints.
func bulkCopier(args []string) error {
	f := flag.NewFlagSet("chaos bulk-copier", flag.ExitOnError)
	bootstrap := f.String("bootstrap", "", "addresses of the brokers")
	id := f.String("id", "", "transactional id")
	instance := f.String("instance", "", "group.instance.id")
	_ = f.Parse(args)
	options := append(patientRetries(*bootstrap), kgo.TransactionalID(*id), kgo.ConsumerGroup(copies),
		kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second))
	if *instance != "" {
		options = append(options, kgo.InstanceID(*instance))
	}
	s, err := kgo.NewGroupTransactSession(options...)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	for n := 1; ctx.Err() == nil; n++ {
		if err := copyOnce(ctx, s, n%10 != 0); err != nil {
			fmt.Printf("# %s: %s\n", *id, strings.ReplaceAll(err.Error(), "\n", " "))
			break
		}
	}
	s.CloseAllowingRebalance()
	return nil
}

func copyOnce(ctx context.Context, s *kgo.GroupTransactSession, commit bool) error {
	fetches := s.PollRecords(ctx, 5000)
	if fetches.NumRecords() == 0 {
		return nil
	}
	if err := s.Begin(); err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	var failed kgo.FirstErrPromise
	fetches.EachRecord(func(r *kgo.Record) {
		s.Produce(context.Background(), &kgo.Record{Topic: copies, Partition: r.Partition, Value: r.Value}, failed.Promise())
	})
	// Err waits for all records. After an abort, the session reads the same records again.
	if err := failed.Err(); err != nil {
		commit = false
	}
	if _, err := s.End(context.Background(), kgo.TransactionEndTry(commit)); err != nil {
		return fmt.Errorf("end: %w", err)
	}
	return nil
}
