// Package clientlogin connects to brokers as a Kafka client does, with TLS and SASL, and reads such
// a login from the settings of a client. Commands and cluster links share it.
package clientlogin

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	franz "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/kerberos"
	"github.com/millrace/millrace/internal/security/sasl"
)

// Security says how to connect. The zero value connects without TLS and without a login.
type Security struct {
	TLS       *certs.Outgoing // nil: no TLS
	Login     bool
	Mechanism string // "": the best one that the broker offers
	User      string
	Secret    sasl.Secret // password or token
	// Kerberos has the tickets of GSSAPI, which all connections share. It is nil for other mechanisms.
	Kerberos *kerberos.Initiator
	// Delegated says that User and Secret are the id and the HMAC of a delegation token.
	Delegated bool
}

// Options returns the options of a client for this mechanism.
func (s *Security) Options() []kgo.Opt {
	var options []kgo.Opt
	if s.TLS != nil {
		options = append(options, kgo.Dialer(s.Dial))
	}
	if s.Login {
		options = append(options, kgo.SASL(s.SASL()))
	}
	return options
}

// Dial connects, with TLS if that is configured. It does not log in.
func (s *Security) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if s.TLS == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{Config: s.TLS.To(host)}).DialContext(ctx, network, address)
}

// Connect opens a connection that is ready for requests.
func (s *Security) Connect(ctx context.Context, address string) (net.Conn, error) {
	conn, _, err := s.BeginSession(ctx, address)
	return conn, err
}

// BeginSession is Connect with the time after which the broker closes the connection for lack of a
// new login. 0 means no limit.
func (s *Security) BeginSession(ctx context.Context, address string) (conn net.Conn, lifetime time.Duration, err error) {
	conn, err = s.Dial(ctx, "tcp", address)
	if err != nil || !s.Login {
		return conn, 0, err
	}
	limitTime(ctx, conn)
	if lifetime, err = sasl.BeginSession(conn, s.own(ctx, address)); err != nil {
		return nil, 0, errors.Join(err, conn.Close())
	}
	return conn, lifetime, conn.SetDeadline(time.Time{})
}

func (s *Security) own(ctx context.Context, address string) sasl.Client {
	switch s.Mechanism {
	case sasl.GSSAPI:
		return s.Kerberos.Client(ctx, hostOf(address))
	case sasl.Plain:
		return &sasl.PlainClient{User: s.User, Password: s.Secret}
	case sasl.OAuthBearer:
		return &sasl.OAuthClient{Token: s.Secret}
	case sasl.ScramSHA256:
		return s.scram(sasl.SHA256)
	}
	return s.scram(sasl.SHA512)
}

func (s *Security) scram(m sasl.Scram) sasl.Client {
	c := &sasl.ScramClient{Scram: m, User: s.User, Password: s.Secret}
	if s.Delegated {
		c.Extension = sasl.TokenExtension
	}
	return c
}

// SASL returns the mechanism of the login for the client library.
func (s *Security) SASL() franz.Mechanism {
	auth := scram.Auth{User: s.User, Pass: string(s.Secret), IsToken: s.Delegated}
	switch s.Mechanism {
	case sasl.GSSAPI:
		return gssapi{s.Kerberos}
	case sasl.Plain:
		return plain.Auth{User: s.User, Pass: string(s.Secret)}.AsMechanism()
	case sasl.OAuthBearer:
		return oauth.Auth{Token: string(s.Secret)}.AsMechanism()
	case sasl.ScramSHA256:
		return auth.AsSha256Mechanism()
	}
	return auth.AsSha512Mechanism()
}
