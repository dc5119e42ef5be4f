package netio

import (
	"context"
	"fmt"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/panjf2000/gnet/v2"

	"github.com/millrace/millrace/internal/testing/wait"
)

// A goroutine that waits in a system call keeps its processor. At the start there is no spare one.
func TestTheGoroutinesOfANewServerPark(t *testing.T) {
	var s *Server
	// Goroutines inherit the label, which tells them from those of other tests.
	pprof.Do(t.Context(), pprof.Labels("test", t.Name()), func(context.Context) {
		s, _ = serve(t, funcs{}, func(o *Options) { o.Shared = false })
	})
	wait.ForNoError(t, "all loops and the poll to park", func() error {
		var profile strings.Builder
		if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
			return err
		}
		_, groups, _ := strings.Cut(profile.String(), "\n") // The first line is a title.
		parked := 0
		for group := range strings.SplitSeq(groups, "\n\n") {
			if !strings.Contains(group, `"`+t.Name()+`"`) || !strings.Contains(group, "sleep.(*Input).Wait") {
				continue
			}
			var goroutines int
			if _, err := fmt.Sscan(group, &goroutines); err != nil {
				return err
			}
			parked += goroutines
		}
		if want := len(s.loops) + 1; parked != want {
			return fmt.Errorf("%d of %d goroutines are parked:\n%s", parked, want, &profile)
		}
		return nil
	})
}

// gnet reports the event of its tasks only once. If it reads that event together with one of a
// socket, the loop must not wait after the socket's.
func TestATaskIsNotLostBesideTraffic(t *testing.T) {
	s, _ := serve(t, funcs{}, nil)
	g := s.engine.(*engine).loops[0]
	done := make(chan struct{}, 1)
	for i := range 5000 {
		if _, err := g.sentinel.Write(oneByte[:]); err != nil {
			t.Fatal(err)
		}
		g.loop.post(func() { done <- struct{}{} })
		select {
		case <-done:
		case <-time.After(patience):
			t.Fatalf("task %d has not run", i)
		}
	}
}

// gnet runs many tasks before it reads a socket. They must not fill that of the sentinel.
func TestManyTasksInARow(t *testing.T) {
	s, _ := serve(t, funcs{}, nil)
	g := s.engine.(*engine).loops[0]
	done := make(chan struct{})
	g.loop.post(func() {
		for range 1000 {
			g.wake()
		}
		_ = g.handle.Execute(t.Context(), gnet.RunnableFunc(func(context.Context) error { close(done); return nil }))
	})
	select {
	case <-done:
	case <-time.After(patience):
		_ = g.sentinel.Close()
		t.Fatal("the loop hangs")
	}
}
