package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
)

// Settings returns the value of a setting by its name in Kafka, such as ssl.client.auth, or "".
type Settings func(key string) string

// Server returns the configuration of a listener. warnings name the values that Go's TLS cannot
// follow exactly.
func Server(get Settings, m *Material) (c *tls.Config, warnings []string, err error) {
	if len(m.Identities) == 0 {
		return nil, nil, errors.New("a listener with TLS needs a private key and a certificate; set ssl.keystore.location")
	}
	c = &tls.Config{
		Certificates: m.Identities,
		ClientCAs:    pool(m.Trusted),
		// Connections of Kafka's clients live long, so tickets save little. A session that resumes
		// would keep the old certificate of its client.
		SessionTicketsDisabled: true,
		// Otherwise the first records of a connection are small, which costs system calls.
		DynamicRecordSizingDisabled: true,
	}
	switch auth := get("ssl.client.auth"); auth {
	case "", "none":
	case "requested":
		c.ClientAuth = tls.VerifyClientCertIfGiven
	case "required":
		c.ClientAuth = tls.RequireAndVerifyClientCert
	default:
		return nil, nil, fmt.Errorf("ssl.client.auth: not an allowed value (got %q, allowed none, requested, required)", auth)
	}
	warnings, err = versions(get, c)
	if len(m.Skipped) > 0 {
		warnings = append(warnings,
			fmt.Sprintf("certificates of the truststore cannot be read and are not trusted: %d, such as %v", len(m.Skipped), m.Skipped[0]))
	}
	return c, warnings, err
}

// Outgoing makes the configurations of connections to other nodes and brokers.
type Outgoing struct {
	config *tls.Config
	roots  *x509.CertPool
	name   bool // the certificate must be for the host that was dialled
}

// ReadOutgoing reads the stores that the settings name.
func ReadOutgoing(get Settings) (*Outgoing, error) {
	stores := StoresOf(get)
	m, err := stores.Load()
	if err != nil {
		return nil, err
	}
	return NewOutgoing(get, m)
}

// NewOutgoing applies the settings to stores that were read. m may be empty.
func NewOutgoing(get Settings, m *Material) (*Outgoing, error) {
	o := &Outgoing{
		config: &tls.Config{
			Certificates:                m.Identities,
			DynamicRecordSizingDisabled: true,
			// verify does the checks. Go's own would refuse certificates that have their name in CN
			// only, as keytool makes them.
			InsecureSkipVerify: true,
		},
		roots: pool(m.Trusted),
		name:  get("ssl.endpoint.identification.algorithm") != "",
	}
	_, err := versions(get, o.config)
	return o, err
}

// To returns the configuration for connections to a host, which is a name or an address.
func (o *Outgoing) To(host string) *tls.Config {
	c := o.config.Clone()
	c.ServerName = host
	c.VerifyConnection = func(s tls.ConnectionState) error { return o.verify(s.PeerCertificates, host) }
	return c
}

// pool returns the certificates as a pool, or nil for those of the system.
func pool(list []*x509.Certificate) *x509.CertPool {
	if list == nil {
		return nil
	}
	p := x509.NewCertPool()
	for _, c := range list {
		p.AddCert(c)
	}
	return p
}

// verify checks the certificates of a server.
func (o *Outgoing) verify(chain []*x509.Certificate, host string) error {
	leaf := chain[0]
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: o.roots, Intermediates: pool(chain[1:])}); err != nil {
		return err
	}
	if !o.name || leaf.VerifyHostname(host) == nil {
		return nil
	}
	// As in Java the common name counts if there are no alternative names.
	if len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 && net.ParseIP(host) == nil && matchesName(leaf.Subject.CommonName, host) {
		return nil
	}
	return &NameError{Host: host, Names: namesOf(leaf)}
}

// NameError is a certificate for another host than the one that was dialled.
type NameError struct {
	Host  string
	Names string // names in the certificate
}

func (e *NameError) Error() string {
	return fmt.Sprintf("the certificate is for %s, not for %s", e.Names, e.Host)
}

// matchesName compares a host with a name that may begin with *.
func matchesName(pattern, host string) bool {
	pattern, host = strings.ToLower(pattern), strings.ToLower(strings.TrimSuffix(host, "."))
	if rest, ok := strings.CutPrefix(pattern, "*."); ok {
		_, parent, found := strings.Cut(host, ".")
		return found && parent == rest && strings.Contains(rest, ".")
	}
	return pattern != "" && pattern == host
}

// Names returns the hosts and addresses for which a certificate is valid.
func Names(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

func namesOf(c *x509.Certificate) string {
	if names := Names(c); len(names) > 0 {
		return strings.Join(names, ", ")
	}
	return "CN=" + c.Subject.CommonName
}

var versionNumbers = map[string]uint16{"TLSv1.3": tls.VersionTLS13, "TLSv1.2": tls.VersionTLS12}

// versions applies ssl.enabled.protocols and ssl.cipher.suites.
func versions(get Settings, c *tls.Config) (warnings []string, err error) {
	c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS13
	if list := elements(get("ssl.enabled.protocols")); len(list) > 0 {
		c.MinVersion, c.MaxVersion = tls.VersionTLS13+1, 0
		for _, name := range list {
			v := versionNumbers[name]
			if v == 0 {
				warnings = append(warnings, fmt.Sprintf("ssl.enabled.protocols: %s is not supported, because it is not secure", name))
				continue
			}
			c.MinVersion, c.MaxVersion = min(c.MinVersion, v), max(c.MaxVersion, v)
		}
		if c.MaxVersion == 0 {
			return nil, fmt.Errorf("ssl.enabled.protocols: no supported version (got %s, allowed TLSv1.2, TLSv1.3)", strings.Join(list, ","))
		}
	}
	more, err := suites(elements(get("ssl.cipher.suites")), c)
	return append(warnings, more...), err
}

// suites applies a list of cipher suites. As in Java a version of TLS is off if the list has none of
// its suites. Go does not choose between the three suites of TLS 1.3.
func suites(list []string, c *tls.Config) (warnings []string, err error) {
	if len(list) == 0 {
		return nil, nil
	}
	known := map[string]*tls.CipherSuite{}
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if !strings.Contains(s.Name, "_RC4_") && !strings.Contains(s.Name, "_3DES_") {
			known[s.Name] = s
		}
	}
	newest := 0
	var missing []string
	for _, name := range list {
		switch s := known[strings.ToUpper(name)]; {
		case s == nil:
			missing = append(missing, name)
		case slices.Contains(s.SupportedVersions, tls.VersionTLS12):
			c.CipherSuites = append(c.CipherSuites, s.ID)
		default:
			newest++
		}
	}
	if newest == 0 {
		c.MaxVersion = tls.VersionTLS12
	}
	if len(c.CipherSuites) == 0 {
		c.MinVersion = tls.VersionTLS13
	}
	if c.MinVersion > c.MaxVersion {
		return nil, fmt.Errorf("ssl.cipher.suites: none is supported with the versions of ssl.enabled.protocols (got %s)", strings.Join(list, ","))
	}
	if len(missing) > 0 {
		warnings = append(warnings, "ssl.cipher.suites: not supported: "+strings.Join(missing, ", "))
	}
	if newest > 0 && newest < 3 && c.MaxVersion == tls.VersionTLS13 {
		warnings = append(warnings, "ssl.cipher.suites: TLS 1.3 always offers all of its three suites; set ssl.enabled.protocols=TLSv1.2 to choose")
	}
	return warnings, nil
}

func elements(text string) (list []string) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			list = append(list, item)
		}
	}
	return list
}
