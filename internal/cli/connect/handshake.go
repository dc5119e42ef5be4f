package connect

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
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/clientlogin"
	"github.com/millrace/millrace/internal/security/sasl"
)

// explainHandshake returns the failure for an error of TLS or of a login, or nil for other errors.
// It names the cause and the remedy. brokers are the addresses of the command.
func explainHandshake(ctx context.Context, s *client.Security, brokers []string, err error) *cli.Failure {
	at := strings.Join(brokers, ",")
	if failed, ok := errors.AsType[*clientlogin.ProviderError](err); ok {
		return cli.NewFailure(cli.ExitDenied, "no_credentials", failed.Problem, failed.Remedy)
	}
	if f := explainCertificate(at, err); f != nil {
		return f
	}
	if f := explainKerberos(s, err); f != nil {
		return f
	}
	var kafka *kerr.Error
	errors.As(err, &kafka)
	var early *kgo.ErrFirstReadEOF
	var record tls.RecordHeaderError
	switch {
	case kafka == kerr.SaslAuthenticationFailed && s.UsesAWS():
		return cli.NewFailure(cli.ExitDenied, "login_refused", "the broker refused the credentials of AWS", s.RefusalRemedy(err))
	case kafka == kerr.SaslAuthenticationFailed && s.Mechanism == sasl.OAuthBearer:
		return cli.NewFailure(cli.ExitDenied, "login_refused", "the broker refused the token", s.RefusalRemedy(err))
	case kafka == kerr.SaslAuthenticationFailed && s.Delegated:
		return cli.NewFailure(cli.ExitDenied, "login_refused", "the broker refused the delegation token",
			"check that it has not expired, that username is its id, and that password is its HMAC in base64; the log of the broker has the reason")
	case kafka == kerr.SaslAuthenticationFailed:
		return cli.NewFailure(cli.ExitDenied,
			"login_refused", fmt.Sprintf("the broker refused the login of user %q: the user does not exist, or the password is wrong", s.User),
			"check --sasl-user and the password; millrace user list shows the users with SCRAM")
	case kafka != kerr.UnsupportedSaslMechanism && kafka != kerr.IllegalSaslState && !errors.As(err, &early) && !errors.As(err, &record) &&
		!errors.Is(err, io.EOF) && !strings.Contains(err.Error(), "invalid response size"):
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	for _, address := range brokers {
		address = clientlogin.WithPort(address)
		if o, err := s.Probe(ctx, address); err == nil {
			return compare(s, address, o)
		}
	}
	return nil
}

// compare explains the difference between what a listener expects and what this command does.
func compare(s *client.Security, address string, o *clientlogin.Offer) *cli.Failure {
	f := &cli.Failure{Exit: cli.ExitDenied, Code: "security_protocol", Message: fmt.Sprintf("the listener %s is %s", address, o)}
	switch {
	case o.TLS && s.TLS == nil:
		f.Message += ", and this command connects without TLS"
		f.Hint = "add --tls-ca FILE with the certificate authority of the brokers, or --tls if the system trusts it"
		if o.Mechanisms != nil && !s.Login {
			f.Hint += "; and " + loginFlag(o)
		}
	case !o.TLS && s.TLS != nil:
		f.Message += ", and this command connects with TLS"
		f.Hint = "use the port of a listener with TLS, or leave out the --tls flags"
	case o.Mechanisms != nil && !s.Login:
		f.Message += ", and this command does not log in"
		f.Hint = "add " + loginFlag(o) + ", or --command-config FILE"
	case o.Mechanisms == nil && s.Login:
		f.Message += ", and this command wants to log in"
		f.Hint = "use the port of a listener with SASL, or leave out the --sasl flags"
	case o.Mechanisms != nil && !slices.Contains(o.Mechanisms, s.Mechanism):
		f.Message += fmt.Sprintf(", and this command logs in with %s", s.Mechanism)
		f.Hint = mechanismHint(s, o)
	default:
		return nil
	}
	return f
}

// mechanismHint names a mechanism of the listener, if possible one that fits the command's secret.
func mechanismHint(s *client.Security, o *clientlogin.Offer) string {
	for _, name := range o.Mechanisms {
		if _, isScram := sasl.ScramOf(name); isScram || (name == sasl.Plain && !s.Delegated) {
			return "use --sasl-mechanism " + name
		}
	}
	switch {
	case s.Delegated:
		return "a delegation token needs a listener with SCRAM; add SCRAM-SHA-512 to its sasl.enabled.mechanisms"
	case o.Mechanisms[0] == sasl.GSSAPI:
		return "use " + kerberosFlags
	}
	return "use --sasl-mechanism " + o.Mechanisms[0]
}

const kerberosFlags = "--sasl-mechanism GSSAPI after kinit, or --sasl-keytab FILE"

// loginFlag returns the flag with which a command logs in at a listener with SASL.
func loginFlag(o *clientlogin.Offer) string {
	switch {
	case slices.Contains(o.Mechanisms, sasl.AWSMSKIAM):
		return "--sasl-mechanism " + sasl.AWSMSKIAM
	case !slices.Contains(o.Mechanisms, sasl.GSSAPI):
		return "--sasl-user USER"
	case len(o.Mechanisms) > 1:
		return "--sasl-user USER, or " + kerberosFlags
	}
	return kerberosFlags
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
		issuer := "an unknown certificate authority"
		if unknown.Cert != nil {
			issuer = fmt.Sprintf("%q", certs.Issuer(unknown.Cert))
		}
		f.Message = fmt.Sprintf("the certificate of %s was issued by %s, which this command does not trust", at, issuer)
		f.Hint = "add --tls-ca FILE with the certificate of that CA"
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

// Unreachable explains why no broker has responded.
func Unreachable(brokers []string, err error) error {
	at := strings.Join(brokers, ",")
	var dns *net.DNSError
	switch {
	case errors.As(err, new(*client.Error)), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, syscall.ECONNREFUSED):
		return cli.NewFailure(cli.ExitFailed, "unreachable", "no broker listens on "+at,
			"start one with `millrace server`, or use another address with -b HOST:PORT")
	case errors.As(err, &dns) && !errors.Is(err, context.DeadlineExceeded): // a new attempt after the deadline fails in its look-up
		return cli.NewFailure(cli.ExitFailed, "unreachable", "unknown host: "+dns.Name, "check the address in -b HOST:PORT")
	case errors.Is(err, context.DeadlineExceeded):
		return cli.NewFailure(cli.ExitTimeout, "timeout", "no response from "+at+" in time",
			"check that it is a Kafka listener without TLS, or wait longer with --timeout")
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return cli.NewFailure(cli.ExitFailed, "unreachable", fmt.Sprintf("cannot connect to %s: %v", at, err),
			"check that it is a Kafka listener without TLS; a node with a frozen disk resets connections, too, so name other nodes with -b")
	}
	return cli.NewFailure(cli.ExitFailed, "unreachable", fmt.Sprintf("cannot connect to %s: %v", at, err),
		"check that it is a Kafka listener without TLS; a broker that gets no metadata closes connections, too, so see its log")
}
