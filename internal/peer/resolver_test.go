package peer

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

func TestConnectionsShareOneLookupASecond(t *testing.T) {
	for _, result := range []error{nil, &net.DNSError{IsNotFound: true}} {
		synctest.Test(t, func(t *testing.T) {
			var lookups atomic.Int64
			r := &Resolver{lookupHost: func(context.Context, string) ([]string, error) {
				lookups.Add(1)
				return []string{"127.0.0.1"}, result
			}}
			var links sync.WaitGroup
			for range 6 {
				links.Go(func() {
					for range 10 * time.Second / redialAfter {
						if _, err := r.resolve(t.Context(), "node"); !errors.Is(err, result) {
							t.Errorf("got %v, want %v", err, result)
						}
						time.Sleep(redialAfter)
					}
				})
			}
			links.Wait()
			if lookups.Load() != 10 {
				t.Errorf("%d lookups in 10 s", lookups.Load())
			}
		})
	}
}

func TestAllAddressesOfAHostAreTried(t *testing.T) {
	fd, address := boundPort(t)
	_, port, _ := net.SplitHostPort(address)
	d := Dialer{Resolver: &Resolver{lookupHost: func(context.Context, string) ([]string, error) { return []string{"127.0.0.2", "127.0.0.1"}, nil }}}
	refuseFirst := func(_, to string, _ syscall.RawConn) error {
		if to != address {
			return syscall.ECONNREFUSED
		}
		return nil
	}
	if _, err := d.Dial(t.Context(), "node:"+port, wait.Limit, refuseFirst); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("without a listener: %v", err)
	}
	if err := syscall.Listen(fd, 1); err != nil {
		t.Fatal(err)
	}
	conn, err := d.Dial(t.Context(), "node:"+port, wait.Limit, refuseFirst)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}
