package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// terminal opens a pseudo terminal. The process under test gets the far end.
func terminal(t testing.TB) (near, far *os.File) {
	near, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = near.Close() })
	if err := unix.IoctlSetPointerInt(int(near.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(near.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	far, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })
	return near, far
}

// The first Ctrl-C at the confirmation prompt ends the command without a change.
func TestInterruptedQuestionIsNo(t *testing.T) {
	t.Parallel()
	create := startCommand(t, nil, "topic", "create", "sig-asked")
	create.run(t)
	create.ends(t, 0)
	_, far := terminal(t)
	c := startCommand(t, nil, "topic", "delete", "sig-asked")
	c.Stdin = far
	c.run(t)
	c.stderr.wait(t, "type yes to continue: ")
	c.signal(t, syscall.SIGINT)
	c.ends(t, 130)
	if said := c.stderr.all.String(); !strings.Contains(said, "nothing was deleted") {
		t.Errorf("said %q", said)
	}
}
