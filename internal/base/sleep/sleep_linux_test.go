package sleep

import (
	"errors"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/wait"
)

func TestInput(t *testing.T) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fds[0])
	in, err := NewInput(fds[0])
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	wait := func(timeout time.Duration, want error) {
		if err := in.Wait(timeout); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	wait(10*time.Millisecond, os.ErrDeadlineExceeded)
	for range 500 {
		go unix.Write(fds[1], []byte{1})
		wait(time.Minute, nil)
		wait(0, nil) // the byte is still there
		if n, err := unix.Read(fds[0], make([]byte, 1)); n != 1 {
			t.Fatalf("the wait ended without a byte: %v", err)
		}
	}
	go unix.Close(fds[1])
	wait(time.Minute, nil)
	if n := testing.AllocsPerRun(100, func() { wait(time.Minute, nil) }); n != 0 {
		t.Errorf("%v allocations for a wait", n)
	}
}

func TestReservedProcessorsDoNotCountAsCores(t *testing.T) {
	cores := Cores()
	Reserve()
	Reserve()
	wait.For(t, "the reserved processors", func() bool { return runtime.GOMAXPROCS(0) > cores })
	if all := runtime.GOMAXPROCS(0); Cores() != cores || all != 2*cores+forWorkers {
		t.Errorf("%d cores became %d, with %d processors", cores, Cores(), all)
	}
}
