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

// reserve returns when Reserve has added its processors.
func reserve(t *testing.T) {
	Reserve()
	wait.For(t, "the reserved processors", func() bool { return spareSignals.Load() == forWorkers })
}

// bothWays runs a test for waits that park, and for waits in a system call. The test calls choose
// before each wait.
func bothWays(t *testing.T, test func(t *testing.T, choose func(*history))) {
	reserve(t)
	for name, short := range map[string]int{"rare": 0, "frequent": shortRun} {
		t.Run(name, func(t *testing.T) {
			before := spareInputs.Load() + spareSignals.Load()
			test(t, func(h *history) { h.short = short })
			if after := spareInputs.Load() + spareSignals.Load(); after != before {
				t.Errorf("%d of %d reserved processors are free afterwards", after, before)
			}
		})
	}
}

func TestNoSignalIsLost(t *testing.T) {
	bothWays(t, func(t *testing.T, choose func(*history)) {
		const rounds = 2000
		ping := NewSignal()
		pong := NewSignal()
		turns := 0
		go func() {
			for range rounds {
				choose(&ping.history)
				ping.Wait()
				turns++
				pong.Set()
			}
		}()
		for i := range rounds {
			ping.Set()
			choose(&pong.history)
			pong.Wait()
			if turns != i+1 {
				t.Fatalf("wait %d ended after %d signals", i+1, turns)
			}
		}
	})
}

func TestAWorkerWithoutWorkReturnsItsProcessor(t *testing.T) {
	reserve(t)
	s, done := NewSignal(), make(chan struct{})
	s.short = shortRun
	go func() { s.Wait(); close(done) }()
	for began := time.Now(); s.state.Load() != parked; runtime.Gosched() {
		if time.Since(began) > time.Minute {
			t.Fatal("the worker does not park")
		}
	}
	if n := spareSignals.Load(); n != forWorkers {
		t.Errorf("%d of %d processors are free", n, forWorkers)
	}
	s.Set()
	<-done
}

func TestInput(t *testing.T) {
	bothWays(t, func(t *testing.T, choose func(*history)) {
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
			choose(&in.history)
			if err := in.Wait(timeout); !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
		wait(shortWait, os.ErrDeadlineExceeded)
		if in.Frequent() {
			t.Error("events count as frequent after a long wait")
		}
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
	})
}

func TestReservedProcessorsDoNotCountAsCores(t *testing.T) {
	cores := Cores()
	reserve(t)
	reserve(t)
	if all := runtime.GOMAXPROCS(0); Cores() != cores || all != 2*cores+forStreams+forWorkers {
		t.Errorf("%d cores became %d, with %d processors", cores, Cores(), all)
	}
}
