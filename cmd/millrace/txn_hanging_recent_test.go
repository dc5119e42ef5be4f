//go:build linux && !386 && !arm

package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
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
	expect := func(want string, args ...string) {
		t.Helper()
		if out, err := exec.Command(binary, args...).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("millrace %s: %v; the output does not contain %q:\n%s", strings.Join(args, " "), err, want, out)
		}
	}
	begin := func(address, id string) *kgo.Client {
		c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.TransactionalID(id), kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation())
		check(err)
		t.Cleanup(c.Close)
		check(c.BeginTransaction())
		check(c.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr())
		return c
	}
	source, copied := startServer(t, t.TempDir()), t.TempDir()
	old, _, err := begin(source.Kafka, "old").ProducerID(t.Context())
	check(err)
	expect("no transaction hangs", "txn", "abort", "--hanging", "--yes", "-b", source.Kafka)
	expect("millrace txn abort --hanging", "log", "mirror", "--data-dir", filepath.Join(copied, "data"), "--topic", "orders", "--exit", "-b", source.Kafka)

	server := startServer(t, copied, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	expect("would abort the hanging transaction", "txn", "abort", "--hanging", "--dry-run", "-b", server.Kafka)
	live := begin(server.Kafka, "live")
	admin := kadm.NewClient(live)
	hide := kadm.NewACLs().Allow("User:other").AllowHosts("*").TransactionalIDs("li").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpAll)
	_, err = admin.CreateACLs(t.Context(), hide)
	check(err)
	expect("may not describe every transactional id", "txn", "abort", "--hanging", "--yes", "-b", server.Kafka)
	_, err = admin.DeleteACLs(t.Context(), hide)
	check(err)

	expect(fmt.Sprintf("aborted the hanging transaction of producer %d/", old), "txn", "abort", "--hanging", "--yes", "-b", server.Kafka)
	check(live.EndTransaction(t.Context(), kgo.TryCommit))
	c, err := kgo.NewClient(kgo.SeedBrokers(server.Kafka), kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	check(err)
	defer c.Close()
	if records := c.PollRecords(t.Context(), 1).Records(); len(records) != 1 || records[0].Offset != 1 {
		t.Errorf("a reader of committed records begins with %v, want offset 1", records)
	}
}
