//go:build linux && !386 && !arm

package main

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
)

// A transaction that is open in a copy without its coordinator hangs at once, whatever its age. A
// live transaction does not, also if ACLs hide its transactional id from the user.
func TestRecentTransactionsHangOnlyWithoutACoordinator(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	begin := func(address, id string) *kgo.Client {
		c := brokertest.Connect(t, kgo.SeedBrokers(address), kgo.TransactionalID(id), kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation())
		check(c.BeginTransaction())
		check(c.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr())
		return c
	}
	source, copied := startServer(t, t.TempDir()), t.TempDir()
	old, _, err := begin(source.Kafka, "old").ProducerID(t.Context())
	check(err)
	tool(t, "-b", source.Kafka).Must(0, "txn abort --hanging --yes", "no transaction hangs")
	tool(t, "-b", source.Kafka, "--data-dir", filepath.Join(copied, "data")).Must(0, "log mirror --topic orders --exit", "millrace txn abort --hanging")

	server := startServer(t, copied, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	tool(t, "-b", server.Kafka).Must(0, "txn abort --hanging --dry-run", "would abort the hanging transaction")
	live := begin(server.Kafka, "live")
	admin := kadm.NewClient(live)
	hide := kadm.NewACLs().Allow("User:other").AllowHosts("*").TransactionalIDs("li").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpAll)
	_, err = admin.CreateACLs(t.Context(), hide)
	check(err)
	tool(t, "-b", server.Kafka).Must(0, "txn abort --hanging --yes", "may not describe every transactional id")
	_, err = admin.DeleteACLs(t.Context(), hide)
	check(err)

	tool(t, "-b", server.Kafka).Must(0, "txn abort --hanging --yes", fmt.Sprintf("aborted the hanging transaction of producer %d/", old))
	check(live.EndTransaction(t.Context(), kgo.TryCommit))
	c := brokertest.Connect(t, kgo.SeedBrokers(server.Kafka), kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if records := c.PollRecords(t.Context(), 1).Records(); len(records) != 1 || records[0].Offset != 1 {
		t.Errorf("a reader of committed records begins with %v, want offset 1", records)
	}
}
