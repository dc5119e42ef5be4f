package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// Two nodes work together if only one of them can connect to the other. Each node keeps one spare
// connection open to the other one, and offers it. The holder of the offer sends single bytes over it,
// and the offering node echoes each:
//
//	pingByte  each second; it shows both nodes that this direction works
//	takeByte  the holder needs a connection, and cannot open one
//	2 to 10   a ping after which the next one follows in that many seconds; for large clusters
//
// After takeByte both nodes drop the TLS session of the offer, if any, and swap their roles. The holder
// uses the socket as if it had opened it, with its own TLS handshake and login. The other node treats it
// as if its listener had accepted it, and makes the next offer. So a reversed connection has the same
// protection as any other, and no code above the Dialer knows the difference.
const (
	pingByte = 0
	takeByte = 1
)

const (
	pingEvery = time.Second
	// maxPingPause is the longest pause between two pings, in units of pingEvery.
	maxPingPause = 10
	// echoWithin limits the wait for an echo, and for a ping that is due.
	echoWithin = 2 * time.Second
	// missedPings is the number of pings that the other node echoes, without sending any, before its
	// address counts as blocked. A pause of either node stops both kinds, so it does not count.
	missedPings = 3
	// directPatience is the wait for a direct connection while an offer is there.
	directPatience = 500 * time.Millisecond
	// nextOfferWithin is the wait for the offer that follows a taken one.
	nextOfferWithin = time.Second
)

// Reverse has the offers between this node and one other node. Any goroutine may call its methods.
type Reverse struct {
	onBlocked func(silent bool)
	offer     chan net.Conn // holds the offer of the other node, unless it is in use
	talking   chan struct{} // the channel has an element while a goroutine talks over the offer
	takenAt   time.Time     // time of the last successful take; guarded by talking

	fresh   atomic.Bool // the offer has had no ping yet, so the other node expects one soon
	blocked atomic.Bool // offers are preferred to direct connections
	// reachedFor is the number of further ticks of Watch for which the last response of the other node
	// on a direct connection counts.
	reachedFor atomic.Int64
}

// NewReverse returns a Reverse without offers. onBlocked is called when this node begins to use the
// offers. silent means that the direct connections are open, but carry no bytes.
func NewReverse(onBlocked func(silent bool)) *Reverse {
	return &Reverse{onBlocked: onBlocked, offer: make(chan net.Conn, 1), talking: make(chan struct{}, 1)}
}

// Hold keeps an offer of the other node, in place of an earlier one. It does not block. It must not be
// called after the context of Watch has ended.
func (r *Reverse) Hold(conn net.Conn) {
	for {
		select {
		case r.offer <- conn:
			r.fresh.Store(true)
			return
		case old := <-r.offer:
			_ = closeNow(old)
		}
	}
}

// Watch pings the offer of the other node until ctx ends, and then closes it. pause returns the seconds
// between two pings while the direct connections work. Release 0.5.0 needs 1.
func (r *Reverse) Watch(ctx context.Context, pause func() int) {
	tick := time.NewTicker(pingEvery)
	defer tick.Stop()
	for missed, untilPing := 0, 0; ; {
		select {
		case <-ctx.Done():
			select {
			case conn := <-r.offer:
				_ = closeNow(conn)
			default:
			}
			return
		case <-tick.C:
		}
		reached := r.reachedFor.Add(-1) >= 0
		untilPing--
		if fresh := r.fresh.Swap(false); reached && !fresh && untilPing > 0 {
			missed = 0
			continue
		}
		ping := byte(pingByte)
		if untilPing = min(pause(), maxPingPause); untilPing > 1 {
			ping = byte(untilPing)
		}
		missed++
		if echoed := r.ping(ctx, ping); reached || !echoed {
			missed = 0
		}
		if missed == missedPings {
			r.block(true)
		}
	}
}

func (r *Reverse) block(silent bool) {
	if !r.blocked.Swap(true) {
		r.onBlocked(silent)
	}
}

// preferOffers makes the next connections use offers, if the other node makes any.
func (r *Reverse) preferOffers() {
	if len(r.offer) > 0 {
		r.block(false)
	}
}

// ping reports whether the other node has an offer here, and echoes.
func (r *Reverse) ping(ctx context.Context, b byte) bool {
	select {
	case r.talking <- struct{}{}:
		defer func() { <-r.talking }()
	default:
		return false
	}
	select {
	case conn := <-r.offer:
		if !echoes(ctx, conn, b) {
			return false
		}
		select {
		case r.offer <- conn:
		default:
			_ = closeNow(conn) // A newer offer has come.
		}
		return true
	default:
		return false
	}
}

