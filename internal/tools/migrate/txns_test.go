package migrate

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/config"
)

// served calls do with the address of a server on a directory. The server looks for late
// transactions every abortMs.
func served(t *testing.T, dir string, abortMs int, do func(ctx context.Context, address string)) {
	t.Helper()
	servedAt(t, nil, dir, abortMs, do)
}

// servedAt is served with a wall clock for the broker.
func servedAt(t *testing.T, wall func() int64, dir string, abortMs int, do func(ctx context.Context, address string)) {
	t.Helper()
	c, err := config.Load("", []string{"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0", "log.cleaner.backoff.ms=10",
		fmt.Sprint("transaction.abort.timed.out.transaction.cleanup.interval.ms=", abortMs)})
	if err != nil {
		t.Fatal(err)
	}
	n, err := broker.Start(broker.Options{DataDir: dir, Config: c, Now: wall, Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	do(ctx, n.Addrs()["PLAINTEXT"].String())
	if err := n.Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
}

// A transaction that is open when its server stops ends in the copy, after its time-out. A copy
// without the state of the coordinator says what to do.
func TestOpenTransactionsEndInTheCopy(t *testing.T) {
	ours := filepath.Join(t.TempDir(), "ours")
	theirs := filepath.Join(t.TempDir(), "theirs")
	copied := filepath.Join(t.TempDir(), "copied")
	served(t, ours, 60_000, func(ctx context.Context, address string) {
		c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.TransactionalID("x"), kgo.TransactionTimeout(500*time.Millisecond), kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := c.ProduceSync(ctx, kgo.StringRecord("a")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	})
	move := func(plan func(context.Context, Options) (*Plan, error), o Options) (notes string) {
		t.Helper()
		p, err := plan(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		if err := p.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		return strings.Join(p.Notes, "\n")
	}
	move(PlanExport, optionsFor(ours, theirs))
	if notes := move(PlanImport, optionsFor(theirs, copied)); !strings.Contains(notes, "t-0 has an open transaction: the server commits or aborts it") {
		t.Errorf("notes: %s", notes)
	}
	part := optionsFor(theirs, filepath.Join(t.TempDir(), "part"))
	part.Topics = []string{"t"}
	if notes := move(PlanImport, part); !strings.Contains(notes, "stop at offset 0 until millrace txn abort --hanging") {
		t.Errorf("notes about a single topic: %s", notes)
	}
	served(t, copied, 50, func(ctx context.Context, address string) {
		c, err := kgo.NewClient(kgo.SeedBrokers(address))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for stable := int64(0); stable != 2; { // the record and its marker
			list, err := kadm.NewClient(c).ListCommittedOffsets(ctx, "t")
			if err != nil || ctx.Err() != nil {
				t.Fatalf("committed reads stop at offset %d: %v", stable, err)
			}
			one, _ := list.Lookup("t", 0)
			stable = one.Offset
		}
	})
}
