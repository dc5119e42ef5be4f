package netio

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

// overseeing is a Handler that keeps the funcs of OverseeWith.
type overseeing struct {
	funcs
	eachLoop     func(f func(index int, passes int64, busy bool))
	refuse       func(bool)
	closeWaiting func(time.Duration)
}

func (o *overseeing) OverseeWith(eachLoop func(func(int, int64, bool)), refuse func(bool), closeWaiting func(time.Duration)) {
	o.eachLoop = eachLoop
	o.refuse = refuse
	o.closeWaiting = closeWaiting
}

// firstRead returns the error of a new connection. A reset may arrive before the dial has returned.
func firstRead(address string) error {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(patience))
	_, err = c.Read(make([]byte, 1))
	return err
}

// Clients of a blocked loop are sent away: those that it serves, those that wait for it, and new ones.
func TestClientsLeaveABlockedLoop(t *testing.T) {
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprint("shared=", shared), func(t *testing.T) {
			blocked, thaw := make(chan struct{}), make(chan struct{})
			h := &overseeing{funcs: funcs{frame: func(c *Conn, r *Reply) {
				if string(r.Frame) == "block" {
					close(blocked)
					<-thaw
				}
				echo(c, r)
			}}}
			s, _ := serve(t, h, func(o *Options) { o.Loops, o.Shared = 1, shared })
			func() {
				defer close(thaw)
				clients := []*client{dial(t, s), dial(t, s)}
				clients[1].send([]byte("x"))
				clients[1].expect([]byte("x"))
				clients[0].send([]byte("block"))
				<-blocked
				h.eachLoop(func(_ int, _ int64, busy bool) {
					if !busy {
						t.Error("the blocked loop is not busy")
					}
				})
				for range 20 { // more than the acceptor lets wait for a loop
					clients = append(clients, dial(t, s))
				}
				wait.For(t, "connections that wait for the loop", func() bool { return s.Stats().Accepted >= 10 })
				h.refuse(true)
				for _, c := range clients {
					c.expectClosed()
				}
				if err := firstRead(s.Addr("test").String()); !errors.Is(err, syscall.ECONNRESET) {
					t.Errorf("a new connection ends with %v, want a reset", err)
				}
			}()
			wait.For(t, "the end of all connections", func() bool { return s.Stats().Connections == 0 })
			h.refuse(false)
			c := dial(t, s)
			c.send([]byte("again"))
			c.expect([]byte("again"))
		})
	}
}

func TestOnlyConnectionsWithAWaitingRequestAreClosed(t *testing.T) {
	stuck := make(chan *Reply, 1)
	h := &overseeing{funcs: funcs{frame: func(c *Conn, r *Reply) {
		if string(r.Frame) == "wait" {
			stuck <- r
			return
		}
		echo(c, r)
	}}}
	s, _ := serve(t, h, nil)
	idle, waiting := dial(t, s), dial(t, s)
	idle.send([]byte("x"))
	idle.expect([]byte("x"))
	waiting.send([]byte("wait"), []byte("behind"))
	r := <-stuck
	defer r.Discard()
	h.closeWaiting(time.Hour)
	for done, left := s.Conns(func(*Conn) {}), len(s.loops); left > 0; left-- {
		<-done
	}
	if open := s.Stats().Connections; open != 2 {
		t.Errorf("%d connections are left after a young request", open)
	}
	wait.For(t, "the end of one connection", func() bool {
		h.closeWaiting(time.Millisecond)
		return s.Stats().Connections < 2
	})
	waiting.expectClosed()
	idle.send([]byte("y"))
	idle.expect([]byte("y"))
}
