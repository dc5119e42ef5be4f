package peer

import (
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

// boundPort returns a socket with a port of its own, which refuses connections.
func boundPort(t *testing.T) (fd int, address string) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	name, _ := syscall.Getsockname(fd)
	return fd, fmt.Sprint("127.0.0.1:", name.(*syscall.SockaddrInet4).Port)
}

// offered gives r an offer, and returns the end of the offering node.
func offered(t *testing.T, r *Reverse) net.Conn {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	far, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })
	near, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	r.Hold(near)
	return far
}

func TestAnOfferReplacesAPortThatDropsPackets(t *testing.T) {
	fd, address := boundPort(t)
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	// The kernel drops further attempts to connect when the queue of a listener is full.
	wait.For(t, "a full queue", func() bool {
		conn, err := net.DialTimeout("tcp", address, 50*time.Millisecond)
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err != nil
	})
	blocked := 0
	d := Dialer{Reverse: NewReverse(func(bool) { blocked++ })}
	for range 2 {
		far := offered(t, d.Reverse)
		go func() {
			if socket, err := NewReverse(nil).Offer(far); err == nil {
				_, _ = socket.Write([]byte("hello"))
			}
			_ = far.Close()
		}()
		conn, err := d.Dial(t.Context(), address, wait.Limit, giveUpEarly)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(conn); string(got) != "hello" {
			t.Errorf("read %q, %v", got, err)
		}
		_ = conn.Close()
	}
	if blocked != 1 {
		t.Errorf("the blocked port was reported %d times", blocked)
	}
}

// A refusal makes the controller fence a broker at once.
func TestTheOfferOfAnEndedProcessHidesNoRefusal(t *testing.T) {
	_, address := boundPort(t)
	d := Dialer{Reverse: NewReverse(func(bool) { t.Error("the port counts as blocked") })}
	_ = offered(t, d.Reverse).Close()
	if _, err := d.Dial(t.Context(), address, wait.Limit, nil); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v", err)
	}
}
