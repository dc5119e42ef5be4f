package netio

import (
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/testing/wait"
)

func mustReplace(t *testing.T, s *Server, remove []string, add ...Listener) {
	t.Helper()
	if err := errors.Join(s.CheckListeners(remove, add), s.ReplaceListeners(remove, add, func() {})); err != nil {
		t.Fatal(err)
	}
}

// holdsRequests returns a handler that echoes, except for the requests "hold", which it passes on.
func holdsRequests() (Handler, chan *Reply) {
	held := make(chan *Reply, 1)
	return funcs{frame: func(c *Conn, r *Reply) {
		if string(r.Frame) != "hold" {
			echo(c, r)
			return
		}
		r.Buf = append(r.Buf, r.Frame...)
		held <- r
	}}, held
}

func TestAMovedListenerRespondsBeforeItsConnectionsEnd(t *testing.T) {
	t.Parallel()
	handler, held := holdsRequests()
	s, _ := serve(t, handler, func(o *Options) { o.removalGrace = time.Hour })
	idle, busy := dial(t, s), dial(t, s)
	idle.send([]byte("a"))
	idle.expect([]byte("a"))
	busy.send([]byte("hold"))
	r := <-held

	mustReplace(t, s, nil, Listener{Name: "other", Host: "127.0.0.1"})
	idle.send([]byte("b"))
	idle.expect([]byte("b"))

	mustReplace(t, s, []string{"test"}, Listener{Name: "test", Host: "127.0.0.1"})
	idle.expectClosed()
	r.Send()
	busy.expect([]byte("hold"))
	busy.expectClosed()

	c := dial(t, s)
	mustReplace(t, s, []string{"other"})
	c.send([]byte("c"))
	c.expect([]byte("c"))
	if s.Addr("other").IsValid() || s.ConnectionsOn("test") != 1 {
		t.Errorf("the removed listener has the address %v, and the moved one %d connections", s.Addr("other"), s.ConnectionsOn("test"))
	}
}

func TestARequestCannotKeepARemovedListener(t *testing.T) {
	t.Parallel()
	handler, held := holdsRequests()
	s, _ := serve(t, handler, func(o *Options) { o.removalGrace = time.Millisecond })
	c := dial(t, s)
	c.send([]byte("hold"))
	r := <-held
	mustReplace(t, s, []string{"test"})
	c.expectClosed()
	r.Send()
}

// A connection may be accepted before its listener is removed, and reach its loop afterwards. The
// handler may know the name of the listener with another protection by then.
func TestALateConnectionOfARemovedListenerIsNotServed(t *testing.T) {
	t.Parallel()
	accepted, goOn := make(chan struct{}), make(chan struct{})
	s, _ := serve(t, funcs{frame: echo}, func(o *Options) { o.Accepted = func() { close(accepted); <-goOn } })
	c, err := net.Dial("tcp", s.Addr("test").String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	<-accepted
	s.accept.all()[0].removed.Store(true)
	if _, err := c.Write(frameOf([]byte("a"))); err != nil {
		t.Fatal(err)
	}
	close(goOn)
	if response, err := readFrame(c); err == nil {
		t.Errorf("the connection has got the response %q", response)
	}
}

func TestAPortPassesToAnotherListenerOrStays(t *testing.T) {
	t.Parallel()
	s, _ := serve(t, funcs{frame: echo}, nil)
	taken, err := tcpport.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	address, before := s.Addr("test"), dial(t, s)
	// The response shows that the connection has left the kernel's queue, which ends with its socket.
	before.send([]byte("a"))
	before.expect([]byte("a"))
	heir := Listener{Name: "heir", Host: "127.0.0.1", Port: int(address.Port())}
	for _, add := range [][]Listener{
		{heir, {Name: "blocked", Host: "127.0.0.1", Port: taken.Addr().(*net.TCPAddr).Port}},
		{heir, {Name: "blocked", Host: "127.0.0.1", Port: heir.Port}},
	} {
		checked := s.CheckListeners([]string{"test"}, add)
		err := s.ReplaceListeners([]string{"test"}, add, func() { t.Error("a change that fails has called between") })
		for _, err := range []error{checked, err} {
			if !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), "blocked") {
				t.Fatalf("%v: %v", add, err)
			}
		}
		for _, c := range []*client{before, dial(t, s)} {
			c.send([]byte("a"))
			c.expect([]byte("a"))
		}
	}
	if err := s.CheckListeners(nil, []Listener{heir}); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("the port of a listener that stays: %v", err)
	}

	if err := s.CheckListeners([]string{"test"}, []Listener{{Name: "twin", Host: "127.0.0.2", Port: heir.Port}, heir}); err != nil {
		t.Errorf("one port on two hosts: %v", err)
	}
	mustReplace(t, s, []string{"test"}, heir)
	before.expectClosed()
	c, err := net.Dial("tcp", address.String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	wait.For(t, "the connection to the new listener", func() bool { return s.ConnectionsOn("heir") == 1 })

	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := s.ReplaceListeners(nil, []Listener{{Name: "late", Host: "127.0.0.1"}}, func() {}); !errors.Is(err, ErrShutdown) {
		t.Errorf("after Close: %v", err)
	}
}

// serve checks at the end that no connection and no memory is left.
func TestListenersAreReplacedWhileClientsConnect(t *testing.T) {
	t.Parallel()
	s, _ := serve(t, funcs{frame: echo}, nil)
	steady := dial(t, s)
	var clients sync.WaitGroup
	var stop atomic.Bool
	defer clients.Wait()
	defer stop.Store(true)
	mustReplace(t, s, nil, Listener{Name: "moving", Host: "127.0.0.1"})
	for range 50 {
		c, err := net.Dial("tcp", s.Addr("moving").String())
		if err != nil {
			t.Fatal(err)
		}
		clients.Go(func() { // it sends until the server ends the connection
			defer c.Close()
			for err := error(nil); err == nil && !stop.Load(); {
				if _, err = c.Write(frameOf([]byte("a"))); err == nil {
					_, err = readFrame(c)
				}
			}
		})
		mustReplace(t, s, []string{"moving"}, Listener{Name: "moving", Host: "127.0.0.1"})
		steady.send([]byte("b"))
		steady.expect([]byte("b"))
	}
	wait.For(t, "the end of the connections to the old addresses", func() bool { return s.Stats().Connections == 1 })
}
