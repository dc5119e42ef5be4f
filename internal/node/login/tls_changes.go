package login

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

// The TLS settings of a listener can change at run time. CheckTLS reads new stores before the
// change is decided, and changeTLS applies it without reading a file. Stores that CheckTLS has not
// read, as after a restart, are left to RenewCertificates. Neither waits for the other: a store
// that cannot be read does not keep ssl.client.auth from its effect.

// tlsSettings are the settings for TLS that clients can change at run time, besides the stores.
var tlsSettings = [...]string{"ssl.client.auth", "ssl.enabled.protocols", "ssl.cipher.suites", "ssl.endpoint.identification.algorithm"}

// loadedStores are stores with their content.
type loadedStores struct {
	stores   certs.Stores
	material *certs.Material
}

// under returns a copy with the settings of another configuration. Its parts are still the old
// ones.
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

// CheckTLS returns an error if a listener cannot serve with the configuration after a change. As in
// Kafka, a change that names a store with its present value makes the listener read the file again.
func (ls *Listeners) CheckTLS(before, after *config.Config, changes []meta.ConfigChange) error {
	open := ls.byName()
	for _, name := range slices.Sorted(maps.Keys(open)) {
		l := open[name]
		now := l.current.Load()
		stays := name == after.ControllerListener().Name || slices.ContainsFunc(after.Listeners(), func(o config.Listener) bool { return o.Name == name })
		if now.tls == nil || !stays {
			continue
		}
		was, next := now.under(before), now.under(after)
		stores := certs.StoresOf(next.setting)
		same := stores == certs.StoresOf(was.setting)
		var err error
		switch {
		case !same || slices.ContainsFunc(changes, func(c meta.ConfigChange) bool { return !c.Null && namesStore(name, c.Name) }):
			if err = ls.checkStores(l, next, stores); err == nil && same {
				err = ls.takeOver(l, l.checked.Load())
			}
		case next.tlsValues() != was.tlsValues():
			err = ls.buildTLS(next, now.tls.loadedStores)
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

// checkStores reads the stores, checks them with the settings of next, and keeps them for
// changeTLS.
func (ls *Listeners) checkStores(l *securedListener, next *listenerSecurity, stores certs.Stores) error {
	if err := stores.CheckFiles(); err != nil {
		return err
	}
	material, err := stores.Load()
	if err != nil {
		return err
	}
	old := next.tls.material
	if old.Trusted != nil && material.Trusted == nil {
		return errors.New("the truststore cannot be removed, because the listener would then trust the certificate authorities of the system")
	}
	if err := next.mayReplace(material); err != nil {
		return err
	}
	// The other nodes still have stores like the old ones.
	if next.listener.Name == ls.o.Config.ControllerListener().Name && old.Trusts(old) && (!old.Trusts(material) || !material.Trusts(old)) {
		return errors.New("the old and the new certificate of this node must be trusted by both truststores; " +
			"add the new certificate authority to the truststores of all nodes first")
	}
	loaded := loadedStores{stores, material}
	if err := ls.buildTLS(next, loaded); err != nil {
		return err
	}
	l.checked.Store(&loaded)
	return nil
}

// takeOver gives the listener new content of its stores. It does nothing if the settings name other
// stores by now.
func (ls *Listeners) takeOver(l *securedListener, loaded *loadedStores) error {
	return l.change(func(next *listenerSecurity) error {
		next.settings = config.ScopeOf(ls.o.Config, next.listener.Name)
		if certs.StoresOf(next.setting) != loaded.stores || (next.tls.stores == loaded.stores && next.tls.material.Sum == loaded.material.Sum) {
			return nil
		}
		if err := ls.buildTLS(next, *loaded); err != nil {
			return err
		}
		l.failed.Store(false)
		ls.o.Log.Info("took over new certificates", "listener", next.listener.Name,
			"subject", certs.Subject(loaded.material.Identities[0].Leaf), "expires", loaded.material.Expiry())
		return nil
	})
}

// changeTLS applies the TLS settings that were changed at run time, for new connections. It runs on
// the quorum's goroutine.
func (ls *Listeners) changeTLS() {
	for name, l := range ls.byName() {
		now := l.current.Load()
		if now.tls == nil || config.IsAbandoned(ls.o.Config, name) {
			continue
		}
		var err error
		if checked := l.checked.Load(); checked != nil && checked.stores != now.tls.stores {
			err = ls.takeOver(l, checked)
		}
		if err = errors.Join(err, l.change(ls.applyTLSValues)); err != nil {
			ls.o.Log.Error("changed settings for TLS cannot be used; the old ones stay in use", "listener", name, "err", err)
			_ = l.change(ls.requireCertificates) // it never fails
		}
	}
}

// ApplyStoredTLS reads the stores that were set at run time. It is called at the start, when the
// node has its metadata and does not accept clients yet.
func (ls *Listeners) ApplyStoredTLS() {
	for range 2 { // a content counts at the second look
		ls.RenewCertificates()
	}
	for name, l := range ls.byName() {
		if l.current.Load().tls != nil && name != ls.o.Config.ControllerListener().Name {
			_ = l.change(ls.applyStoredTrust) // it never fails
		}
	}
}

// applyStoredTrust applies a truststore of run time alone, if the stores together cannot be used.
// The truststore of the configuration file, or that of the system, may admit other clients. So the
// listener trusts no client certificate while the truststore cannot be read.
func (ls *Listeners) applyStoredTrust(next *listenerSecurity) error {
	set, t := certs.StoresOf(next.under(ls.o.Config).setting), *next.tls
	t.stores.TrustFile = set.TrustFile
	t.stores.TrustPassword = set.TrustPassword
	t.stores.Trusted = set.Trusted
	if t.stores == next.tls.stores {
		return nil
	}
	// The sum stays zero, so RenewCertificates takes the stores over as soon as they can be used.
	t.material = &certs.Material{Identities: t.material.Identities, Trusted: []*x509.Certificate{}}
	trust := certs.Stores{TrustFile: set.TrustFile, TrustPassword: set.TrustPassword, Trusted: set.Trusted}
	if read, err := trust.Load(); err != nil {
		ls.o.Log.Error("no client certificate is accepted until the truststore that was set at run time can be read",
			"listener", next.listener.Name, "err", err)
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
func (ls *Listeners) applyTLSValues(next *listenerSecurity) error {
	next.settings = config.ScopeOf(ls.o.Config, next.listener.Name)
	if next.tlsValues() == next.tls.values {
		return nil
	}
	return ls.buildTLS(next, next.tls.loadedStores)
}

// requireCertificates applies ssl.client.auth=required alone. The metadata log of an older release
// may have it together with values that cannot be used.
func (ls *Listeners) requireCertificates(next *listenerSecurity) error {
	if next.under(ls.o.Config).setting("ssl.client.auth") == "required" {
		stricter := *next.tls
		stricter.config = stricter.config.Clone()
		stricter.config.ClientAuth = tls.RequireAndVerifyClientCert
		stricter.values[0] = "required"
		next.tls = &stricter
	}
	return nil
}
