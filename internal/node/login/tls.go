package login

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/certs"
)

// tlsListener is the TLS part of a listener's security.
type tlsListener struct {
	config   *tls.Config
	outgoing *certs.Outgoing // TLS settings for connections of this node to the same listener of other nodes
	rules    certs.Rules     // map the subjects of certificates to principals
	loadedStores
	values [len(tlsSettings)]string // values of tlsSettings when config was built
	// nodes has the principals that may connect to the controller listener. nil: all with a
	// trusted certificate.
	nodes []string
}

// buildTLS replaces the TLS part of a security that is not in use yet, by the settings in it.
func (ls *Listeners) buildTLS(s *listenerSecurity, loaded loadedStores) (err error) {
	if s.tls, err = s.newTLS(loaded, ls.o.Log); err != nil {
		return err
	}
	ls.admitNewcomers(s)
	return ls.restrictNodes(s)
}

// restrictNodes lets only super users connect to the controller listener if there is an authorizer.
// Clients often have certificates of the same CA. A peer of that listener has all
// permissions, and the ACLs are in the log that this listener carries. With SASL the user is
// checked instead (config.SASL).
func (ls *Listeners) restrictNodes(s *listenerSecurity) error {
	rights := ls.o.Config.Authorizer()
	if s.listener.Name != ls.o.Config.ControllerListener().Name || s.listener.SASL() || !rights.Enabled {
		return nil
	}
	if s.tls.config.ClientAuth != tls.RequireAndVerifyClientCert {
		return fmt.Errorf("the other nodes must show certificates, because there is an authorizer; set listener.name.%s.ssl.client.auth=required",
			strings.ToLower(s.listener.Name))
	}
	s.tls.nodes = rights.SuperUsers
	own := s.principalOf(s.tls.material.Identities[0].Leaf).String()
	if !slices.Contains(rights.SuperUsers, own) {
		return fmt.Errorf("the other nodes would refuse this one, because its certificate names %s; add it to super.users", own)
	}
	return nil
}

// setting returns a TLS setting of the listener. As in Kafka, ssl.client.auth applies to a listener
// with SASL only if it has the prefix of the listener.
func (s *listenerSecurity) setting(key string) string {
	if key == "ssl.client.auth" && s.listener.SASL() && !s.settings.Prefixed(key) {
		return "none"
	}
	return s.settings.String(key)
}

func (s *listenerSecurity) newTLS(loaded loadedStores, log *slog.Logger) (*tlsListener, error) {
	t, material := &tlsListener{loadedStores: loaded, values: s.tlsValues()}, loaded.material
	var warnings []string
	var err error
	if t.config, warnings, err = certs.Server(s.setting, material); err != nil {
		return nil, err
	}
	for _, warning := range warnings {
		log.Warn(warning, "listener", s.listener.Name)
	}
	if t.outgoing, err = certs.NewOutgoing(s.setting, material); err != nil {
		return nil, err
	}
	if t.rules, err = certs.ParseRules(s.setting("ssl.principal.mapping.rules")); err != nil {
		return nil, fmt.Errorf("ssl.principal.mapping.rules: %w", err)
	}
	t.config.VerifyConnection = t.verify
	return t, nil
}

// errNoRule ends the handshake of a client whose certificate no rule accepts.
var errNoRule = errors.New("no rule of ssl.principal.mapping.rules matches the subject of the client's certificate")

// verify runs at the end of each handshake.
func (t *tlsListener) verify(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return nil
	}
	subject := certs.Subject(state.PeerCertificates[0])
	name, ok := t.rules.Name(subject)
	if !ok {
		return fmt.Errorf("%w (%s)", errNoRule, subject)
	}
	if principal := User(name).String(); t.nodes != nil && !slices.Contains(t.nodes, principal) {
		return fmt.Errorf("%s is not one of super.users, so it may not connect as a node", principal)
	}
	return nil
}

// principalOf returns the principal of a client certificate.
func (s *listenerSecurity) principalOf(c *x509.Certificate) Principal {
	if c == nil || s.tls == nil {
		return Anonymous
	}
	name, _ := s.tls.rules.Name(certs.Subject(c)) // verify has found a rule
	return User(name)
}

// CertificatePrincipal returns the principal of a certificate that the TLS configuration of a listener
// has verified.
func (ls *Listeners) CertificatePrincipal(listener string, c *x509.Certificate) Principal {
	return ls.securityOf(listener).principalOf(c)
}

// TLS returns the current configuration of a listener, or nil if it has no TLS. The caller must
// not change it.
func (ls *Listeners) TLS(listener string) *tls.Config {
	if s := ls.securityOf(listener); s != nil && s.tls != nil {
		return s.tls.config
	}
	return nil
}

// ClientTLS returns a new configuration for a client of a listener with TLS on another node. It has
// no certificate and resumes no session, so the client cannot get the principal of this node.
func (ls *Listeners) ClientTLS(listener, host string) *tls.Config {
	s := ls.securityOf(listener)
	if s.tls == nil { // a listener without TLS has replaced it meanwhile
		return &tls.Config{ServerName: host}
	}
	config := s.tls.outgoing.To(host).Clone()
	config.Certificates = nil
	config.GetClientCertificate = nil
	config.ClientSessionCache = nil
	return config
}
