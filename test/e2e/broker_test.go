// Package e2e tests the real binary over TCP, with crashes, traced system calls and hostile
// clients.
//
// Tests run in parallel, except those that measure a speed. These run first and alone, and only at
// the full level of internal/testing/effort.
package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

var millrace string // the binary under test

var named = flag.String("millrace", "", "the binary under test; default: MILLRACE_TEST_BINARY, or else it is built")

func TestMain(m *testing.M) {
	// Most tests wait for their brokers, so more of them run than there are processors. The loads of
	// the full level use a processor each. -parallel overrides this.
	_ = flag.Set("test.parallel", strconv.Itoa(effort.Pick(2, 1)*runtime.GOMAXPROCS(0))) // the flag exists
	flag.Parse()
	binary.Use(*named)
	var err error
	if millrace, err = binary.Find(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// broker is one running process of the binary under test.
type broker struct {
	*brokerproc.Process
	t    testing.TB
	port int // of Kafka, which is the address of its Kafka listener
}

// start runs `millrace server` on dir and returns when it is ready. Port 0 takes a free one.
func start(t testing.TB, dir string, port int, options ...string) *broker {
	t.Helper()
	return startWith(t, nil, dir, port, options...)
}

// startWith runs the server under a wrapper command such as strace.
func startWith(t testing.TB, wrapper []string, dir string, port int, options ...string) *broker {
	t.Helper()
	b := newBroker(t, "--port", strconv.Itoa(port), "--data-dir", dir)
	b.set(options...)
	b.Command = append(wrapper, b.Command...)
	b.launch()
	b.await()
	return b
}

// startAtFixedAddress starts a server whose address stays the same after restart. No other test can
// take its port while it is down.
func startAtFixedAddress(t testing.TB, settings ...string) *broker {
	t.Helper()
	at, err := brokerproc.NewIsolatedCluster(1)
	if err != nil {
		t.Fatal(err)
	}
	b := newBroker(t)
	b.set(append(append(at.Settings(0), "millrace.admin.listener=off"), settings...)...)
	b.launch()
	b.await()
	return b
}

// killAndRestart ends the process with SIGKILL, starts it again and waits until it is ready.
func (b *broker) killAndRestart() {
	b.t.Helper()
	b.Kill()
	b.launch()
	b.await()
}

// newBroker prepares a server with any flags.
func newBroker(t testing.TB, flags ...string) *broker {
	t.Helper()
	b := &broker{t: t, Process: brokerproc.Server(t.TempDir(), append([]string{binary.Path(t), "server"}, flags...)...)}
	t.Cleanup(func() {
		b.Kill()
		if t.Failed() && b.Cmd != nil {
			t.Logf("end of the log of the broker at %s:\n%s", b.Kafka, b.Tail(30))
		}
	})
	return b
}

// set adds settings for the next start.
func (b *broker) set(settings ...string) {
	b.Command = append(b.Command, brokerproc.Options(settings...)...)
}

// launch starts a process without waiting until it is ready.
func (b *broker) launch() {
	b.t.Helper()
	if err := b.Start(); err != nil {
		b.t.Fatal(err)
	}
}

// await waits until the broker is ready.
func (b *broker) await() {
	b.t.Helper()
	if err := b.Await(b.t.Context(), wait.Limit, b.Ready); err != nil {
		b.t.Fatal(err)
	}
	_, port, _ := strings.Cut(b.Kafka, ":")
	b.port, _ = strconv.Atoi(port)
}

// stop ends the process with SIGTERM and fails the test unless its exit code is 0.
func (b *broker) stop() {
	b.t.Helper()
	if err := b.Stop(wait.Limit); err != nil {
		b.t.Fatal(err)
	}
}

// pid returns the process id of the server, also if it runs under a wrapper.
func (b *broker) pid() int {
	pid := b.Cmd.Process.Pid
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	if f := strings.Fields(string(children)); b.Command[0] != millrace && len(f) > 0 {
		pid, _ = strconv.Atoi(f[0])
	}
	return pid
}

// client returns a franz-go client that is closed at the end of the test.
func (b *broker) client(opts ...kgo.Opt) *kgo.Client {
	b.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.Kafka)}, opts...)...)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(cl.Close)
	return cl
}

// bounded returns a context for a request that must succeed. Its limit only ends a test that hangs.
func bounded(t testing.TB) context.Context { return within(t, wait.Limit) }

// within returns a context for long work, or for one attempt in a loop that tries again.
func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// errorUnless returns nil if ok is true, and else an error with the message.
func errorUnless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
