package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// documentedSteps returns the settings and commands of the page that tells users how to secure a
// running cluster.
func documentedSteps(t *testing.T) (steps []string) {
	t.Helper()
	page := testfile.Read(t, "../../docs/how-to/secure-a-running-cluster.md")
	for i, part := range strings.Split(page, "```\n") {
		if i%2 == 1 {
			steps = append(steps, part)
		}
	}
	return steps
}

// properties is the content of a server.properties file.
type properties []string

// apply sets the settings in a text. It replaces those that are there.
func (p *properties) apply(text string) {
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		key, _, _ := strings.Cut(line, "=")
		if i := slices.IndexFunc(*p, func(old string) bool { return strings.HasPrefix(old, key+"=") }); i >= 0 {
			(*p)[i] = line
		} else {
			*p = append(*p, line)
		}
	}
}

// follower is a member of a group that must see every record of a topic.
type follower struct {
	t      *testing.T
	client *kgo.Client
	done   sync.WaitGroup
	mu     sync.Mutex
	next   map[int32]int64
}

// follow joins a group. next has the offsets up to which earlier members have read.
func follow(t *testing.T, topic, group string, next map[int32]int64, opts ...kgo.Opt) *follower {
	t.Helper()
	client := brokertest.Connect(t, append(append(brokertest.FastRetries(), opts...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	f := &follower{t: t, client: client, next: next}
	f.done.Go(func() {
		for {
			fetches := client.PollFetches(t.Context())
			if fetches.IsClientClosed() || t.Context().Err() != nil {
				return
			}
			fetches.EachError(func(_ string, p int32, err error) {
				if rejoins := (*kgo.ErrGroupSession)(nil); !errors.As(err, &rejoins) { // the client repeats that itself
					t.Errorf("the group cannot read partition %d: %v", p, err)
				}
			})
			f.mu.Lock()
			fetches.EachRecord(func(r *kgo.Record) {
				if r.Offset > f.next[r.Partition] {
					t.Errorf("partition %d: the group reads offset %d where %d was due", r.Partition, r.Offset, f.next[r.Partition])
				}
				f.next[r.Partition] = max(f.next[r.Partition], r.Offset+1) // a rebalance may repeat records
			})
			f.mu.Unlock()
		}
	})
	return f
}

// end waits until the group has read all records, and leaves it.
func (f *follower) end(sent []uint64) {
	f.t.Helper()
	wait.ForNoError(f.t, "the group to read all records", func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		for p, n := range sent {
			if f.next[int32(p)] < int64(n) {
				return fmt.Errorf("it has read up to %v of %v", f.next, sent)
			}
		}
		return nil
	})
	if err := f.client.CommitUncommittedOffsets(bounded(f.t)); err != nil {
		f.t.Fatal(err)
	}
	f.client.Close()
	f.done.Wait()
}

// A cluster of an earlier release is upgraded node by node, still in plaintext. Then it gets TLS,
// logins and permissions by the steps in docs/security.md. A producer and a group work all the time,
// and no record is lost.
func TestAPlaintextClusterIsSecuredWithoutAStop(t *testing.T) {
	t.Parallel()
	old := releaseBinary(t, effort.Pick("0.2.0", "0.1.0"))
	steps := documentedSteps(t)
	if len(steps) != 3 {
		t.Fatalf("the section has %d steps with settings or commands", len(steps))
	}
	a := certtest.NewAuthority(t)
	c := prepareThree(t)
	var hosts []string
	for _, address := range c.At.Clients {
		host, _, _ := strings.Cut(address, ":")
		hosts = append(hosts, host)
	}
	secured := brokertest.FreeAddresses(t, hosts...)
	var files [3]string
	var settings [3]properties
	var own [3]*strings.Replacer // what differs from the example on the page
	write := func(i int, text string) {
		t.Helper()
		settings[i].apply(own[i].Replace(text))
		testfile.Write(t, files[i], strings.Join(settings[i], "\n")+"\n")
	}
	for i := range c.Nodes {
		dir := filepath.Dir(testfile.Temp(t, "node.pem", testfile.Read(t, c.keystore(a, i))))
		testfile.Write(t, filepath.Join(dir, "ca.pem"), a.Public())
		own[i] = strings.NewReplacer("10.0.0.1:9092", c.At.Clients[i], "10.0.0.1:9093", c.At.Controllers[i], "10.0.0.1:9094", secured[i], "/etc/millrace", dir)
		for name, text := range map[string]string{"first-users": "admin:...\n", "shop-password": "shop-secret\n"} {
			testfile.Write(t, filepath.Join(dir, name), text)
		}
		files[i] = filepath.Join(dir, "server.properties")
		write(i, strings.Join(append(c.At.Settings(i), "log.dirs="+t.TempDir(), "millrace.admin.listener=off", "default.replication.factor=3",
			"min.insync.replicas=2", "offsets.topic.num.partitions=3"), "\n"))
		c.Nodes[i] = newBroker(t, "--config", files[i])
		c.Nodes[i].Command[0] = old
	}
	c.Start(0, 1, 2)

	client := c.Client()
	admin := kadm.NewClient(client)
	createTopic(t, admin, 3, 3, nil, "orders")
	s := newStream(t, c.Seeds(), "orders", 3, streamRate)
	f := follow(t, "orders", "billing", map[int32]int64{}, c.Seeds())
	round := func(change func(i int)) {
		t.Helper()
		for i, b := range c.Nodes {
			b.Stop()
			change(i)
			c.Start(i)
			c.AwaitInSync(admin, "orders")
		}
	}
	round(func(i int) { c.Nodes[i].Command[0] = millrace })
	round(func(i int) { write(i, steps[0]) })

	tools := t.TempDir()
	if err := os.Symlink(millrace, filepath.Join(tools, "millrace")); err != nil {
		t.Fatal(err)
	}
	shell := exec.CommandContext(t.Context(), "sh", "-e", "-c", own[0].Replace(steps[1]))
	shell.Env = append(os.Environ(), "PATH="+tools+":"+os.Getenv("PATH"))
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	as := func(user, password string) []kgo.Opt {
		return []kgo.Opt{kgo.SeedBrokers(secured...), kgo.DialTLSConfig(&tls.Config{RootCAs: a.Roots}),
			kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism())}
	}
	shop := as("shop", "shop-secret")
	s.end()
	f.end(s.sent)
	s = resumeStream(t, s.sent, shop[0], "orders", streamRate, shop[1:]...)
	f = follow(t, "orders", "billing", f.next, shop...)
	admin = kadm.NewClient(brokertest.Connect(t, append(brokertest.FastRetries(), as("admin", "...")...)...))
	round(func(i int) { write(i, steps[2]) })
	s.end()
	f.end(s.sent)
	t.Logf("%d records", s.count.Load())
	for _, b := range c.Nodes {
		verify(t, b, "orders", s.sent, true, shop[1:]...)
	}
	stranger := brokertest.Connect(t, append(as("shop", "wrong"), kgo.RetryTimeout(5*time.Second))...)
	if err := stranger.Ping(bounded(t)); err == nil {
		t.Error("a wrong password is accepted")
	}
	brokertest.StopAll(c.Nodes...)
}
