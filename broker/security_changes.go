package broker

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/meta"
)

// The TLS settings of a listener can change at run time. checkTLS reads new stores before the change
// is decided, and changeTLS applies it without reading a file. Stores that checkTLS has not read,
// as after a restart, are left to renewCertificates. Neither waits for the other: a store that cannot
// be read does not keep ssl.client.auth from its effect.

// tlsSettings are the settings for TLS that clients can change at run time, besides the stores.
var tlsSettings = [...]string{"ssl.client.auth", "ssl.enabled.protocols", "ssl.cipher.suites", "ssl.endpoint.identification.algorithm"}

// loadedStores are stores with their content.
type loadedStores struct {
	stores   certs.Stores
	material *certs.Material
}

// under returns a copy with the settings of another configuration. Its parts are still the old ones.
func (s listenerSecurity) under(c *config.Config) *listenerSecurity {
	s.settings = config.ScopeOf(c, s.listener.Name)
	return &s
}

// tlsValues returns the values of tlsSettings.
func (s *listenerSecurity) tlsValues() (values [len(tlsSettings)]string) {
	for i, key := range tlsSettings {
		values[i] = s.setting(key)
	}
	return values
}

// checkTLS returns an error if a listener cannot serve with the configuration after a change. As in
// Kafka, a change that names a store with its present value makes the listener read the file again.
func (n *Node) checkTLS(before, after *config.Config, changes []meta.ConfigChange) error {
	for _, name := range slices.Sorted(maps.Keys(n.listeners)) {
		l := n.listeners[name]
		now := l.current.Load()
		if now.tls == nil {
			continue
		}
		was, next := now.under(before), now.under(after)
		stores := certs.StoresOf(next.setting)
		same := stores == certs.StoresOf(was.setting)
		var err error
		switch {
		case !same || slices.ContainsFunc(changes, func(c meta.ConfigChange) bool { return !c.Null && namesStore(name, c.Name) }):
			if err = n.checkStores(l, next, stores); err == nil && same {
				err = n.takeOver(l, l.checked.Load())
			}
		case next.tlsValues() != was.tlsValues():
			err = n.buildTLS(next, now.tls.loadedStores)
		}
		if err != nil {
			return fmt.Errorf("invalid value for the TLS settings of listener %s: %w", name, err)
		}
	}
	return nil
}

// namesStore reports whether a setting is the location of a store of the listener.
func namesStore(listener, setting string) bool {
	key, _ := strings.CutPrefix(setting, "listener.name."+strings.ToLower(listener)+".")
	return key == "ssl.keystore.location" || key == "ssl.truststore.location"
}

// checkStores reads the stores, checks them with the settings of next, and keeps them for changeTLS.
func (n *Node) checkStores(l *securedListener, next *listenerSecurity, stores certs.Stores) error {
	if err := stores.CheckFiles(); err != nil {
		return err
	}
	material, err := stores.Load()
	if err != nil {
		return err
	}
	old := next.tls.material
	if old.Trusted != nil && material.Trusted == nil {
		return errors.New("the truststore cannot be removed, because the listener would then trust the authorities of the system")
	}
	if err := next.mayReplace(material); err != nil {
		return err
	}
	// The other nodes still have stores like the old ones.
	if next.listener.Name == n.config.ControllerListener().Name && old.Trusts(old) && (!old.Trusts(material) || !material.Trusts(old)) {
		return errors.New("the old and the new certificate of this node must be trusted by both truststores; add the new authority to the truststores of all nodes first")
	}
	loaded := loadedStores{stores, material}
	if err := n.buildTLS(next, loaded); err != nil {
		return err
	}
	l.checked.Store(&loaded)
	return nil
}

