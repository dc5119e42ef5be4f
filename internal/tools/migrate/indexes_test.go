package migrate

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// An export and an import write the transaction indexes that their source lacks.
func TestCopiesHaveCompleteTransactionIndexes(t *testing.T) {
	root := t.TempDir()
	from := filepath.Join(root, "ours")
	served(t, from, 60_000, func(ctx context.Context, address string) {
		c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		// The second transaction begins only after the marker of the first one.
		for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			if err := c.BeginTransaction(); err != nil {
				t.Fatal(err)
			}
			if err := c.ProduceSync(ctx, kgo.StringRecord("a")).FirstErr(); err != nil {
				t.Fatal(err)
			}
			if err := c.EndTransaction(ctx, end); err != nil {
				t.Fatal(err)
			}
		}
	})
	const name = "t-0/00000000000000000000.txnindex"
	want, err := os.ReadFile(filepath.Join(from, name))
	if err != nil {
		t.Fatal(err)
	}
	for i, plan := range []func(context.Context, Options) (*Plan, error){PlanExport, PlanImport} {
		to := filepath.Join(root, []string{"exported", "imported"}[i])
		if err := os.Remove(filepath.Join(from, name)); err != nil {
			t.Fatal(err)
		}
		p, err := plan(t.Context(), optionsFor(from, to))
		if err != nil {
			t.Fatal(err)
		}
		err = p.Apply(t.Context())
		p.Close()
		if got, rerr := os.ReadFile(filepath.Join(to, name)); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s has the index %x, want %x: %v, %v", to, got, want, err, rerr)
		}
		if ours, _ := filepath.Glob(filepath.Join(to, "millrace-*")); i == 0 && len(ours) > 0 {
			t.Errorf("the directory for Kafka has %s", strings.Join(ours, ", "))
		}
		from = to
	}
}
