package netio

import (
	"context"
	"testing"
	"time"

	"github.com/panjf2000/gnet/v2"
)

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
