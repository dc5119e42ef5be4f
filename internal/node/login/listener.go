package login

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
)

// listenerSecurity decides how clients connect to one listener, and their principals. It is
// immutable and replaced as a whole. A connection keeps the value with which it was opened.
type listenerSecurity struct {
	listener config.Listener
	settings config.Scope
	tls      *tlsListener  // nil without TLS
	sasl     *saslListener // nil without SASL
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
	expiry time.Time         // the expiry time to which warned belongs
}

// openSecurity reads the certificates of all listeners.
func (ls *Listeners) openSecurity() error {
	open := map[string]*securedListener{}
	ls.secured.Store(&securedListeners{open: open})
	all := ls.o.Config.Listeners()
	if l := ls.o.Config.ControllerListener(); l.Name != "" {
		all = append(slices.Clip(all), l)
	}
	for _, l := range all {
		s, err := ls.newSecurity(ls.o.Config, l)
		if err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		if l == ls.o.Config.ControllerListener() && l.Protocol == "PLAINTEXT" && !l.Loopback() && ls.o.Config.Authorizer().Enabled {
			ls.o.Log.Warn("everybody who reaches the controller listener has all permissions, because it has neither TLS nor SASL", "listener", l.String())
		}
		one := new(securedListener)
		one.current.Store(s)
		open[l.Name] = one
	}
	return nil
}

// newSecurity builds the security of a listener from the settings in c.
func (ls *Listeners) newSecurity(c *config.Config, l config.Listener) (*listenerSecurity, error) {
	s := &listenerSecurity{listener: l, settings: config.ScopeOf(c, l.Name)}
	if l.SASL() {
		var err error
		if s.sasl, err = ls.newSASLListener(l.Name, s.settings); err != nil {
			return nil, err
		}
		if err := s.sasl.loadKeytab(); err != nil {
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
	return s, ls.buildTLS(s, loadedStores{stores, material})
}

// securityOf returns the current security of a listener, or nil if there has never been one.
func (ls *Listeners) securityOf(listener string) *listenerSecurity {
	all := ls.secured.Load()
	if l := cmp.Or(all.open[listener], all.removed[listener]); l != nil {
		return l.current.Load()
	}
	return nil
}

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
