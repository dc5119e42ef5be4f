package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/sasl"
)

// Offer is what a listener expects of its clients.
type Offer struct {
	TLS        bool
	Mechanisms []string // of SASL; nil: no login
}

func (o *Offer) protocol() string {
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
		mechanisms, _ := sasl.Offered(secure) // without an answer there is no login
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

// explainHandshake returns the failure for an error of TLS or of a login, or nil for other errors.
// It names the cause and the remedy. brokers are the addresses of the command.
func (s *Security) explainHandshake(ctx context.Context, brokers []string, err error) *cli.Failure {
	at := strings.Join(brokers, ",")
	if f := explainCertificate(at, err); f != nil {
		return f
	}
	var kafka *kerr.Error
	errors.As(err, &kafka)
	var early *kgo.ErrFirstReadEOF
	var record tls.RecordHeaderError
	switch {
	case kafka == kerr.SaslAuthenticationFailed && s.mechanism == sasl.OAuthBearer:
		return cli.NewFailure(cli.ExitDenied, "login_refused", "the broker refused the token", "check that it has not expired, and that its issuer and audience are those of sasl.oauthbearer.expected.*; the log of the broker has the reason")
	case kafka == kerr.SaslAuthenticationFailed:
		return cli.NewFailure(cli.ExitDenied, "login_refused", fmt.Sprintf("the broker refused the login of user %q: the user does not exist, or the password is wrong", s.user),
			"check --sasl-user and the password; millrace user list shows the users with SCRAM")
	case kafka != kerr.UnsupportedSaslMechanism && kafka != kerr.IllegalSaslState && !errors.As(err, &early) && !errors.As(err, &record) && !errors.Is(err, io.EOF) && !strings.Contains(err.Error(), "invalid response size"):
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	for _, address := range brokers {
		address = withPort(address)
		if o, err := s.Probe(ctx, address); err == nil {
			return s.compare(address, o)
		}
	}
	return nil
}

// chooseMechanism is called after a client has failed. It returns true if the broker does not offer
// SCRAM-SHA-512, the first choice, and the client should try again with another mechanism. It
// chooses PLAIN, which sends the password itself, only with TLS or on this machine.
func (s *Security) chooseMechanism(ctx context.Context, brokers []string, err error) bool {
	if !s.Login || s.mechanism != "" || !errors.Is(err, kerr.UnsupportedSaslMechanism) {
		return false
	}
	s.mechanism = sasl.ScramSHA512
	for _, address := range brokers {
		o, err := s.Probe(ctx, withPort(address))
		if err != nil {
			continue
		}
		for _, m := range []string{sasl.ScramSHA256, sasl.Plain} {
			if slices.Contains(o.Mechanisms, m) && (m != sasl.Plain || s.TLS != nil || IsLoopback(address)) {
				s.mechanism = m
				return true
			}
		}
		return false
	}
	return false
}

// withPort adds the port that clients use for an address without one.
func withPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil {
		return net.JoinHostPort(address, "9092")
	}
	return address
}

// compare explains the difference between what a listener expects and what this command does.
func (s *Security) compare(address string, o *Offer) *cli.Failure {
	f := &cli.Failure{Exit: cli.ExitDenied, Code: "security_protocol", Message: fmt.Sprintf("the listener %s is %s", address, o.protocol())}
	switch {
	case o.TLS && s.TLS == nil:
		f.Message += ", and this command connects without TLS"
		f.Hint = "add --tls-ca FILE with the certificate authority of the brokers, or --tls if the system trusts it"
		if o.Mechanisms != nil && !s.Login {
			f.Hint += "; and --sasl-user USER"
		}
	case !o.TLS && s.TLS != nil:
		f.Message += ", and this command connects with TLS"
		f.Hint = "use the port of a listener with TLS, or leave out the --tls flags"
	case o.Mechanisms != nil && !s.Login:
		f.Message += ", and this command does not log in"
		f.Hint = "add --sasl-user USER, or --command-config FILE"
	case o.Mechanisms == nil && s.Login:
		f.Message += ", and this command wants to log in"
		f.Hint = "use the port of a listener with SASL, or leave out the --sasl flags"
	case o.Mechanisms != nil && !slices.Contains(o.Mechanisms, s.mechanism):
		f.Message += fmt.Sprintf(", and this command logs in with %s", s.mechanism)
		f.Hint = "use --sasl-mechanism " + o.Mechanisms[0]
	default:
		return nil
	}
	return f
}

// explainCertificate returns the failure for an error about a certificate, or nil.
func explainCertificate(at string, err error) *cli.Failure {
	f := &cli.Failure{Exit: cli.ExitDenied, Code: "certificate"}
	var invalid x509.CertificateInvalidError
	var unknown x509.UnknownAuthorityError
	var name *certs.NameError
	var alert *net.OpError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		now := time.Now()
		f.Message = fmt.Sprintf("the certificate of %s expired on %s", at, invalid.Cert.NotAfter.Format(time.DateTime))
		f.Hint = "give the broker a new certificate; it takes over changed files without a restart"
		if now.Before(invalid.Cert.NotBefore) {
			f.Message = fmt.Sprintf("the certificate of %s is not valid before %s", at, invalid.Cert.NotBefore.Format(time.DateTime))
			f.Hint = "check the clock of this machine"
		}
	case errors.As(err, &unknown):
		issuer := "an unknown authority"
		if unknown.Cert != nil {
			issuer = fmt.Sprintf("%q", certs.Issuer(unknown.Cert))
		}
		f.Message = fmt.Sprintf("the certificate of %s was issued by %s, which this command does not trust", at, issuer)
		f.Hint = "add --tls-ca FILE with the certificate of that authority"
	case errors.As(err, &name):
		f.Message = name.Error()
		f.Hint = "connect with one of these names, or give the broker a certificate for " + name.Host
	case errors.As(err, &alert) && alert.Op == "remote error": // an alert of TLS
		f.Message = fmt.Sprintf("%s refused the certificate of this command (%s)", at, strings.TrimPrefix(alert.Err.Error(), "tls: "))
		f.Hint = "use --tls-cert and --tls-key with a certificate that the broker trusts"
	default:
		return nil
	}
	return f
}

// IsLoopback reports whether the host of an address is a loopback host.
func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
