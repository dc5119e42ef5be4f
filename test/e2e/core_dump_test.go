package e2e

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// A core dump has all keys and passwords. A server that ends by a signal writes none, even where the
// system allows it, unless GOTRACEBACK=crash asks for one.
func TestASecureServerLeavesNoCoreDump(t *testing.T) {
	t.Parallel()
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_CORE, &limit); err != nil {
		t.Fatal(err)
	}
	if limit.Max == 0 {
		t.Skip("core dumps are not allowed here")
	}
	for _, signal := range []syscall.Signal{syscall.SIGABRT, syscall.SIGSEGV} {
		dir, where := t.TempDir(), t.TempDir()
		allowed := []string{"sh", "-c", `cd "$0" && ulimit -c "$(ulimit -H -c)" && exec "$@"`, where}
		b := newBroker(t, "--secure", "--port", "0", "--data-dir", dir)
		b.Command = append(allowed, b.Command...)
		b.Env = append(os.Environ(), "GOTRACEBACK=")
		b.StartAndAwait()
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
