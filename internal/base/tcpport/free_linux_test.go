package tcpport

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

func TestCheckFreeFindsAListener(t *testing.T) {
	l, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	for _, host := range []string{"127.0.0.1", "0.0.0.0", ""} {
		if err := CheckFree(net.JoinHostPort(host, port)); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("host %q: got %v, want the error for an address in use", host, err)
		}
	}
}

func TestCheckFreeAcceptsNoClient(t *testing.T) {
	// The reservation keeps the port from programs that ask for a free one. The address differs from
	// that of other tests, which may still know the port from an earlier server.
	reserved, err := Reserve(netip.MustParseAddrPort("127.0.0.77:0"))
	if err != nil {
		t.Fatal(err)
	}
	defer reserved.Release()
	address, done := reserved.Addr.String(), make(chan struct{})
	var checks sync.WaitGroup
	defer checks.Wait()
	defer close(done)
	checks.Go(func() {
		for {
			if err := CheckFree(address); err != nil {
				t.Error(err)
				return
			}
			select {
			case <-done:
				return
			default:
			}
		}
	})
	for range 1000 {
		c, err := net.Dial("tcp", address)
		if err == nil {
			c.Close()
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("got %v, want a refused connection", err)
		}
	}
}
