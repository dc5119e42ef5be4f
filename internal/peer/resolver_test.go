package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

// warnings collects the lines of a log.
type warnings chan string

func (w warnings) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

// want checks that the log has got exactly one line since the last call, and that it has the texts.
func (w warnings) want(t *testing.T, texts ...string) {
	t.Helper()
	synctest.Wait()
	if len(w) != 1 {
		t.Fatalf("the log has %d lines, want one with %q", len(w), texts)
	}
	line := <-w
	for _, text := range texts {
		if !strings.Contains(line, text) {
			t.Errorf("the log lacks %q: %s", text, line)
		}
	}
}

func newTestResolver(t *testing.T, lookUp func(context.Context) ([]net.IPAddr, error)) (*Resolver, warnings) {
	log := make(warnings, 1000)
	r := NewResolver(slog.New(slog.NewTextHandler(log, nil)))
	r.lookupHost = func(ctx context.Context, _ string) ([]net.IPAddr, error) { return lookUp(ctx) }
	t.Cleanup(r.Close)
	return r, log
}

func loopback(last byte) []net.IPAddr { return []net.IPAddr{{IP: net.IPv4(127, 0, 0, last)}} }

// nameServer gives the result that a test has set, after a delay.
type nameServer struct {
	delay time.Duration
	found []net.IPAddr
	err   error
}

func (s *nameServer) lookUp(ctx context.Context) ([]net.IPAddr, error) {
	response := *s
	select {
	case <-time.After(response.delay):
		return response.found, response.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// resolveForDial resolves a name with the deadline of a dial, and returns the addresses or the error
// with the time that it took.
func resolveForDial(t *testing.T, r *Resolver) string {
	ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
	defer cancel()
	began := time.Now()
	addresses, err := r.resolve(ctx, "node")
	synctest.Wait()
	if err != nil {
		return fmt.Sprint(err, " after ", time.Since(began))
	}
	return fmt.Sprint(addresses, " after ", time.Since(began))
}

func TestALookupOutlivesTheDialThatBeganIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := nameServer{delay: 5 * time.Second, found: loopback(1)}
		r, log := newTestResolver(t, server.lookUp)
		const timeout = "lookup node: no response from a name server yet: context deadline exceeded after 2s"
		for i, want := range []string{timeout, timeout, "[127.0.0.1] after 1s", "[127.0.0.1] after 0s"} {
			if got := resolveForDial(t, r); got != want {
				t.Fatalf("dial %d: got %q, want %q", i, got, want)
			}
		}
		log.want(t, "is slow", "host=node", "took=5s")
	})
}

func TestTheLastAddressesAreUsedUntilANameServerResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server nameServer
		r, log := newTestResolver(t, server.lookUp)
		failure := &net.DNSError{Name: "node", Err: "server misbehaving", IsTemporary: true}
		removed := &net.DNSError{Name: "node", Err: "no such host", IsNotFound: true}
		for _, step := range []struct {
			name    string
			server  nameServer
			want    string
			warning string
		}{
			{"first lookup", nameServer{found: loopback(1)}, "[127.0.0.1] after 0s", ""},
			{"quick response", nameServer{delay: 20 * time.Millisecond, found: loopback(2)}, "[127.0.0.2] after 20ms", ""},
			{"slow response", nameServer{delay: 5 * time.Second, found: loopback(3)}, "[127.0.0.2] after 100ms", "is slow"},
			{"failure", nameServer{err: failure}, "[127.0.0.3] after 0s", "last addresses are used"},
			{"no response", nameServer{delay: time.Hour}, "[127.0.0.3] after 100ms", "deadline exceeded"},
			{"removed name", nameServer{err: removed}, "lookup node: no such host after 0s", "no such host"},
			{"failure without addresses", nameServer{err: failure}, "lookup node: server misbehaving after 0s", "misbehaving"},
			{"recovery", nameServer{found: loopback(4)}, "[127.0.0.4] after 0s", ""},
		} {
			server = step.server
			if got := resolveForDial(t, r); got != step.want {
				t.Fatalf("%s: got %q, want %q", step.name, got, step.want)
			}
			time.Sleep(lookupTimeout + lookupWarningEvery)
			if step.warning != "" {
				log.want(t, "host=node", step.warning)
			} else if len(log) > 0 {
				t.Fatalf("%s: %s", step.name, <-log)
			}
		}
	})
}

func TestAFailingNameIsLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := nameServer{err: &net.DNSError{IsNotFound: true}}
		r, log := newTestResolver(t, server.lookUp)
		for range 150 {
			resolveForDial(t, r)
			time.Sleep(time.Second)
		}
		if len(log) != 3 {
			t.Errorf("%d warnings in 150 s", len(log))
		}
	})
}

func TestCloseEndsARunningLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := nameServer{delay: time.Hour}
		r, log := newTestResolver(t, server.lookUp)
		resolveForDial(t, r)
		began := time.Now()
		r.Close()
		if _, err := r.resolve(t.Context(), "node"); !errors.Is(err, net.ErrClosed) || time.Since(began) > 0 || len(log) > 0 {
			t.Errorf("got %v after %s, and %d warnings", err, time.Since(began), len(log))
		}
	})
}

func TestConnectionsShareOneLookupASecond(t *testing.T) {
	for _, result := range []error{nil, &net.DNSError{IsNotFound: true}} {
		synctest.Test(t, func(t *testing.T) {
			var lookups atomic.Int64
			r, _ := newTestResolver(t, func(context.Context) ([]net.IPAddr, error) {
				lookups.Add(1)
				if result != nil {
					return nil, result
				}
				return loopback(1), nil
			})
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
	r, _ := newTestResolver(t, func(context.Context) ([]net.IPAddr, error) { return append(loopback(2), loopback(1)...), nil })
	d := Dialer{Resolver: r}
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
