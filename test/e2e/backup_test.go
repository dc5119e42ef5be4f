package e2e

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/node/backupapi"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// A secured cluster is saved under load, loses all its data directories, and is restored to three
// nodes. Its clients go on with their CA certificate, passwords, permissions and offsets.
func TestASecuredClusterIsRestoredFromItsBackup(t *testing.T) {
	t.Parallel()
	c, root := prepareThree(t), t.TempDir()
	run := func(want int, stdin string, args ...string) string {
		t.Helper()
		out, said, code := commands(t).Run(stdin, args...)
		if code != want {
			t.Fatalf("%v: exit code %d, want %d\n%s%s", args, code, want, out, said)
		}
		return out + said
	}
	for i := range c.Nodes {
		c.dirs[i] = filepath.Join(root, fmt.Sprint("node", i+1))
		c.Nodes[i] = newBroker(t, "--secure", "--data-dir", c.dirs[i])
		c.Nodes[i].Set(fmt.Sprint("node.id=", i+1), "controller.quorum.voters="+c.At.Voters(), "millrace.admin.listener=off",
			"listeners=SASL_SSL://"+c.At.Clients[i]+",CONTROLLER://"+c.At.Controllers[i], "offsets.topic.num.partitions=2",
			"transaction.state.log.num.partitions=2")
	}
	c.Nodes[0].Start()
	wait.ForNoError(t, "a token", func() error {
		token, said, code := commands(t).Run("", "cluster", "join-token", "--data-dir", c.dirs[0], "-o", "token")
		c.Nodes[1].Env = append(os.Environ(), "MILLRACE_JOIN="+strings.TrimSpace(token))
		c.Nodes[2].Env = c.Nodes[1].Env
		return errorUnless(code == 0 && said == "", "exit code %d, %s", code, said)
	})
	c.Start(1, 2)
	c.Nodes[0].AwaitReady()

	// The clients keep their files outside of the data directories.
	keep := func(name string) string { return testfile.Temp(t, name, testfile.Read(t, c.dirs[0], name)) }
	properties, ca := keep("client.properties"), keep("millrace-secure-ca.pem")
	users, roots := testfile.Read(t, c.dirs[0], "millrace-secure-users"), certtest.Roots(t, ca)
	connect := func(user, password string, options ...kgo.Opt) *kgo.Client {
		return brokertest.Connect(t, append(options, c.Seeds(), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
			kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.MetadataMinAge(100*time.Millisecond))...)
	}
	admin := kadm.NewClient(connect("admin", strings.TrimSpace(strings.TrimPrefix(users, "admin:"))))
	wait.ForNoError(t, "the first user", func() error { _, err := admin.ListTopics(bounded(t)); return err })
	for _, topic := range []string{"app-orders", "app-ledger", "private"} {
		createTopic(t, admin, 3, 3, nil, topic)
	}
	askController(t, "alice", nil, func() error {
		_, user := admin.AlterUserSCRAMs(bounded(t), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "her password"}})
		_, quota := admin.AlterClientQuotas(bounded(t), []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("alice")}},
			Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 77_000_000}}}})
		_, acls := admin.CreateACLs(bounded(t), kadm.NewACLs().Allow("User:alice").Topics("app-").Groups("app-").TransactionalIDs("app-").
			ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpAll))
		return errors.Join(user, quota, acls)
	})
	alice := func(options ...kgo.Opt) *kgo.Client { return connect("alice", "her password", options...) }
	asAdmin := []string{"--command-config", properties, "-b", strings.Join(c.At.Clients, ",")}
	for _, address := range c.At.Clients {
		wait.ForNoError(t, "the permissions of alice", func() error {
			_, said, code := commands(t).Run("her password", "topic", "describe", "app-orders", "-b", address, "--tls-ca", ca, "--sasl-user", "alice",
				"--sasl-password-file", "/dev/stdin")
			return errorUnless(code == 0, "%s", said)
		})
	}

	// The load: numbered orders, a reader that commits their offsets, and transactions over three
	// partitions.
	load, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	var ordered, committed, booked atomic.Int64
	producer := alice()
	reader := kadm.NewClient(alice())
	bookkeeper := alice(kgo.TransactionalID("app-books"))
	book := func(ctx context.Context, cl *kgo.Client, value string) error {
		err := cl.BeginTransaction()
		for p := range int32(3) {
			cl.Produce(ctx, &kgo.Record{Topic: "app-ledger", Partition: p, Value: []byte(value)}, nil)
		}
		if err = errors.Join(err, cl.Flush(ctx)); err != nil {
			return err
		}
		return cl.EndTransaction(ctx, kgo.TryCommit)
	}
	repeat := func(step func() error) {
		workers.Go(func() {
			for load.Err() == nil {
				if err := step(); err != nil {
					t.Errorf("the load: %v", err)
					return
				}
			}
		})
	}
	repeat(func() error {
		defer ordered.Add(1)
		return producer.ProduceSync(bounded(t), &kgo.Record{Topic: "app-orders", Value: strconv.AppendInt(nil, ordered.Load(), 10)}).FirstErr()
	})
	repeat(func() error {
		var offsets kadm.Offsets
		at := ordered.Load()
		offsets.AddOffset("app-orders", 0, at, -1)
		if reader.CommitAllOffsets(bounded(t), "app-readers", offsets) == nil { // the coordinator may still be loading
			committed.Store(at)
		}
		return nil
	})
	repeat(func() error {
		defer booked.Add(1)
		return book(bounded(t), bookkeeper, strconv.FormatInt(booked.Load(), 10))
	})
	goOn := func() {
		at, books := ordered.Load(), booked.Load()
		wait.For(t, "the load", func() bool { return t.Failed() || (committed.Load() > at+5 && booked.Load() > books+2) })
	}

	stranger, err := tls.Dial("tcp", c.At.Clients[0], &tls.Config{RootCAs: roots})
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	if _, err := backupapi.Ask(stranger, -1); err == nil {
		t.Error("a client without a login gets the metadata")
	}
	dir := filepath.Join(root, "backup")
	if said := run(6, "her password", "backup", dir, "-b", c.At.Clients[1], "--tls-ca", ca, "--sasl-user", "alice",
		"--sasl-password-file", "/dev/stdin"); !strings.Contains(said, "only a super user") {
		t.Errorf("a backup by alice: %s", said)
	}
	if said := run(6, "her password", "log", "mirror", "--exit", "--data-dir", filepath.Join(root, "mirror"), "-b", c.At.Clients[1], "--tls-ca", ca,
		"--sasl-user", "alice", "--sasl-password-file", "/dev/stdin"); !strings.Contains(said, "may lack topics") {
		t.Errorf("a mirror by alice: %s", said)
	}
	goOn()
	if said := run(0, "", append([]string{"backup", dir}, asAdmin...)...); !strings.Contains(said, "lacks     the key of the certificate authority") {
		t.Errorf("a backup without --authority: %s", said)
	}
	goOn()
	leastOrdered := ordered.Load()
	leastCommitted := committed.Load()
	leastBooked := booked.Load()
	var summary struct {
		Complete, Authority bool
		Bytes               int64
		Copied              int64 `json:"copied_bytes"`
	}
	out := run(0, "", append([]string{"backup", dir, "--authority", filepath.Join(c.dirs[0], "millrace-secure-authority.pem"), "-o", "json"}, asAdmin...)...)
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&summary); err != nil || !summary.Complete || !summary.Authority || summary.Copied >= summary.Bytes {
		t.Errorf("the second backup: %v, %s", err, out)
	}
	goOn()
	stop()
	workers.Wait()

	for i, b := range c.Nodes {
		b.Kill()
		b.Env = nil
		if os.RemoveAll(c.dirs[i]) != nil {
			t.Fatal("cannot delete", c.dirs[i])
		}
	}
	run(0, "", "backup", "verify", dir)
	for i := range c.Nodes {
		// The directory stays secured without the flag.
		c.Nodes[i].Command = slices.DeleteFunc(c.Nodes[i].Command, func(word string) bool { return word == "--secure" })
		run(0, "", "restore", dir, "--data-dir", c.dirs[i], "--node", strconv.Itoa(i+1))
	}
	c.Start(0, 1, 2)
	wait.ForNoError(t, "a healthy cluster", func() error {
		out, said, code := commands(t).Run("", append([]string{"cluster", "health"}, asAdmin...)...)
		return errorUnless(code == 0, "%s%s", out, said)
	})
	if said := run(0, "", append([]string{"quota", "list", "-o", "json"}, asAdmin...)...); !strings.Contains(said, "77000000") {
		t.Errorf("the quotas: %s", said)
	}
	if err := producer.ProduceSync(bounded(t), &kgo.Record{Topic: "private"}).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("alice writes to another topic: %v", err)
	}

	// The producer of the orders and the reader have run all the time. The bookkeeper starts again.
	last := &kgo.Record{Topic: "app-orders", Value: []byte("end")}
	wait.ForNoError(t, "an order", func() error { return producer.ProduceSync(bounded(t), last).FirstErr() })
	if err := book(bounded(t), alice(kgo.TransactionalID("app-books")), "end"); err != nil {
		t.Fatal(err)
	}
	offsets, err := reader.FetchOffsets(bounded(t), "app-readers")
	at := offsets["app-orders"][0].At
	if err != nil || at < leastCommitted || at > last.Offset || last.Offset < leastOrdered {
		t.Errorf("the group is at %d and the orders end at %d, want at least %d and %d: %v", at, last.Offset, leastCommitted, leastOrdered, err)
	}
	// count reads numbered records, and returns how many precede the last one in each partition.
	count := func(cl *kgo.Client, from int64, partitions int) (next [3]int64) {
		defer cl.Close()
		next[0] = from
		for partitions > 0 {
			fetches := cl.PollFetches(bounded(t))
			if err := fetches.Err(); err != nil {
				t.Fatal(err)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				if string(r.Value) == "end" {
					partitions--
				} else if next[r.Partition]++; string(r.Value) != strconv.FormatInt(next[r.Partition]-1, 10) {
					t.Fatalf("%s-%d has %q at offset %d, want %d", r.Topic, r.Partition, r.Value, r.Offset, next[r.Partition]-1)
				}
			})
		}
		return next
	}
	for from, options := range map[int64][]kgo.Opt{0: nil, at: {kgo.ConsumerGroup("app-readers")}} {
		if n := count(alice(append(options, kgo.ConsumeTopics("app-orders"))...), from, 1); n[0] != last.Offset {
			t.Errorf("from %d on, the orders end at %d, want %d", from, n[0], last.Offset)
		}
	}
	if n := count(alice(kgo.ConsumeTopics("app-ledger"), kgo.FetchIsolationLevel(kgo.ReadCommitted())), 0, 3); n[0] < leastBooked || n[0] != n[1] || n[0] != n[2] {
		t.Errorf("the partitions have %v transactions, want the same number of at least %d", n, leastBooked)
	}
}
