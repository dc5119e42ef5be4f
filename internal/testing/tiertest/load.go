package tiertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

const (
	producers  = 3
	valueBytes = 4096
	txnRecords = 60 // records of one transaction, spread over all partitions
	abortEvery = 5
)

// outcome is what a producer knows about its transaction.
type outcome int

const (
	aborted outcome = iota // a reader gets each record this many times
	committed
	unknown // the request to commit has failed
)

// load writes transactions, and remembers their outcomes. The key of a record is
// TRANSACTION/NUMBER.
type load struct {
	*life
	sent atomic.Int64 // bytes of values that were acknowledged

	mu       sync.Mutex
	outcomes []outcome // outcomes by transaction
}

// write sends transactions until so many bytes are acknowledged in all. It calls fault when half of
// the new ones are.
func (l *load) write(total int64, fault func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	half := (l.sent.Load() + total) / 2
	var ended atomic.Int32
	for i := range producers {
		running.Go(func() {
			defer ended.Add(1)
			for ctx.Err() == nil && l.sent.Load() < total {
				if err := l.produce(ctx, i, total); err != nil && ctx.Err() == nil {
					l.t.Logf("producer %d starts again after: %v", i, err)
				}
			}
		})
	}
	// The limit of a wait applies to a load that stands still.
	await := func(done func() bool) {
		for !done() {
			before := l.sent.Load()
			wait.For(l.t, "the producers", func() bool { return done() || l.sent.Load() > before })
		}
	}
	await(func() bool { return l.sent.Load() >= half })
	fault()
	await(func() bool { return ended.Load() == producers })
}

// produce runs one client until its first error. The next one with the id ends its transaction.
func (l *load) produce(ctx context.Context, id int, total int64) error {
	c := l.Client(kgo.TransactionalID(fmt.Sprint("load-", id)), kgo.TransactionTimeout(time.Minute), kgo.DefaultProduceTopic(Topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer c.Close()
	value := make([]byte, valueBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(effort.Seed(l.t)), byte(id)}).Read(value) // cannot fail
	for again := true; again; again = l.sent.Load() < total {
		if err := c.BeginTransaction(); err != nil {
			return err
		}
		l.mu.Lock()
		txn := len(l.outcomes)
		l.outcomes = append(l.outcomes, aborted)
		l.mu.Unlock()
		var records []*kgo.Record
		for i := range txnRecords {
			records = append(records, &kgo.Record{Partition: int32(i % partitions), Key: fmt.Append(nil, txn, "/", i), Value: value})
		}
		if err := c.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
		commits := txn%abortEvery != 1
		err := c.EndTransaction(ctx, kgo.TransactionEndTry(commits))
		l.mu.Lock()
		if commits && err == nil {
			l.outcomes[txn] = committed
		} else if commits {
			l.outcomes[txn] = unknown
		}
		l.mu.Unlock()
		if err != nil {
			return err
		}
		l.sent.Add(txnRecords * valueBytes)
	}
	return nil
}

// check returns an error unless the keys are those of the committed transactions, each once. The
// first reader decides the unknown outcomes for all later ones.
func (l *load) check(keys []string) error {
	seen := make([][txnRecords]int, len(l.outcomes))
	for _, key := range keys {
		var txn, i int
		if _, err := fmt.Sscanf(key, "%d/%d", &txn, &i); err != nil || txn < 0 || txn >= len(seen) || i < 0 || i >= txnRecords {
			return fmt.Errorf("nobody has sent the key %q", key)
		}
		seen[txn][i]++
	}
	var wrong []string
	for txn, counts := range seen {
		if l.outcomes[txn] == unknown {
			l.outcomes[txn] = outcome(min(counts[0], 1))
		}
		if want := int(l.outcomes[txn]); slices.ContainsFunc(counts[:], func(n int) bool { return n != want }) {
			wrong = append(wrong, fmt.Sprintf("the records of transaction %d were read %v times, want %d", txn, counts, want))
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%d transactions are wrong:\n%s", len(wrong), strings.Join(wrong[:min(len(wrong), 5)], "\n"))
	}
	return nil
}
