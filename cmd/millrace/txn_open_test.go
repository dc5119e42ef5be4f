package main

import (
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

// The commands show an open transaction and abort it, and its producer cannot commit any more. The
// files of the coordinator tell the same afterwards.
func TestOpenTransactionIsAborted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := startServer(t, dir, "transaction.state.log.num.partitions=1")
	commands := tool(t, "-b", server.Kafka)
	commands.Must(cli.ExitOK, "topic create orders")
	producer := brokertest.Connect(t, kgo.SeedBrokers(server.Kafka), kgo.TransactionalID("payment"), kgo.DefaultProduceTopic("orders"))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	brokertest.Produce(t, producer, kgo.StringRecord("x"))
	commands.Must(cli.ExitOK, "txn list --state ongoing", "payment", "Ongoing", "orders:0")
	commands.Must(cli.ExitOK, "txn describe payment -o json", `"state": "Ongoing"`, `"first_offset": 0`)
	commands.Must(cli.ExitUsage, "txn abort payment", "would abort payment", "nothing was aborted")
	commands.Must(cli.ExitOK, "txn abort payment --yes", "aborted payment")
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
		t.Error("the producer commits its aborted transaction")
	}
	server.Stop()
	log := filepath.Join(dir, "data", "__transaction_state-0")
	tool(t, log).Must(cli.ExitOK, "log dump --records", "payment: Ongoing", "orders-0", "payment: PrepareAbort", "payment: CompleteAbort")
	tool(t, filepath.Join(dir, "data")).Must(cli.ExitOK, "log verify")
}
