package netio

import (
	"bytes"
	"errors"
	"io"
	"net"
	"runtime/debug"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// A connection that is given away goes on with every byte in both directions, and the server has
// forgotten it: its end does not end the connection, and no descriptor stays behind.
func TestDetach(t *testing.T) {
	taken := make(chan net.Conn, 1)
	why := make(chan error, 1)
	s, _ := serve(t, funcs{
		frame: func(c *Conn, r *Reply) {
			if string(r.Frame) != "away" {
				echo(c, r)
				return
			}
			r.Discard()
			c.Detach(func(conn net.Conn, err error) {
				if err != nil {
					t.Error(err)
				}
				taken <- conn
			})
			c.Detach(func(conn net.Conn, err error) {
				if conn != nil || !errors.Is(err, net.ErrClosed) {
					t.Errorf("the second who wants it gets %v, %v", conn, err)
				}
			})
		},
		closed: func(_ *Conn, err error) { why <- err },
	}, nil)
	before := -1
	big := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	for range 20 {
		c := dial(t, s)
		c.send([]byte("here"))
		c.expect([]byte("here"))
		c.send([]byte("away"))
		conn := <-taken
		if err := <-why; err != ErrDetached {
			t.Errorf("closed: %v", err)
		}
		if st := s.Stats(); st.Connections != 0 {
			t.Errorf("%d connections are counted", st.Connections)
		}
		if _, err := conn.Write([]byte("go")); err != nil {
			t.Fatal(err)
		}
		var word [2]byte
		if _, err := io.ReadFull(c, word[:]); err != nil || string(word[:]) != "go" {
			t.Fatalf("%q, %v", word, err)
		}
		there := make(chan error, 1)
		go func() {
			_, err := c.Write(big)
			there <- err
		}()
		got := make([]byte, len(big))
		if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, big) {
			t.Fatalf("what came is not what was sent: %v", err)
		}
		if err := <-there; err != nil {
			t.Fatal(err)
		}
		if err := conn.Close(); err != nil {
			t.Fatal(err)
		}
		c.expectClosed()
		_ = c.Close()
		if before < 0 {
			before = openFiles(t) // Go's poller and the like are there by now
		}
	}
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a finalizer would close a leaked file during the wait
	// With TLS the client sees the end of the connection before the loop has closed its own descriptor.
	wait.For(t, "no more descriptors than after the first connection", func() bool { return openFiles(t) <= before })
}
