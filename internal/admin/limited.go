package admin

import (
	"net"
	"sync"
	"sync/atomic"
)

// limited is a listener with a limit on its connections. It closes a connection above the limit as
// soon as it has accepted it, so that the client notices at once.
type limited struct {
	net.Listener
	most int64
	open atomic.Int64
}

func newLimited(l net.Listener, most int64) *limited { return &limited{Listener: l, most: most} }

func (l *limited) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.open.Add(1) <= l.most {
			return &counted{Conn: c, limited: l}, nil
		}
		l.open.Add(-1)
		_ = c.Close() // nothing was sent on it
	}
}

// counted is a connection of a limited listener.
type counted struct {
	net.Conn
	limited *limited
	once    sync.Once
}

func (c *counted) Close() error {
	c.once.Do(func() { c.limited.open.Add(-1) })
	return c.Conn.Close()
}
