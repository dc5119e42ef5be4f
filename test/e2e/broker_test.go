// Package e2e tests the real binary over TCP, with crashes, traced system calls and hostile
// clients.
package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/tools/brokerproc"
)

var (
	millrace string // the binary under test
	scratch  string // directory for files of all tests; removed at the end
)

var named = flag.String("millrace", "", "the binary under test; if none is named, it is built")

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(func() int {
		var err error
		if scratch, err = os.MkdirTemp("", "millrace-e2e-"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(scratch)
		if millrace = *named; millrace != "" {
			return m.Run()
		}
		millrace = filepath.Join(scratch, "millrace")
		build := exec.Command("go", "build", "-o", millrace, "github.com/millrace/millrace/cmd/millrace")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "building the binary under test: %v\n%s", err, out)
			return 1
		}
		return m.Run()
	}())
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

// newBroker prepares a server with any flags.
func newBroker(t testing.TB, flags ...string) *broker {
	t.Helper()
	b := &broker{t: t, Process: brokerproc.Server(t.TempDir(), append([]string{millrace, "server"}, flags...)...)}
	t.Cleanup(b.Kill)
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
	if err := b.Await(b.t.Context(), 30*time.Second, b.Ready); err != nil {
		b.t.Fatal(err)
	}
	_, port, _ := strings.Cut(b.Kafka, ":")
	b.port, _ = strconv.Atoi(port)
}

// poll calls ok until it returns true or the limit has passed.
func poll(limit time.Duration, ok func() bool) bool {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); <-tick.C {
		if ok() {
			return true
		}
	}
	return false
}

// stop ends the process with SIGTERM and fails the test unless its exit code is 0.
func (b *broker) stop() {
	b.t.Helper()
	if err := b.Stop(time.Minute); err != nil {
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

func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}
