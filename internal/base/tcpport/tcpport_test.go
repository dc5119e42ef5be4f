package tcpport

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestCloseFreesThePortDespiteACopyOfTheDescriptor(t *testing.T) {
	l, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	copied, err := l.File() // as in a child process before its exec
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Close()
	accepted := make(chan error)
	go func() {
		_, err := l.Accept()
		accepted <- err
	}()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-accepted; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept returned %v", err)
	}
	if listens, err := syscall.GetsockoptInt(int(copied.Fd()), syscall.SOL_SOCKET, syscall.SO_ACCEPTCONN); err != nil || listens != 0 {
		t.Errorf("the copy listens: %d, %v", listens, err)
	}
	if err := l.Close(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the second Close returned %v", err)
	}
}
