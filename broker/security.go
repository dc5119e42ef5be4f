package broker

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/netio"
)

// listenerSecurity decides how clients connect to one listener, and who they are. It is immutable
// and replaced as a whole. A connection keeps the value with which it was opened.
type listenerSecurity struct {
	listener config.Listener
	settings config.Scope
	tls      *tlsListener  // nil without TLS
	sasl     *saslListener // nil without SASL
}

// tlsListener is the TLS part of a listener's security.
type tlsListener struct {
	config   *tls.Config
	outgoing *certs.Outgoing // for connections of this node to the same listener of other nodes
	rules    certs.Rules     // names of clients
	loadedStores
	values [len(tlsSettings)]string // with which it was built
	// nodes has the principals that may connect to the controller listener. nil: everybody whose
	// certificate is trusted.
	nodes []string
}

// securedListener holds the current security of one listener and looks for new certificates.
type securedListener struct {
	current  atomic.Pointer[listenerSecurity]
	changing sync.Mutex // held by the one writer of current
	// checked has the stores that were read for the last request to change them, or nil.
	checked atomic.Pointer[loadedStores]
	// failed is set while the files have changed and the new ones cannot be used.
	failed atomic.Bool

	// The fields below belong to the job that looks for new certificates.
	seen   [sha256.Size]byte // content of the files at the last look
	tried  [sha256.Size]byte // content that could not be used
	warned int               // index in expiryWarnings of the last warning; counts from 1
	expiry time.Time         // to which warned belongs
}

// openSecurity reads the certificates of all listeners.
func (n *Node) openSecurity() error {
	n.listeners = map[string]*securedListener{}
	all := n.config.Listeners()
	if l := n.config.ControllerListener(); l.Name != "" {
		all = append(slices.Clip(all), l)
	}
	for _, l := range all {
		s, err := n.newSecurity(l)
		if err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		if l == n.config.ControllerListener() && l.Protocol == "PLAINTEXT" && !l.Loopback() && n.config.Authorizer().Enabled {
			n.log.Warn("everybody who reaches the controller listener has all permissions, because it has neither TLS nor SASL", "listener", l.String())
		}
		one := new(securedListener)
		one.current.Store(s)
		n.listeners[l.Name] = one
	}
	return nil
}

// newSecurity builds the security of a listener from the settings in force.
func (n *Node) newSecurity(l config.Listener) (*listenerSecurity, error) {
	s := &listenerSecurity{listener: l, settings: config.ScopeOf(n.config, l.Name)}
	if l.SASL() {
		var err error
		if s.sasl, err = n.newSASLListener(s.settings); err != nil {
			return nil, err
		}
	}
	if !l.TLS() {
		return s, nil
	}
	stores := certs.StoresOf(s.setting)
	material, err := stores.Load()
	if err != nil {
		return nil, err
	}
	return s, n.buildTLS(s, loadedStores{stores, material})
}

// buildTLS replaces the TLS part of a security that is not in use yet, by the settings in it.
func (n *Node) buildTLS(s *listenerSecurity, loaded loadedStores) (err error) {
	if s.tls, err = s.newTLS(loaded, n.log); err != nil {
		return err
	}
	n.admitNewcomers(s)
	return n.restrictNodes(s)
}

