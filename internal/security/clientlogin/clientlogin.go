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
	// Warnings name the options that ReadProvider has found to be without effect.
	Warnings []string

	line       *sasl.JAAS  // the login module, or nil
	extensions [][2]string // names and values that OAUTHBEARER sends beside the token
	provider   *provider   // nil if the secret is fixed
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
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return s.Secure(ctx, conn, address)
}

// Secure starts TLS on a new connection to an address, if that is configured. After an error the
// connection is closed.
func (s *Security) Secure(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	if s.TLS == nil {
		return conn, nil
	}
	secure := tls.Client(conn, s.TLS.To(hostOf(address)))
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the error of the handshake is reported
		return nil, err
	}
	return secure, nil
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
	client, err := s.client(ctx, address)
	if err == nil {
		lifetime, err = sasl.BeginSession(conn, client)
	}
	if err != nil {
		return nil, 0, errors.Join(err, conn.Close())
	}
	return conn, lifetime, conn.SetDeadline(time.Time{})
}

// client returns the client's side of one login at a broker. It may wait for the provider.
func (s *Security) client(ctx context.Context, address string) (sasl.Client, error) {
	switch s.Mechanism {
	case sasl.GSSAPI:
		return s.Kerberos.Client(ctx, hostOf(address)), nil
	case sasl.Plain:
		return &sasl.PlainClient{User: s.User, Password: s.Secret}, nil
	case sasl.OAuthBearer:
		token, err := s.Token(ctx, hostOf(address))
		return &sasl.OAuthClient{Token: token, Extensions: s.extensions}, err
	case sasl.AWSMSKIAM:
		return s.provider.iam.client(ctx, address)
	case sasl.ScramSHA256:
		return s.scram(sasl.SHA256), nil
	}
	return s.scram(sasl.SHA512), nil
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
	case sasl.GSSAPI, sasl.OAuthBearer, sasl.AWSMSKIAM:
		return mechanism{s}
	case sasl.Plain:
		return plain.Auth{User: s.User, Pass: string(s.Secret)}.AsMechanism()
	case sasl.ScramSHA256:
		return auth.AsSha256Mechanism()
	}
	return auth.AsSha512Mechanism()
}
