package netio

import (
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// ErrDetached is passed to Handler.Closed for a connection that continues outside of the server.
var ErrDetached = errors.New("the connection goes on elsewhere")

// detachment is the reason for closing a connection that Detach gives away.
type detachment struct {
	take func(net.Conn, error)
}

func (*detachment) Error() string { return ErrDetached.Error() }

// Detach gives the connection away. take gets it after the loop has released it and Handler.Closed
// has been called. If it has closed before, take gets an error.
//
// Bytes that the client has sent after the current frame are lost, and responses that have not left
// are not sent. So the client must wait for the first response of the new owner. take runs on the
// loop and must not block. Loop only.
func (c *Conn) Detach(take func(net.Conn, error)) {
	if c.dead || c.closing {
		take(nil, net.ErrClosed)
		return
	}
	c.abort(&detachment{take}) // only the new owner writes from now on
}

// duplicate returns the socket as a new connection in Go's poller. The transport still holds its
// own descriptor. It closes it next and reads nothing more.
func (c *Conn) duplicate() (net.Conn, error) {
	fd, err := unix.FcntlInt(uintptr(c.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("dup: %w", err)
	}
	f := os.NewFile(uintptr(fd), "detached")
	conn, err := net.FileConn(f)
	_ = f.Close() // FileConn has made a duplicate
	return conn, err
}
