package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupValidFor is the time from the end of a lookup until the next one may begin, also after an
	// error.
	lookupValidFor = time.Second
	// lookupPatience is how long after the start of a lookup dials still wait for its result although
	// they have earlier addresses. With a working name server they thus never use an outdated one.
	lookupPatience = 100 * time.Millisecond
	// lookupTimeout ends a lookup. It is long because each name server that is down can cost 5 s for
	// each search domain.
	lookupTimeout = 2 * time.Minute
	// slowLookup is the duration from which a lookup is logged.
	slowLookup = time.Second
	// lookupWarningEvery is the least time between two warnings about one host.
	lookupWarningEvery = time.Minute
	// nextAddressAfter is the head start of one address of a host over the next (RFC 8305).
	nextAddressAfter = 250 * time.Millisecond
)

// Resolver shares DNS lookups between the connections of a node. Each of them tries many times a
// second to reach a stopped node, so that it notices the next start at once.
//
// A lookup runs on its own goroutine and outlives the dial that began it, because a name server may
// need longer than a dial can wait. While a lookup is slow, and after one has failed, dials use the
// last addresses of the host. Only the response that the name does not exist removes them.
type Resolver struct {
	log        *slog.Logger
	lookupHost func(ctx context.Context, host string) ([]net.IPAddr, error)
	ctx        context.Context // ends with Close
	cancel     context.CancelFunc
	running    sync.WaitGroup

	mu    sync.Mutex
	hosts map[string]*hostState
}

// hostState is the result of the lookups of one host. Resolver.mu guards it.
type hostState struct {
	addresses []string // from the last successful lookup; the slice is never modified
	err       error    // from the last lookup
	// done is closed when the running lookup ends. It is nil while none runs.
	done                 chan struct{}
	began, ended, warned time.Time
}

// NewResolver returns a resolver that uses the name servers of the system. It logs slow and failed
// lookups.
func NewResolver(log *slog.Logger) *Resolver {
	r := &Resolver{log: cmp.Or(log, slog.New(slog.DiscardHandler)), hosts: map[string]*hostState{}}
	r.lookupHost = net.DefaultResolver.LookupIPAddr // Unlike LookupHost, it returns as soon as its context ends.
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close ends the running lookups. Later dials to a host name fail.
func (r *Resolver) Close() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.running.Wait()
}

// resolve returns the IP addresses of a host.
func (r *Resolver) resolve(ctx context.Context, host string) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return nil, net.ErrClosed
	}
	h := r.refreshLocked(host)
	if done := h.done; done != nil {
		var useEarlier <-chan time.Time
		if h.addresses != nil {
			useEarlier = time.After(lookupPatience - time.Since(h.began))
		}
		r.mu.Unlock()
		select {
		case <-done:
		case <-useEarlier:
		case <-ctx.Done():
		}
		r.mu.Lock()
	}
	switch {
	case h.addresses != nil:
		return h.addresses, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("lookup %s: no response from a name server yet: %w", host, ctx.Err())
	}
	return nil, h.err
}

// refreshLocked returns the state of a host. It begins a lookup unless one is running or has just
// ended.
func (r *Resolver) refreshLocked(host string) *hostState {
	now := time.Now()
	h := r.hosts[host]
	if h == nil {
		// A host without addresses is kept only to limit its warnings.
		maps.DeleteFunc(r.hosts, func(_ string, h *hostState) bool {
			return h.addresses == nil && h.done == nil && now.Sub(h.ended) >= lookupWarningEvery
		})
		h = new(hostState)
		r.hosts[host] = h
	}
	if h.done == nil && now.Sub(h.ended) >= lookupValidFor {
		h.began = now
		h.done = make(chan struct{})
		r.running.Go(func() { r.lookUp(host, h) })
	}
	return h
}

// lookUp asks the name servers for a host, and stores the result.
func (r *Resolver) lookUp(host string, h *hostState) {
	ctx, cancel := context.WithTimeout(r.ctx, lookupTimeout)
	defer cancel()
	found, err := r.lookupHost(ctx, host)

	r.mu.Lock()
	h.finish(found, err)
	took, addresses := h.ended.Sub(h.began).Round(time.Millisecond), h.addresses
	warn := (err != nil || took >= slowLookup) && h.ended.Sub(h.warned) >= lookupWarningEvery && r.ctx.Err() == nil
	if warn {
		h.warned = h.ended
	}
	r.mu.Unlock()

	switch {
	case !warn:
	case err == nil:
		r.log.Warn("the DNS lookup of a node is slow; check the name servers in /etc/resolv.conf", "host", host, "took", took)
	case addresses != nil:
		r.log.Warn("the DNS lookup of a node has failed, so its last addresses are used", "host", host, "addresses", addresses, "took", took, "err", err)
	default:
		r.log.Warn("the DNS lookup of a node has failed", "host", host, "took", took, "err", err)
	}
}

// finish stores the result of the running lookup, and wakes the dials that wait for it.
func (h *hostState) finish(found []net.IPAddr, err error) {
	var failure *net.DNSError
	if err == nil || (errors.As(err, &failure) && failure.IsNotFound) {
		h.addresses = nil
	}
	for _, ip := range found {
		h.addresses = append(h.addresses, ip.String())
	}
	h.err = err
	h.ended = time.Now()
	close(h.done)
	h.done = nil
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
