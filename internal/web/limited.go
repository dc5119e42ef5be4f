package web

import (
	"net"
	"sync"

	"github.com/millrace/millrace/internal/base/machine"
)

// limited is a listener with a limit on its connections. It closes a connection above the limit as
// soon as it has accepted it, so that the client notices at once.
//
// An address without a connection may exceed the limit, up to twice its value. Otherwise one client
// with idle connections would make the probes of a supervisor fail, which then restarts the broker.
type limited struct {
	net.Listener
	most int

	mu     sync.Mutex
	open   int
	byHost map[string]int
}

// LimitConnections returns a listener that keeps about most connections open.
func LimitConnections(l net.Listener, most int) net.Listener { return newLimited(l, most) }

func newLimited(l net.Listener, most int) *limited {
	return &limited{Listener: l, most: most, byHost: map[string]int{}}
}

func (l *limited) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		host, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // each TCP address has a port
		if machine.HTTPConnection.HasDescriptor() && l.admit(host) {
			return &counted{Conn: c, release: sync.OnceFunc(func() { l.release(host) })}, nil
		}
		_ = c.Close() // nothing was sent on it
	}
}

func (l *limited) admit(host string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open >= 2*l.most || (l.open >= l.most && l.byHost[host] > 0) {
		return false
	}
	l.open++
	l.byHost[host]++
	return true
}

func (l *limited) release(host string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if l.byHost[host]--; l.byHost[host] == 0 {
		delete(l.byHost, host)
	}
}

// counted is a connection of a limited listener.
type counted struct {
	net.Conn
	release func()
}

func (c *counted) Close() error {
	c.release()
	return c.Conn.Close()
}
