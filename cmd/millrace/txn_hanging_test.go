package main

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/wire/record"
)

// A transaction that no coordinator knows holds back the readers of committed records. The commands
// name it, and end it.
func TestHangingTransaction(t *testing.T) {
	t.Parallel()
	// As the older clients do, the producer begins a transaction that its coordinator does not know.
	server := startServer(t, t.TempDir(), "transaction.partition.verification.enable=false", "transaction.max.timeout.ms=1")
	commands := tool(t, "-b", server.Kafka)
	commands.Must(cli.ExitOK, "topic create orders -p 2")
	client := brokertest.Connect(t, kgo.SeedBrokers(server.Kafka))
	var b record.Builder
	b.Reset(record.BuildOptions{Transactional: true, Idempotent: true, ProducerID: 4711, ProducerEpoch: 3})
	b.Add(1_700_000_000_000, nil, []byte("x"))
	batch, _, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	produce := kmsg.NewPtrProduceRequest()
	produce.TransactionID = kmsg.StringPtr("payment")
	produce.Acks = -1
	produce.TimeoutMillis = 10_000
	produce.Topics = []kmsg.ProduceRequestTopic{{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: 1, Records: batch}}}}
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(0, 9)
	old := brokertest.Connect(t, kgo.SeedBrokers(server.Kafka), kgo.MaxVersions(versions))
	answer, err := produce.RequestWith(context.Background(), old)
	if err == nil {
		err = kerr.ErrorForCode(answer.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		t.Fatal(err)
	}
	stable := func() int64 {
		offsets, err := kadm.NewClient(client).ListCommittedOffsets(context.Background(), "orders")
		if err != nil {
			t.Fatal(err)
		}
		o, _ := offsets.Lookup("orders", 1)
		return o.Offset
	}
	if n := stable(); n != 0 {
		t.Fatalf("readers get %d records of an open transaction", n)
	}

	commands.Expect(cli.ExitOK, "txn list", "Hanging  4711/3", "orders:1")
	commands.Expect(cli.ExitOK, "txn list --state hanging -o json", `"state": "Hanging"`, `"producer_id": 4711`, `"coordinator": null`)
	commands.Expect(cli.ExitUnhealthy, "doctor --only cluster", "1 hanging transaction", "producer 4711/3", "millrace txn abort --hanging")
	commands.Expect(cli.ExitUsage, "txn abort --hanging", "would abort the hanging transaction of producer 4711/3", "nothing was aborted")
	commands.Expect(cli.ExitOK, "txn abort --hanging --topic orders:0 --yes", "no transaction hangs")
	if n := stable(); n != 0 {
		t.Fatalf("readers get %d records, and nothing was aborted", n)
	}
	commands.Expect(cli.ExitOK, "txn abort --hanging --yes", "aborted the hanging transaction of producer 4711/3")
	if n := stable(); n != 2 {
		t.Errorf("readers get up to offset %d, want 2, the end with the marker", n)
	}
	if out := commands.Must(cli.ExitOK, "txn list --state hanging"); strings.Contains(out, "4711") {
		t.Errorf("it still hangs:\n%s", out)
	}
}
