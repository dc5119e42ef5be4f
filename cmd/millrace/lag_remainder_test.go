package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

// transactor writes transactions to partition 0 of a topic.
type transactor struct {
	t      *testing.T
	client *kgo.Client
}

func newTransactor(t *testing.T, address, id, topic string) transactor {
	t.Helper()
	client := brokertest.Connect(t, kgo.SeedBrokers(address), kgo.TransactionalID(id), kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))
	return transactor{t, client}
}

// begin opens a transaction with one batch for each value.
func (p transactor) begin(values ...string) transactor {
	p.t.Helper()
	if err := p.client.BeginTransaction(); err != nil {
		p.t.Fatal(err)
	}
	for _, value := range values {
		brokertest.Produce(p.t, p.client, kgo.StringRecord(value))
	}
	return p
}

// end ends the transaction, and waits until readers see its marker at an offset.
func (p transactor) end(how kgo.TransactionEndTry, marker int64) {
	p.t.Helper()
	if err := p.client.EndTransaction(p.t.Context(), how); err != nil {
		p.t.Fatal(err)
	}
	topic := p.client.OptValue(kgo.DefaultProduceTopic).(string)
	wait.For(p.t, "the marker", func() bool {
		ends, err := kadm.NewClient(p.client).ListEndOffsets(p.t.Context(), topic)
		return err == nil && ends[topic][0].Offset == marker+1
	})
}

// smallCoordinators are settings with which the first group and transaction start quickly.
var smallCoordinators = []string{"transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
	"group.initial.rebalance.delay.ms=0"}

// Many clients commit the offset behind the last record that they have returned. The markers and
// aborted records behind it count in the lag, but nothing is left to read.
func TestMarkersAndAbortedRecordsAreNotUnread(t *testing.T) {
	t.Parallel()
	server := startServer(t, t.TempDir(), append(smallCoordinators, "millrace.durability=os")...)
	ask := func(args ...string) (string, string, int) { return millrace(t, append(args, "-b", server.Kafka)...) }
	expect := func(state string, lag int64, unread bool) {
		t.Helper()
		// A long search goes on in the next report, and the age is unknown until then.
		var document struct {
			Groups []struct {
				Lag   int64
				AgeMs *int64 `json:"age_ms"`
				Trend string
			}
		}
		var exit int
		wait.For(t, "an age", func() bool {
			var out, said string
			out, said, exit = ask("group", "lag", "billing", "--max-lag", "0", "-o", "json")
			decode(t, out, said, &document)
			return document.Groups[0].AgeMs != nil
		})
		g := document.Groups[0]
		if g.Lag != lag || (*g.AgeMs > 0) != unread || (g.Trend == "caught_up") == unread || (exit == cli.ExitUnhealthy) != unread {
			t.Errorf("%s: lag %d, age %d ms, trend %q, exit code %d", state, g.Lag, *g.AgeMs, g.Trend, exit)
		}
		// The alert MillraceConsumerGroupStalled compares these two series.
		const labels = `{consumergroup="billing",topic="orders"} `
		metrics := server.Page("/metrics")
		if !strings.Contains(metrics, fmt.Sprintln("kafka_consumergroup_lag_sum"+labels+fmt.Sprint(lag))) || strings.Contains(metrics, "millrace_group_catch_up_seconds"+labels+"0\n") == unread {
			t.Errorf("%s: the metrics differ from the command", state)
		}
	}
	ask("topic", "create", "orders")
	first, second := newTransactor(t, server.Kafka, "first", "orders"), newTransactor(t, server.Kafka, "second", "orders")
	first.begin("read").end(kgo.TryCommit, 1)
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 1, -1)
	wait.ForNoError(t, "the commit", func() error { return kadm.NewClient(first.client).CommitAllOffsets(t.Context(), "billing", offsets) })
	expect("a marker", 1, false)

	first.begin("a", "b")
	expect("an open transaction", 3, true)
	first.end(kgo.TryAbort, 4)
	expect("that transaction aborted", 4, false)

	first.begin(make([]string, 1100)...).end(kgo.TryAbort, 1105)
	expect("many aborted batches", 1105, false)
	if out, said, _ := ask("doctor"); !strings.Contains(out, "every group with a lag has members") {
		t.Errorf("doctor:\n%s%s", out, said)
	}

	first.begin("aborted")
	second.begin("committed").end(kgo.TryCommit, 1108)
	first.end(kgo.TryAbort, 1109)
	expect("a committed record inside an aborted transaction", 1109, true)
}

// The offset that the metrics give a share group counts the finished records, so it may point at the
// last marker while an earlier record waits.
func TestAShareGroupWithARecordBeforeAMarkerHasAnAge(t *testing.T) {
	t.Parallel()
	server := startServer(t, t.TempDir(), smallCoordinators...)
	withEnv(t, nil).Succeed("", "topic", "create", "jobs", "-b", server.Kafka)
	withEnv(t, nil).Succeed("", "consume", "jobs", "-g", "workers", "--protocol", "share", "-e", "-b", server.Kafka)
	newTransactor(t, server.Kafka, "writer", "jobs").begin("held", "done").end(kgo.TryCommit, 2)
	worker := brokertest.Connect(t, kgo.SeedBrokers(server.Kafka), kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	fetches := worker.PollFetches(t.Context())
	records := fetches.Records()
	if len(records) != 2 {
		t.Fatalf("%d records: %v", len(records), fetches.Err())
	}
	worker.MarkAcks(kgo.AckAccept, records[1])
	if err := worker.FlushAcks(t.Context()); err != nil {
		t.Fatal(err)
	}
	newTransactor(t, server.Kafka, "writer", "jobs").begin("aborted").end(kgo.TryAbort, 4)
	if out, said, exit := millrace(t, "group", "lag", "workers", "--max-lag", "0", "-b", server.Kafka); exit != cli.ExitUnhealthy || strings.Contains(out, "caught up") {
		t.Errorf("exit code %d\n%s%s", exit, out, said)
	}
}

func TestOneSilentShareGroupHidesNoOtherLag(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 1)
	commands := tool(t, "-b", k.Addr())
	for _, group := range []string{"a", "b", "c"} {
		commands.Must(0, "consume t -e --protocol share -g "+group)
	}
	k.Fail(kafkatest.API(kmsg.DescribeShareGroupOffsets), "").Delay(time.Minute).Once()
	if out, said, _ := commands.Run("", "group", "lag", "-o", "json", "--timeout", "3s"); strings.Count(out, `"error"`) != 1 {
		t.Errorf("only one group should lack its lag:\n%s%s", out, said)
	}
}
