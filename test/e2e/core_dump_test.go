package e2e

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// startWithCoreDumps starts a secure server in the directory where, with the highest limit for core dumps.
func startWithCoreDumps(t *testing.T, where, dataDir, traceback string) *brokertest.Node {
	t.Helper()
	if coreLimit(t, os.Getpid()).Max == 0 {
		t.Skip("core dumps are not allowed here")
	}
	allowed := []string{"sh", "-c", `cd "$0" && ulimit -c "$(ulimit -H -c)" && exec "$@"`, where}
	b := newBroker(t, "--secure", "--port", "0", "--data-dir", dataDir)
	b.Command = append(allowed, b.Command...)
	b.Env = append(os.Environ(), "GOTRACEBACK="+traceback, "GOMAXPROCS=2")
	return b.StartAndAwait()
}

func coreLimit(t *testing.T, pid int) (limit unix.Rlimit) {
	t.Helper()
	if err := unix.Prlimit(pid, unix.RLIMIT_CORE, nil, &limit); err != nil {
		t.Fatal(err)
	}
	return limit
}

// The limit also prevents the dump of a process whose signal handler crashes.
func TestAServerForbidsCoreDumpsUnlessItIsAskedForThem(t *testing.T) {
	t.Parallel()
	highest := coreLimit(t, os.Getpid()).Max
	for traceback, soft := range map[string]uint64{"": 0, "all": 0, "crash": highest} {
		b := startWithCoreDumps(t, t.TempDir(), t.TempDir(), traceback)
		if got, want := coreLimit(t, b.Cmd.Process.Pid), (unix.Rlimit{Cur: soft, Max: highest}); got != want {
			t.Errorf("GOTRACEBACK=%s: the limit of core dumps is %+v, want %+v", traceback, got, want)
		}
	}
}

// A core dump has all keys and passwords. A server that ends by a signal writes none, even where the
// system allows it, unless GOTRACEBACK=crash asks for one.
func TestASecureServerLeavesNoCoreDump(t *testing.T) {
	t.Parallel()
	for _, signal := range []syscall.Signal{syscall.SIGABRT, syscall.SIGSEGV} {
		dir, where := t.TempDir(), t.TempDir()
		b := startWithCoreDumps(t, where, dir, "")
		// A signal during the change of GOMAXPROCS can crash Go's handler before it prints the stack.
		wait.For(t, "the reserved processors", func() bool { return b.Scrape("/metrics")["go_sched_gomaxprocs_threads"] > 2 })
		if err := b.Cmd.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
		select {
		case <-b.Exited:
		case <-time.After(wait.Limit):
			t.Fatalf("the server goes on after %v", signal)
		}
		if state := b.Cmd.ProcessState.Sys().(syscall.WaitStatus); state.CoreDump() {
			t.Errorf("%v: the server has written a core dump", signal)
		}
		if left, err := os.ReadDir(where); err != nil || len(left) > 0 {
			t.Errorf("%v: files in the working directory: %v, %v", signal, left, err)
		}
		users := testfile.Read(t, dir, "millrace-secure-users")
		_, password, _ := strings.Cut(strings.TrimSpace(users), ":")
		if log := b.Log(); !strings.Contains(log, "goroutine ") || strings.Contains(log, password) {
			t.Errorf("%v: the log has no stack, or it has the password:\n%s", signal, b.Tail(20))
		}
	}
}