// echoes sends a byte over an offer, and waits for its echo. After a failure it closes the connection.
func echoes(ctx context.Context, conn net.Conn, b byte) bool {
	ctx, cancel := context.WithTimeout(ctx, echoWithin)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = closeNow(conn) })
	buffer := []byte{b}
	_, err := conn.Write(buffer)
	if err == nil {
		_, err = io.ReadFull(conn, buffer)
	}
	if !stop() || err != nil || buffer[0] != b {
		_ = closeNow(conn)
		return false
	}
	return true
}

// take returns the socket of an offer, or nil if the other node has made none or does not respond.
func (r *Reverse) take(ctx context.Context) *net.TCPConn {
	select {
	case r.talking <- struct{}{}:
		defer func() { <-r.talking }()
	case <-ctx.Done():
		return nil
	}
	var conn net.Conn
	select {
	case conn = <-r.offer:
	default:
		select {
		case conn = <-r.offer:
		case <-time.After(nextOfferWithin - min(time.Since(r.takenAt), nextOfferWithin)):
			return nil
		case <-ctx.Done():
			return nil
		}
	}
	r.takenAt = time.Time{}
	if !echoes(ctx, conn, takeByte) {
		return nil
	}
	r.takenAt = time.Now()
	return socketOf(conn)
}

// socketOf is socketBelow, but closes a connection without a socket.
func socketOf(conn net.Conn) *net.TCPConn {
	socket := socketBelow(conn)
	if socket == nil {
		_ = conn.Close()
	}
	return socket
}

// socketBelow returns the socket below the TLS session of a connection. It is nil if there is none.
func socketBelow(conn net.Conn) *net.TCPConn {
	for {
		switch c := conn.(type) {
		case *net.TCPConn:
			return c
		case interface{ NetConn() net.Conn }:
			conn = c.NetConn()
		default:
			return nil
		}
	}
}

// dial returns a socket to the other node: a direct one if possible, and otherwise that of an offer.
// Without either it returns the error of the direct attempt.
func (r *Reverse) dial(ctx context.Context, resolver *Resolver, dialer *net.Dialer, address string) (net.Conn, error) {
	take := func() net.Conn {
		conn := r.take(ctx)
		if conn == nil {
			return nil
		}
		if raw, err := conn.SyscallConn(); err == nil && dialer.Control != nil {
			_ = dialer.Control("tcp", address, raw) // A broken socket fails at its first use.
		}
		return conn
	}
	if r.blocked.Load() {
		if conn := take(); conn != nil {
			return conn, nil
		}
		r.blocked.Store(false) // The other node may have ended.
	}
	attempt, cancel := context.WithCancel(ctx)
	defer cancel()
	go r.cancelForOffer(attempt, cancel)
	conn, err := resolver.dial(attempt, dialer, address)
	if err == nil {
		return conn, nil
	}
	if conn = take(); conn == nil {
		return nil, err
	}
	r.block(false)
	return conn, nil
}

// cancelForOffer ends an attempt to connect that has no result while an offer is there. A firewall that
// drops packets would let the attempt use all the time of its caller.
func (r *Reverse) cancelForOffer(attempt context.Context, cancel func()) {
	for {
		select {
		case <-attempt.Done():
			return
		case <-time.After(directPatience):
		}
		if len(r.offer) > 0 || r.blocked.Load() {
			cancel()
		}
	}
}

// Reached notes that the other node has responded on a direct connection.
func (r *Reverse) Reached() { r.reachedFor.Store(1) }

// Offer serves a direct connection that the other node holds as an offer. It returns the socket when that
// node takes it. The caller closes conn to end the call, and after an error.
func (r *Reverse) Offer(conn net.Conn) (*net.TCPConn, error) {
	buffer := make([]byte, 1)
	for {
		pause := min(max(buffer[0], 1), maxPingPause)
		r.reachedFor.Store(int64(pause))
		r.blocked.Store(false)
		if err := conn.SetDeadline(time.Now().Add(time.Duration(pause)*pingEvery + echoWithin)); err != nil {
			return nil, err
		}
		if _, err := io.ReadFull(conn, buffer); err != nil {
			return nil, err
		}
		if _, err := conn.Write(buffer); err != nil {
			return nil, err
		}
		if buffer[0] != takeByte {
			continue
		}
		if socket := socketOf(conn); socket != nil {
			return socket, socket.SetDeadline(time.Time{})
		}
		return nil, errors.New("peer: an offer has no TCP connection")
	}
}
