package peer

import (
	"crypto/tls"
	"net"
	"sync"
)

// carrier is a connection below crypto/tls whose socket can be replaced after the handshake. The
// TLS connections of a Dialer have one, and so do those that netio detaches.
type carrier interface {
	NetConn() net.Conn
	SetNetConn(net.Conn)
}

// dialedCarrier is the carrier of a Dialer.
type dialedCarrier struct{ net.Conn }

func (c *dialedCarrier) NetConn() net.Conn        { return c.Conn }
func (c *dialedCarrier) SetNetConn(conn net.Conn) { c.Conn = conn }

// session runs the TLS of a stream on top of its socket. By itself, crypto/tls makes one system
// call for each record, and must wait until the socket has taken it. Here it only writes to memory,
// and the stream sends the result as it sends frames without TLS.
//
//	socket -> ciphertext.Read -> conn.Read -> session.Read -> frames
//	frames -> conn.Write -> ciphertext.Write -> session.seal -> socket
type session struct {
	conn  *tls.Conn
	below ciphertext
	// drained means that crypto/tls holds neither a complete record nor an error, so the next Read
	// has a result only if the socket is readable. It belongs to the reader.
	drained bool
	sealed  []byte // the last result of seal; guarded by Stream.sendMu
}

// ciphertext is the connection that crypto/tls uses for a stream.
type ciphertext struct {
	net.Conn // the connection of the handshake, which is closed and only supplies the addresses
	socket   *socket
	draining bool // Read uses the socket only if more bytes are likely; belongs to the reader

	// The reader writes records, too: alerts, and the response to a key update. They leave with the
	// next frames.
	mu  sync.Mutex
	out []byte
}

// newSession continues a TLS connection on the socket that has replaced that of its carrier.
func newSession(conn *tls.Conn, c carrier, s *socket) *session {
	t := &session{conn: conn, below: ciphertext{Conn: c.NetConn(), socket: s}}
	c.SetNetConn(&t.below)
	return t
}

// Read waits for one record as the socket waits for bytes. It then adds the records that have
// arrived with it, so that their frames are processed together.
func (t *session) Read(p []byte) (int, error) {
	n, err := t.conn.Read(p)
	socket := t.below.socket
	noWait := socket.noWait
	socket.noWait, t.below.draining = true, true
	for err == nil && n < len(p) {
		var m int
		m, err = t.conn.Read(p[n:])
		n += m
	}
	socket.noWait, t.below.draining = noWait, false
	t.drained = err == errNothing
	if n > 0 {
		return n, nil // A lasting error comes again with the next read.
	}
	return 0, err
}

// seal encrypts frames, and does not wait. The result is valid until the next call.
func (t *session) seal(frames []byte) ([]byte, error) {
	c := &t.below
	c.mu.Lock()
	c.out = append(t.sealed[:0], c.out...)
	c.mu.Unlock()
	_, err := t.conn.Write(frames)
	c.mu.Lock()
	t.sealed, c.out = c.out, nil
	c.mu.Unlock()
	return t.sealed, err
}

func (c *ciphertext) Read(p []byte) (int, error) {
	if c.draining && !c.socket.full {
		return 0, errNothing
	}
	return c.socket.Read(p)
}

func (c *ciphertext) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out = append(c.out, p...)
	return len(p), nil
}
