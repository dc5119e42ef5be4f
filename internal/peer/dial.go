package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/wire"
)

// Dialer connects to other nodes. The zero value connects without TLS and without a login.
type Dialer struct {
	// TLS returns the configuration for a host. nil, also as a result: the connection has no TLS.
	TLS func(host string) *tls.Config
	// Login returns a new login of this node at a host. It may wait for a ticket or a token until
	// ctx ends. nil, also as a result: the nodes do not log in.
	Login func(ctx context.Context, host string) (sasl.Client, error)
	// Plain reports whether a node that does not have TLS or logins yet is reached without them. nil:
	// it is not.
	Plain func() bool
	// Greeting returns the body of a nodecall.Greeting that follows the login. nil: none is sent.
	Greeting func() []byte
	// Verify asks a new connection which node it leads to, and returns ErrWrongNode for another than the
	// expected one. It may be nil.
	Verify func(net.Conn) error
	// Resolver looks up host names. nil: each connection makes its own lookup.
	Resolver *Resolver
	// Reverse has connections that the other node has opened, for an address that cannot be reached. It may
	// be nil.
	Reverse *Reverse
	// Failed is called when a node was reached and has refused the TLS handshake or the login. Any
	// goroutine may call it. It may be nil.
	Failed func(*SetupError)
}

// ErrWrongNode means that an address leads to another node than the expected one.
var ErrWrongNode = errors.New("peer: another node responds at this address")

// SetupError is the failure of a TLS handshake or of a login at another node.
type SetupError struct {
	Address string
	login   bool // the login has failed, after the TLS handshake if there was one
	err     error
}

func (e *SetupError) Error() string {
	step := "TLS handshake with "
	if e.login {
		step = "login at "
	}
	return step + e.Address + ": " + e.err.Error()
}

func (e *SetupError) Unwrap() error { return e.err }

// noLogin is the error of Dialer.Login. It has only the text, because a KDC or a provider that
// refuses or closes connections must not be taken for the other node.
type noLogin string

func (e noLogin) Error() string { return string(e) }

// closed reports whether the other node has closed the connection without a response. It may be
// stopping.
func (e *SetupError) closed() bool {
	return errors.Is(e.err, io.EOF) || errors.Is(e.err, syscall.ECONNRESET) || errors.Is(e.err, syscall.EPIPE)
}

// unknownStep reports whether the other node probably does not have TLS or logins yet. It then takes
// the first message for a frame, and mostly closes the connection.
func (e *SetupError) unknownStep() bool {
	var header tls.RecordHeaderError
	var refused *sasl.LoginError
	return e.closed() || errors.As(e.err, &header) || (errors.As(e.err, &refused) && refused.NoLogin())
}

// Dial connects to host:port. control is as in net.Dialer and may be nil.
func (d *Dialer) Dial(
	ctx context.Context, address string, timeout time.Duration, control func(network, address string, c syscall.RawConn) error,
) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := d.connect(ctx, address, control)
	var failed *SetupError
	if errors.As(err, &failed) && failed.unknownStep() && d.Plain != nil && d.Plain() {
		older := Dialer{Reverse: d.Reverse} // the password of this node is not sent without the TLS that belongs to it
		older.Resolver = d.Resolver
		if failed.login {
			older.TLS = d.TLS
		}
		conn, err = older.connect(ctx, address, control)
	}
	if errors.As(err, &failed) && !failed.closed() && d.Failed != nil && !errors.Is(ctx.Err(), context.Canceled) {
		d.Failed(failed)
	}
	if d.Reverse != nil && errors.As(err, &failed) && !failed.closed() && ctx.Err() == nil {
		d.Reverse.Reached() // A refused login is no fault of the network.
	}
	if err != nil || d.Verify == nil {
		return conn, err
	}
	if err = within(ctx, conn, d.Verify); err == nil {
		return conn, nil
	}
	_ = closeNow(conn)
	if d.Reverse != nil && errors.Is(err, ErrWrongNode) {
		d.Reverse.preferOffers()
	}
	return nil, err
}

// within runs an exchange over a connection within the time limit of ctx.
func within(ctx context.Context, conn net.Conn, exchange func(net.Conn) error) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // ends reads and writes
	err := exchange(conn)
	if !stop() { // the connection cannot be used any more
		return ctx.Err()
	}
	return err
}

// connect connects with TLS and a login, as far as d has them.
func (d *Dialer) connect(ctx context.Context, address string, control func(network, address string, c syscall.RawConn) error) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{Control: control}
	var conn net.Conn
	if d.Reverse != nil {
		conn, err = d.Reverse.dial(ctx, d.Resolver, &dialer, address)
	} else {
		conn, err = d.Resolver.dial(ctx, &dialer, address)
	}
	if err != nil {
		return nil, err
	}
	if d.TLS != nil {
		if config := d.TLS(host); config != nil {
			secure := tls.Client(&dialedCarrier{conn}, config)
			if err := secure.HandshakeContext(ctx); err != nil {
				_ = conn.Close()
				return nil, &SetupError{Address: address, err: err}
			}
			conn = secure
		}
	}
	if err := d.logIn(ctx, conn, host); err != nil {
		_ = closeNow(conn)
		return nil, &SetupError{Address: address, login: true, err: err}
	}
	return conn, nil
}

// logIn logs in and sends the greeting within the time limit of ctx, as far as d has them.
func (d *Dialer) logIn(ctx context.Context, conn net.Conn, host string) (err error) {
	var client sasl.Client
	if d.Login != nil {
		if client, err = d.Login(ctx, host); err != nil {
			return noLogin(err.Error())
		}
	}
	if client != nil {
		err = within(ctx, conn, func(conn net.Conn) error { return sasl.Login(conn, client) })
	}
	if err == nil && d.Greeting != nil {
		err = within(ctx, conn, func(conn net.Conn) error { return greet(conn, d.Greeting()) })
	}
	return err
}

// maxRefusal is the longest response to a greeting, in bytes.
const maxRefusal = 4096

func greet(conn net.Conn, body []byte) error {
	refusal, err := nodecall.Exchange(conn, nodecall.Greeting, body, maxRefusal)
	if errors.As(err, new(*nodecall.SizeError)) {
		return errors.New("the listener has another security protocol than that of this node")
	}
	if err != nil || len(refusal) == 0 {
		return err
	}
	return &sasl.LoginError{Code: int16(wire.ClusterAuthorizationFailed), Message: string(refusal)}
}

// closeNow closes a connection. A TLS connection is closed without its last message, because that
// would wait for a client that does not read.
func closeNow(conn net.Conn) error {
	if secure, ok := conn.(*tls.Conn); ok {
		return secure.NetConn().Close()
	}
	return conn.Close()
}
