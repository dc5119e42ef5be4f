package netio

import (
	"os"
	"os/exec"
	"runtime/metrics"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// inSystemCalls returns the number of goroutines that are in a system call. Each of them may keep
// one of Go's processors.
func inSystemCalls() uint64 {
	s := []metrics.Sample{{Name: "/sched/goroutines/not-in-go:goroutines"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

func TestASharedServerLeavesGoItsProcessors(t *testing.T) {
	s, _ := serve(t, funcs{}, func(o *Options) { o.Shared = true })
	c := dial(t, s)
	c.send([]byte("x"))
	c.expect([]byte("x"))
	wait.For(t, "the server to sleep without a system call", func() bool { return inSystemCalls() == 0 })
}

// The tests of the order, the pauses and the end of connections run again with Options.Shared.
func TestASharedServerServesAlike(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs many tests again")
	}
	cmd := exec.Command(os.Args[0], "-test.timeout=10m",
		"-test.run=Hold|HalfCloseWhile|Resets|ARequestInWork|LetsRepliesLeave|RequestOrder|Abort|CloseEnds|CloseByTheHandler|Detach|Largest|Giant|KeepOutlives|Paused|Visit|PerAddress|PerListener|MaxConn")
	cmd.Env = append(os.Environ(), "NETIO_SHARED=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
