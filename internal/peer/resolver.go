package peer

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupValidFor is how long the result of a lookup is used, even if it is an error.
	lookupValidFor = time.Second
	// nextAddressAfter is the head start of one address of a host over the next (RFC 8305).
	nextAddressAfter = 250 * time.Millisecond
)

// Resolver shares DNS lookups between the connections of a node. Each of them tries many times a second
// to reach a stopped node, so that it notices the next start at once. The zero value is ready for use.
type Resolver struct {
	lookupHost func(ctx context.Context, host string) ([]string, error) // nil: that of the system

	mu      sync.Mutex
	lookups map[string]*lookup
}

type lookup struct {
	began     time.Time
	done      chan struct{} // closed when the following fields are set
	addresses []string
	err       error
}

// resolve returns the IP addresses of a host.
func (r *Resolver) resolve(ctx context.Context, host string) ([]string, error) {
	l, isNew := r.lookupOf(host)
	if !isNew {
		select {
		case <-l.done:
			return l.addresses, l.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	defer close(l.done)
	lookupHost := r.lookupHost
	if lookupHost == nil {
		lookupHost = net.DefaultResolver.LookupHost
	}
	l.addresses, l.err = lookupHost(ctx, host)
	if l.err != nil && ctx.Err() != nil { // The error says nothing about the name.
		r.mu.Lock()
		delete(r.lookups, host)
		r.mu.Unlock()
	}
	return l.addresses, l.err
}

// lookupOf returns the valid lookup of a host. The caller must complete a new one.
func (r *Resolver) lookupOf(host string) (l *lookup, isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(r.lookups, func(_ string, l *lookup) bool { return now.Sub(l.began) >= lookupValidFor })
	if l = r.lookups[host]; l != nil {
		return l, false
	}
	if r.lookups == nil {
		r.lookups = map[string]*lookup{}
	}
	l = &lookup{began: now, done: make(chan struct{})}
	r.lookups[host] = l
	return l, true
}

// dial connects to host:port. A nil Resolver looks the host up each time.
func (r *Resolver) dial(ctx context.Context, dialer *net.Dialer, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address) // DialContext reports a bad address.
	if _, err := netip.ParseAddr(host); err == nil || host == "" || r == nil {
		return dialer.DialContext(ctx, "tcp", address)
	}
	addresses, err := r.resolve(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return dialAny(ctx, dialer, addresses, port)
}

// dialAny returns a connection to one of the addresses, or the error of the first one. The other addresses
// are tried when the first has failed or is slow.
func dialAny(ctx context.Context, dialer *net.Dialer, addresses []string, port string) (net.Conn, error) {
	first := net.JoinHostPort(addresses[0], port)
	if len(addresses) == 1 {
		return dialer.DialContext(ctx, "tcp", first)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fallback := make(chan net.Conn, 1)
	tryOthers := func() {
		conn, err := dialAny(ctx, dialer, addresses[1:], port)
		if err == nil {
			cancel()
		}
		fallback <- conn
	}
	timer := time.AfterFunc(nextAddressAfter, tryOthers)
	conn, err := dialer.DialContext(ctx, "tcp", first)
	if err == nil {
		cancel()
	}
	if timer.Stop() {
		if err == nil {
			return conn, nil
		}
		tryOthers()
	}
	other := <-fallback
	if other == nil {
		return conn, err
	}
	if err == nil {
		_ = conn.Close()
	}
	return other, nil
}
