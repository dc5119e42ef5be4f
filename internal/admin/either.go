package admin

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
)

// either is a listener that takes connections with and without TLS on one port. Health checks have
// no certificate of the CA, and scrapers on other machines must not send passwords in clear
// text.
type either struct {
	net.Listener
	server *Server
}

func (l either) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &eitherConn{Conn: c, server: l.server}, nil
}

// eitherConn decides at its first byte whether it has TLS. An HTTP server reads before it writes,
// and its first read runs alone.
type eitherConn struct {
	net.Conn
	server    *Server
	stream    io.ReadWriter // nil before the first byte
	encrypted bool
}

// recordTypeHandshake is the first byte of each TLS connection, and of no HTTP request.
const recordTypeHandshake = 0x16

var errNoCertificate = errors.New("the broker is starting, or has no certificate")

func (c *eitherConn) Read(p []byte) (int, error) {
	if c.stream == nil {
		first := make([]byte, 1)
		if _, err := io.ReadFull(c.Conn, first); err != nil {
			return 0, err
		}
		whole := &unread{c.Conn, first}
		c.stream, c.encrypted = whole, first[0] == recordTypeHandshake
		if c.encrypted {
			c.stream = tls.Server(whole, &tls.Config{GetConfigForClient: c.server.currentTLS})
		}
	}
	return c.stream.Read(p)
}

func (c *eitherConn) Write(p []byte) (int, error) {
	if c.stream == nil {
		return c.Conn.Write(p)
	}
	return c.stream.Write(p)
}

// withTLSState sets the field TLS of a request that has come with TLS. net/http does that only for
// connections that it knows to be encrypted from their start.
func withTLSState(r *http.Request) *http.Request {
	if c, ok := r.Context().Value(connKey{}).(*eitherConn); ok && c.encrypted {
		r = r.WithContext(r.Context())
		r.TLS = new(c.stream.(*tls.Conn).ConnectionState())
	}
	return r
}

// currentTLS returns the configuration of the broker, which follows renewed certificates.
func (s *Server) currentTLS(*tls.ClientHelloInfo) (*tls.Config, error) {
	if v := s.view.Load(); v != nil && v.TLS() != nil {
		return v.TLS(), nil
	}
	return nil, errNoCertificate
}

// unread is a connection with bytes that were read from it before.
type unread struct {
	net.Conn
	first []byte
}

func (c *unread) Read(p []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = c.first[n:]
	return n, nil
}
