package source

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/clientlogin"
	"github.com/millrace/millrace/internal/security/kerberos"
)

// addressError is the failure of a request to a known address.
type addressError struct {
	address string
	err     error
}

func (e *addressError) Error() string { return e.err.Error() }
func (e *addressError) Unwrap() error { return e.err }

func addressOf(b *kmsg.MetadataResponseBroker) string {
	return net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
}

// Explain turns the error of a request into its cause and remedy. It may connect to the source to
// find out which protocol the listener expects.
func (c *Client) Explain(ctx context.Context, err error) error {
	l := c.currentLogin()
	if l == nil || errors.Is(err, context.Canceled) || errors.Is(err, errNotOffered) {
		return err
	}
	seeds := addresses(c.link.From)
	failed := seeds
	if known, ok := errors.AsType[*addressError](err); ok {
		failed = []string{strings.ToLower(known.address)}
	}
	at := text.Printable(strings.Join(failed, ","))
	cause := text.Printable(err.Error())
	network, _ := errors.AsType[*net.OpError](err)
	isDial := network != nil && network.Op == "dial"
	switch {
	case is[*clientlogin.ProviderError](err):
		return fmt.Errorf("the login file %s has given no credentials for the source: %s", l.file, cause)
	case errors.Is(err, kerr.SaslAuthenticationFailed): // the source's own message may quote the credentials
		remedy := "check the user and the password in " + l.file
		if l.MayHaveProvider() {
			remedy = l.RefusalRemedy(err) + "; the login file is " + l.file
		}
		remedies := append([]string{remedy}, l.unresolved...)
		return fmt.Errorf("the source %s has refused the login (%s); %s", at, l, strings.Join(remedies, "; "))
	case is[*kerberos.Error](err):
		return fmt.Errorf("the Kerberos login at the source %s has failed (%s); check sasl.jaas.config in %s", at, cause, l.file)
	case is[x509.UnknownAuthorityError](err):
		return fmt.Errorf("the TLS certificate of the source %s is not trusted; name its certificate authority with ssl.truststore.location in %s", at, l.file)
	case is[x509.CertificateInvalidError](err), is[*certs.NameError](err):
		return fmt.Errorf("the TLS certificate of the source %s is not valid (%s); give that broker a current certificate for this address", at, cause)
	case network != nil && network.Op == "remote error":
		return fmt.Errorf("the source %s has refused the TLS handshake (%s); name a certificate that it trusts with ssl.keystore.location in %s",
			at, cause, l.file)
	case isDial && !slices.Contains(seeds, failed[0]):
		return fmt.Errorf("the source advertises a broker at %s, which cannot be reached (%s); check that it runs, and that its "+
			"advertised.listeners has an address that the brokers here can reach", at, cause)
	case isDial:
		return fmt.Errorf("the source %s cannot be reached (%s); check that it runs, and that --from has an address that the brokers here can reach", at, cause)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the source %s has not responded in time; check the network, and that this is the listener of a running Kafka broker", at)
	}
	if mismatch := l.compareWithListener(ctx, failed[0]); mismatch != nil {
		return mismatch
	}
	return fmt.Errorf("a request to the source %s has failed (%s); check that this is a broker's listener for clients, and see its log", at, cause)
}

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// compareWithListener returns an error if a listener expects another protocol or mechanism.
func (l *login) compareWithListener(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	offer, err := l.Probe(ctx, address)
	if err != nil {
		return nil // the caller has the error of its request
	}
	loginFits := slices.Contains(offer.Mechanisms, l.Mechanism) || (offer.Mechanisms == nil && !l.Login)
	if loginFits && offer.TLS == (l.TLS != nil) {
		return nil
	}
	remedy := "correct security.protocol and sasl.mechanism in " + l.file
	if l.settings == nil {
		remedy = "on each broker, write bootstrap.servers and the login of a Kafka client into " + l.file
	}
	return fmt.Errorf("the source's listener %s is %s, but the link uses %s; %s", text.Printable(address), text.Printable(offer.String()), l, remedy)
}

// errDenied marks the lack of a permission at the source.
var errDenied = errors.New("the link's user lacks a permission at the source")

func denied(permission string) error { return fmt.Errorf("%w; grant it %s", errDenied, permission) }

// refusal returns the error for an error code in a response. permission is what the request needs.
func refusal(code int16, permission string) error {
	switch err := kerr.ErrorForCode(code); err {
	case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed:
		return denied(permission)
	default:
		return err
	}
}
