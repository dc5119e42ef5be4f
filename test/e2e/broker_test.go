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
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

var millrace string // the binary under test

var named = flag.String("millrace", "", "the binary under test; default: MILLRACE_TEST_BINARY, or else it is built")

func TestMain(m *testing.M) {
	brokertest.RunWrapper()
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

type broker = brokertest.Node

// newBroker prepares a server with any flags.
func newBroker(t testing.TB, flags ...string) *broker {
	return brokertest.NewNode(t, binary.Path(t), flags...)
}

// start runs `millrace server` on dir and returns when it is ready. Port 0 takes a free one.
func start(t testing.TB, dir string, port int, options ...string) *broker {
	t.Helper()
	return startWith(t, nil, dir, port, options...)
}

// startWith runs the server under a wrapper command such as strace.
func startWith(t testing.TB, wrapper []string, dir string, port int, options ...string) *broker {
	t.Helper()
	b := newBroker(t, "--port", strconv.Itoa(port), "--data-dir", dir).Set(options...)
	b.Command = append(wrapper, b.Command...)
	return b.StartAndAwait()
}

// startAtFixedAddress starts a server whose address stays the same after restart. No other test can
// take its port while it is down.
func startAtFixedAddress(t *testing.T, settings ...string) *broker {
	t.Helper()
	return brokertest.NewCluster(t, binary.Path(t), []string{""}, settings...).Nodes[0].StartAndAwait()
}

// commands returns the commands of the binary under test, with further arguments.
func commands(t testing.TB, args ...string) brokertest.Tool {
	return brokertest.Tool{T: t, Program: millrace}.With(args...)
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