// restrictNodes lets only super users connect to the controller listener if there is an authorizer.
// Clients often have certificates of the same authority. Who connects there has all permissions, and
// the ACLs are in the log that this listener carries. With SASL the login decides (config.SASL).
func (n *Node) restrictNodes(s *listenerSecurity) error {
	rights := n.config.Authorizer()
	if s.listener.Name != n.config.ControllerListener().Name || s.listener.SASL() || !rights.Enabled {
		return nil
	}
	if s.tls.config.ClientAuth != tls.RequireAndVerifyClientCert {
		return fmt.Errorf("the other nodes must show certificates, because there is an authorizer; set listener.name.%s.ssl.client.auth=required", strings.ToLower(s.listener.Name))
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
	if who := (principal{userType, name}).String(); t.nodes != nil && !slices.Contains(t.nodes, who) {
		return fmt.Errorf("%s is not one of super.users, so it may not connect as a node", who)
	}
	return nil
}

// principalOf returns the principal of a client certificate.
func (s *listenerSecurity) principalOf(c *x509.Certificate) principal {
	if c == nil || s.tls == nil {
		return anonymous
	}
	name, _ := s.tls.rules.Name(certs.Subject(c)) // verify has found a rule
	return principal{Type: userType, Name: name}
}

// securityOf returns the current security of a listener, or nil if there is no such listener.
func (n *Node) securityOf(listener string) *listenerSecurity {
	if l := n.listeners[listener]; l != nil {
		return l.current.Load()
	}
	return nil
}

// tlsOf is netio.Options.TLS.
func (n *Node) tlsOf(listener string) *tls.Config {
	if s := n.securityOf(listener); s != nil && s.tls != nil {
		return s.tls.config
	}
	return nil
}

// tlsToNode returns the configuration for a connection to the controller listener of another node.
func (n *Node) tlsToNode(host string) *tls.Config {
	if s := n.securityOf(n.config.ControllerListener().Name); s != nil && s.tls != nil {
		return s.tls.outgoing.To(host)
	}
	return nil
}

// unprotectedNodes reports whether the nodes also talk without TLS and without a login, while a
// cluster changes to them.
func (n *Node) unprotectedNodes() bool { return n.config.Bool("millrace.controller.allow.plaintext") }

// identify sets the security and the principal of a new connection.
func (n *Node) identify(c *netio.Conn, cl *client) {
	cl.security = n.securityOf(c.Listener())
	if cl.security != nil && !cl.security.listener.SASL() {
		cl.principal = cl.security.principalOf(c.PeerCertificate())
	}
}

// lookForCertificates is how often the files of certificates are compared. A change counts when two
// looks in a row have found the same content, because key and certificate may be written one after
// the other.
const lookForCertificates = 10 * time.Second

// change replaces the security of a listener by a copy with a change. After an error it stays.
func (l *securedListener) change(f func(next *listenerSecurity) error) error {
	l.changing.Lock()
	defer l.changing.Unlock()
	next := *l.current.Load()
	if err := f(&next); err != nil {
		return err
	}
	l.current.Store(&next)
	return nil
}

// renewCertificates looks for changed files of certificates, and takes them over. Connections that
// are open keep their keys.
func (n *Node) renewCertificates() {
	for name, l := range n.listeners {
		if s := l.current.Load(); s.tls != nil {
			if err := n.renew(l, s); err != nil {
				l.failed.Store(true)
				n.log.Error("the new certificates cannot be used; the old ones stay in use", "listener", name, "err", err)
			}
			l.warnOfExpiry(l.current.Load(), n.wall(), n.log)
		}
	}
}

// renew replaces the security of one listener if the content of its stores has changed. It returns
// an error once for each content that cannot be used.
func (n *Node) renew(l *securedListener, s *listenerSecurity) error {
	next := s.under(n.config) // clients may have set other stores at run time
	stores := certs.StoresOf(next.setting)
	sum, err := stores.Sum()
	switch {
	case err != nil && l.failed.Load():
		return nil
	case err != nil:
		return err
	case sum == s.tls.material.Sum:
		l.failed.Store(false) // the old files are back
		return nil
	case sum == l.tried:
		return nil
	case sum != l.seen:
		l.seen = sum
		return nil
	}
	l.tried = sum
	material, err := stores.Load()
	if err != nil {
		return err
	}
	if err := next.mayReplace(material); err != nil {
		return err
	}
	if err := n.takeOver(l, &loadedStores{stores, material}); err != nil {
		return err
	}
	l.tried = [sha256.Size]byte{}
	return nil
}

// mayReplace refuses certificates with which clients would no longer know this node, as Kafka does.
func (s *listenerSecurity) mayReplace(m *certs.Material) error {
	if len(m.Identities) == 0 {
		return errors.New("the private key is missing")
	}
	was, is := s.tls.material.Identities[0].Leaf, m.Identities[0].Leaf
	if a, b := certs.Subject(was), certs.Subject(is); a != b && !s.settings.Bool("ssl.allow.dn.changes") {
		return fmt.Errorf("the subject has changed from %s to %s; set ssl.allow.dn.changes=true to allow this", a, b)
	}
	if s.settings.Bool("ssl.allow.san.changes") {
		return nil
	}
	names := certs.Names(is)
	for _, name := range certs.Names(was) {
		if !slices.Contains(names, name) {
			return fmt.Errorf("the new certificate is not valid for %s; set ssl.allow.san.changes=true to allow this", name)
		}
	}
	return nil
}

// expiryWarnings says how long before the end of a certificate the log has a warning.
var expiryWarnings = []time.Duration{30 * 24 * time.Hour, 7 * 24 * time.Hour, 24 * time.Hour, 0}

func (l *securedListener) warnOfExpiry(s *listenerSecurity, now int64, log *slog.Logger) {
	end := s.tls.material.Expiry()
	if !end.Equal(l.expiry) {
		l.expiry, l.warned = end, 0
	}
	left, due := end.Sub(time.UnixMilli(now)), l.warned
	for due < len(expiryWarnings) && left <= expiryWarnings[due] {
		due++
	}
	if due == l.warned {
		return
	}
	l.warned = due
	message := "a certificate expires soon"
	if left <= 0 {
		message = "a certificate has expired, so clients refuse to connect"
	}
	log.Warn(message, "listener", s.listener.Name, "subject", certs.Subject(s.tls.material.Identities[0].Leaf), "expires", end)
}

// ListenerCertificate describes the certificate of a listener with TLS.
type ListenerCertificate struct {
	Listener string
	Expires  time.Time
	// Failed reports that the files have changed and the new certificates cannot be used.
	Failed bool
}

// certificates describes the certificates of all listeners with TLS, sorted by listener.
func (n *Node) certificates() (list []ListenerCertificate) {
	for name, l := range n.listeners {
		if s := l.current.Load(); s.tls != nil {
			list = append(list, ListenerCertificate{name, s.tls.material.Expiry(), l.failed.Load()})
		}
	}
	slices.SortFunc(list, func(a, b ListenerCertificate) int { return strings.Compare(a.Listener, b.Listener) })
	return list
}
