// Package examples tests the programs in its directories, and the tutorial that uses them.
package examples

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

// A shell starts a background job with SIGINT ignored. Python and Java would inherit that and keep
// it. They do not inherit a handler.
func init() {
	if signal.Ignored(os.Interrupt) {
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}
}

func TestGo(t *testing.T) {
	t.Parallel()
	binary.Path(t) // makes a cached result depend on the sources of the examples
	dir := t.TempDir()
	mustRun(t, "go", "build", "-ldflags", "-s -w", "-o", dir, "./go/...")
	t.Run("producer", func(t *testing.T) { testProducer(t, dir+"/producer") })
	t.Run("group", func(t *testing.T) { testGroup(t, dir+"/group") })
	t.Run("transaction", func(t *testing.T) { testTransaction(t, dir+"/transaction") })
	t.Run("queue", func(t *testing.T) { testQueue(t, dir+"/queue") })
}

func testProducer(t *testing.T, command ...string) {
	k := startBroker(t)
	p := start(t, k, "", command...)
	p.send("alice:tea\r\nbob:coffee\nalice:cake: two\ncarol:juice")
	p.input.Close()
	p.expectEnd(0, "4 acknowledged, 0 failed\n")
	// These are the partitions that Kafka's Java client chooses for the keys.
	expectRecords(t, k.Records("orders"), "0 bob coffee", "0 carol juice", "1 alice cake: two", "1 alice tea")

	p = start(t, k, "", command...)
	p.send(strings.Repeat("long ", 100_000) + "\n")
	p.input.Close()
	p.expectEnd(0, "1 acknowledged, 0 failed\n")

	refused := k.Fail(kafkatest.Produce, "TOPIC_AUTHORIZATION_FAILED")
	p = start(t, k, "", command...)
	p.send("bob:soup\n")
	p.input.Close()
	p.expectEnd(1, "0 acknowledged, 1 failed\n")
	refused.Stop()

	// Ctrl-C comes while the input is open and a record waits for its acknowledgement.
	slow := k.Fail(kafkatest.Produce, "").Delay(300 * time.Millisecond)
	p = start(t, k, "", command...)
	p.send("no key\n")
	wait.For(t, "the request", func() bool { return slow.Hits() > 0 })
	p.interrupt("1 acknowledged, 0 failed\n")
}

func testGroup(t *testing.T, command ...string) {
	k := startBroker(t)
	k.Produce("orders", order("alice", "tea"), order("bob", "coffee"))

	// The examples of all languages must share one group, so each needs the assignor of franz-go.
	var joined atomic.Bool
	k.CreateTopic("other", 1)
	other, err := kgo.NewClient(kgo.SeedBrokers(k.Addr()), kgo.ConsumerGroup("kitchen"), kgo.ConsumeTopics("other"),
		kgo.HeartbeatInterval(50*time.Millisecond), kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { joined.Store(true) }))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	wait.For(t, "another member", joined.Load)

	// A member that cannot handle a record must not commit it.
	start(t, k, "/dev/full", command...).expectEnd(1, "")

	const want = "partition 0, offset 0: alice ordered tea\npartition 0, offset 1: bob ordered coffee\n"
	p := start(t, k, "", command...)
	p.await(p.stdout, want)
	p.interrupt(want)
	k.WaitForGroup("kitchen", "orders")
}

func testTransaction(t *testing.T, command ...string) {
	k := startBroker(t)
	k.CreateTopic("invoices", 1)
	k.Produce("orders", order("alice", "tea"), order("bob", "coffee"))

	k.Fail(kafkatest.Produce, "INVALID_RECORD").Once()
	start(t, k, "", command...).expectEnd(1, "")

	k.Fail(kafkatest.TxnOffsetCommit, "ILLEGAL_GENERATION").Once()
	const want = "aborted 2 invoices; the group gets their orders again\ncommitted 2 invoices\n"
	p := start(t, k, "", command...)
	p.await(p.stdout, want)
	p.interrupt(want)
	k.WaitForGroup("billing", "orders")
	expectRecords(t, k.WaitForCommittedRecords("invoices", 2), "0 alice invoice for tea", "0 bob invoice for coffee")
}

