package clientlogin

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"

	"github.com/millrace/millrace/internal/security/sasl"
)

// Offer is what a listener expects of its clients.
type Offer struct {
	TLS        bool
	Mechanisms []string // SASL mechanisms; nil: no login
}

func (o *Offer) String() string {
	name := "PLAINTEXT"
	if o.TLS {
		name = "SSL"
	}
	if o.Mechanisms != nil {
		return "SASL_" + name + " with " + strings.Join(o.Mechanisms, ", ")
	}
	return name
}

// Probe connects to a listener and finds out what it expects. It sends no secret. A listener that
// demands a client certificate may hide its mechanisms.
func (s *Security) Probe(ctx context.Context, address string) (*Offer, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	limitTime(ctx, conn)
	secure := tls.Client(conn, s.unchecked())
	if secure.HandshakeContext(ctx) == nil {
		mechanisms, _ := sasl.Offered(secure) // without a response there is no login
		return &Offer{true, mechanisms}, nil
	}
	plain, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	limitTime(ctx, plain)
	mechanisms, err := sasl.Offered(plain)
	if refused := (*sasl.LoginError)(nil); err != nil && !errors.As(err, &refused) {
		return nil, err
	}
	return &Offer{false, mechanisms}, nil
}

// unchecked returns a configuration that accepts every certificate. It is for a look at a listener
// only.
func (s *Security) unchecked() *tls.Config {
	c := &tls.Config{InsecureSkipVerify: true} // no secret is sent
	if s.TLS != nil {
		c.Certificates = s.TLS.To("").Certificates
	}
	return c
}

func limitTime(ctx context.Context, conn net.Conn) {
	if at, ok := ctx.Deadline(); ok {
		_ = conn.SetDeadline(at) // fails only on a closed connection, which the next call reports
	}
}

// WithPort adds the port that clients use for an address without one.
func WithPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil {
		return net.JoinHostPort(address, "9092")
	}
	return address
}
