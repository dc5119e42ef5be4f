package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The commands show an open transaction and abort it, and its producer cannot commit any more. The
// files of the coordinator tell the same afterwards.
func TestOpenTransactionIsAborted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := startServer(t, dir, "transaction.state.log.num.partitions=1")
	run := func(exit int, args []string, parts ...string) {
		t.Helper()
		c := exec.Command(binary, args...)
		out, err := c.CombinedOutput()
		if c.ProcessState.ExitCode() != exit {
			t.Fatalf("millrace %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		for _, part := range parts {
			if !strings.Contains(string(out), part) {
				t.Errorf("millrace %s does not print %q:\n%s", strings.Join(args, " "), part, out)
			}
		}
	}
	ask := func(args ...string) []string { return append(args, "-b", server.Kafka) }
	run(cli.ExitOK, ask("topic", "create", "orders"))
	producer, err := kgo.NewClient(kgo.SeedBrokers(server.Kafka), kgo.TransactionalID("payment"), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	run(cli.ExitOK, ask("txn", "list", "--state", "ongoing"), "payment", "Ongoing", "orders:0")
	run(cli.ExitOK, ask("txn", "describe", "payment", "-o", "json"), `"state": "Ongoing"`, `"first_offset": 0`)
	run(cli.ExitUsage, ask("txn", "abort", "payment"), "would abort payment", "nothing was aborted")
	run(cli.ExitOK, ask("txn", "abort", "payment", "--yes"), "aborted payment")
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
		t.Error("the producer commits its aborted transaction")
	}
	if err := server.Stop(wait.Limit); err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(dir, "data", "__transaction_state-0")
	run(cli.ExitOK, []string{"log", "dump", "--records", log}, "payment: Ongoing", "orders-0", "payment: PrepareAbort", "payment: CompleteAbort")
	run(cli.ExitOK, []string{"log", "verify", filepath.Join(dir, "data")})
}