func testQueue(t *testing.T, command ...string) {
	k := startBroker(t)
	mustRun(t, binary.Path(t), "config", "set", "-b", k.Addr(), "group/couriers", "share.auto.offset.reset=earliest")
	k.Produce("orders", order("alice", "tea"), order("bob", ""), order("carol", "juice"))

	const want = "brought tea to alice\nbrought juice to carol\n"
	p := start(t, k, "", command...)
	p.await(p.stdout, want)
	p.interrupt(want)
	k.WaitForGroup("couriers", "orders")
	if log := p.read(p.stderr); strings.Count(log, "rejected the order of bob") != 1 {
		t.Errorf("the empty order was not rejected once:\n%s", log)
	}

	// A member that cannot handle a record releases it, and gets it again.
	k.Produce("orders", order("dave", "soup"))
	p = start(t, k, "/dev/full", command...)
	p.await(p.stderr, "released the order of dave after delivery 2")
	p.interrupt("")
}

func mustRun(t *testing.T, command ...string) {
	t.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

func startBroker(t *testing.T) *kafkatest.Cluster {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("orders", 2)
	return k
}

func order(key, value string) kafkatest.Record {
	return kafkatest.Record{Key: key, Value: value}
}

// expectRecords compares partition, key and value of the records with a sorted list.
func expectRecords(t *testing.T, records []kafkatest.Record, want ...string) {
	t.Helper()
	var got []string
	for _, r := range records {
		got = append(got, fmt.Sprintf("%d %s %s", r.Partition, r.Key, r.Value))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the topic has %q, want %q", got, want)
	}
}

// program is a running example.
type program struct {
	t              *testing.T
	cmd            *exec.Cmd
	input          io.WriteCloser
	stdout, stderr string // paths of files
}

// start runs an example. If device is not empty, the output goes there, and stdout stays empty.
func start(t *testing.T, k *kafkatest.Cluster, device string, command ...string) *program {
	t.Helper()
	dir := t.TempDir()
	p := &program{t: t, cmd: exec.Command(command[0], command[1:]...), stdout: filepath.Join(dir, "out"), stderr: filepath.Join(dir, "err")}
	p.cmd.Env = append(os.Environ(), "KAFKA_BROKERS="+k.Addr())
	p.cmd.Stdout, p.cmd.Stderr = create(t, p.stdout), create(t, p.stderr)
	if device != "" {
		p.cmd.Stdout = create(t, device)
	}
	var err error
	if p.input, err = p.cmd.StdinPipe(); err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill() // it has ended, unless the test has failed
		if t.Failed() {
			t.Logf("%s printed:\n%s%s", command, p.read(p.stdout), p.read(p.stderr))
		}
	})
	return p
}

func create(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func (p *program) read(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		p.t.Fatal(err)
	}
	return string(text)
}

func (p *program) send(text string) {
	if _, err := io.WriteString(p.input, text); err != nil {
		p.t.Fatal(err)
	}
}

func (p *program) await(path, text string) {
	p.t.Helper()
	wait.For(p.t, fmt.Sprintf("the output %q", text), func() bool { return strings.Contains(p.read(path), text) })
}

// interrupt sends the signal of Ctrl-C, and expects a clean end with the given output.
func (p *program) interrupt(output string) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGINT); err != nil {
		p.t.Fatal(err)
	}
	code := 0
	if p.cmd.Args[0] == "java" {
		code = 128 + int(syscall.SIGINT) // the exit code of a JVM after its shutdown hooks
	}
	p.expectEnd(code, output)
}

func (p *program) expectEnd(code int, output string) {
	p.t.Helper()
	defer time.AfterFunc(wait.Limit, func() { _ = p.cmd.Process.Kill() }).Stop()
	err := p.cmd.Wait()
	if p.cmd.ProcessState.ExitCode() != code || p.read(p.stdout) != output {
		p.t.Fatalf("the program ended with %v; want the exit code %d and the output %q", err, code, output)
	}
}
