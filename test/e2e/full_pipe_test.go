package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/wait"
)

// startIntoFullPipe starts the broker with a stderr that is full, and that is never read.
func startIntoFullPipe(b *broker) {
	t := b.T
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	defer w.Close()
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	if err == nil {
		_, err = w.Write(make([]byte, size))
	}
	cmd, exited := exec.Command(b.Command[0], b.Command[1:]...), make(chan struct{})
	cmd.Stderr = w
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	b.Cmd, b.Exited = cmd, exited
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(exited)
	}()
}

func TestAFullPipeOnStderrStallsNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := newBroker(t, "--port", "0", "--data-dir", dir)
	startIntoFullPipe(b)
	b.AwaitReady()
	for range 4 { // the event loops log these connections
		c := dial(b)
		if _, err := c.Write([]byte(strings.Repeat("\x7f", 8))); err != nil {
			t.Fatal(err)
		}
		if err := ended(c); err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	firstProduce(t, b, "t")

	second := newBroker(t, "--port", "0", "--data-dir", dir)
	startIntoFullPipe(second)
	wait.For(t, "the exit of a second broker on the directory", second.Ended)
	if code := second.Cmd.ProcessState.ExitCode(); code != 1 {
		t.Errorf("it exits with %d", code)
	}

	b.Stop()
	if _, err := os.Stat(dir + "/.kafka_cleanshutdown"); err != nil {
		t.Errorf("the stop was not clean: %v", err)
	}
}