// takeOver gives the listener new content of its stores. It does nothing if the settings name other
// stores by now.
func (n *Node) takeOver(l *securedListener, loaded *loadedStores) error {
	return l.change(func(next *listenerSecurity) error {
		next.settings = config.ScopeOf(n.config, next.listener.Name)
		if certs.StoresOf(next.setting) != loaded.stores || next.tls.stores == loaded.stores && next.tls.material.Sum == loaded.material.Sum {
			return nil
		}
		if err := n.buildTLS(next, *loaded); err != nil {
			return err
		}
		l.failed.Store(false)
		n.log.Info("took over new certificates", "listener", next.listener.Name, "subject", certs.Subject(loaded.material.Identities[0].Leaf), "expires", loaded.material.Expiry())
		return nil
	})
}

// changeTLS applies the TLS settings that were changed at run time, for new connections. It runs on
// the quorum's goroutine.
func (n *Node) changeTLS() {
	for name, l := range n.listeners {
		now := l.current.Load()
		if now.tls == nil {
			continue
		}
		var err error
		if checked := l.checked.Load(); checked != nil && checked.stores != now.tls.stores {
			err = n.takeOver(l, checked)
		}
		if err = errors.Join(err, l.change(n.applyTLSValues)); err != nil {
			n.log.Error("changed settings for TLS cannot be used; the old ones stay in use", "listener", name, "err", err)
			_ = l.change(n.requireCertificates) // it never fails
		}
	}
}

// applyStoredTLS reads the stores that were set at run time. It is called at the start, when the node
// has its metadata and does not accept clients yet.
func (n *Node) applyStoredTLS() {
	for range 2 { // a content counts at the second look
		n.renewCertificates()
	}
	for name, l := range n.listeners {
		if l.current.Load().tls != nil && name != n.config.ControllerListener().Name {
			_ = l.change(n.applyStoredTrust) // it never fails
		}
	}
}

// applyStoredTrust applies a truststore of run time alone, if the stores together cannot be used. The
// truststore of the configuration file, or that of the system, may admit other clients. So the listener
// trusts no client certificate while the truststore cannot be read.
func (n *Node) applyStoredTrust(next *listenerSecurity) error {
	set, t := certs.StoresOf(next.under(n.config).setting), *next.tls
	t.stores.TrustFile, t.stores.TrustPassword, t.stores.Trusted = set.TrustFile, set.TrustPassword, set.Trusted
	if t.stores == next.tls.stores {
		return nil
	}
	// The sum stays zero, so renewCertificates takes the stores over as soon as they can be used.
	t.material = &certs.Material{Identities: t.material.Identities, Trusted: []*x509.Certificate{}}
	trust := certs.Stores{TrustFile: set.TrustFile, TrustPassword: set.TrustPassword, Trusted: set.Trusted}
	if read, err := trust.Load(); err != nil {
		n.log.Error("no client certificate is accepted until the truststore that was set at run time can be read", "listener", next.listener.Name, "err", err)
	} else {
		t.material.Trusted = append(t.material.Trusted, read.Trusted...)
	}
	t.config = t.config.Clone()
	t.config.ClientCAs = x509.NewCertPool()
	for _, c := range t.material.Trusted {
		t.config.ClientCAs.AddCert(c)
	}
	next.tls = &t
	return nil
}

// applyTLSValues applies changed values of tlsSettings with the stores that are in use.
func (n *Node) applyTLSValues(next *listenerSecurity) error {
	next.settings = config.ScopeOf(n.config, next.listener.Name)
	if next.tlsValues() == next.tls.values {
		return nil
	}
	return n.buildTLS(next, next.tls.loadedStores)
}

// requireCertificates applies ssl.client.auth=required alone. The metadata log of an older release
// may have it together with values that cannot be used.
func (n *Node) requireCertificates(next *listenerSecurity) error {
	if next.under(n.config).setting("ssl.client.auth") == "required" {
		stricter := *next.tls
		stricter.config = stricter.config.Clone()
		stricter.config.ClientAuth = tls.RequireAndVerifyClientCert
		stricter.values[0] = "required"
		next.tls = &stricter
	}
	return nil
}
