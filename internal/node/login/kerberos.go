package login

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/kerberos"
	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/security/sasl"
)

// keytabs has the state of GSSAPI that outlives a change of the settings. The zero value is ready.
type keytabs struct {
	replays kerberos.ReplayCache // one cache for all listeners, because they may have the same principal

	mu       sync.Mutex
	services map[string]*kerberos.Service // services by keytab and principal
}

// gssapiListener is the part of a saslListener for GSSAPI. It is immutable.
type gssapiListener struct {
	service *kerberos.Service
	rules   krbconfig.Rules
}

var errBareTicket = errors.New("login failed: the client sent a Kerberos ticket without a SaslHandshake request, which Kafka 4 refuses, too; " +
	"upgrade the client, for example franz-go to 1.20.7")

func serviceKey(k *config.Kerberos) string {
	return k.Login.Keytab + "\x00" + k.Login.Principal.String()
}

// newGSSAPIListener reads no file. A new service gets its keys from loadKeytab, or at its first
// login.
func (ls *Listeners) newGSSAPIListener(k *config.Kerberos) *gssapiListener {
	t, key := &ls.keytabs, serviceKey(k)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.services[key] == nil {
		if t.services == nil {
			t.services = map[string]*kerberos.Service{}
		}
		t.services[key] = kerberos.NewService(k.Login, ls.o.Log)
	}
	return &gssapiListener{service: t.services[key], rules: k.Rules}
}

// loadKeytab reads the keytab of a listener that opens. A listener with other mechanisms also opens
// without its keys, and serves GSSAPI as soon as it has them.
func (s *saslListener) loadKeytab() error {
	if s.gssapi == nil {
		return nil
	}
	err := s.gssapi.service.Load()
	if err != nil && len(s.mechanisms) > 1 {
		s.gssapi.service.Refresh() // logs the cause
		return nil
	}
	if err != nil {
		return fmt.Errorf("GSSAPI: %w", err)
	}
	return nil
}

// newAcceptor returns the broker's side of one login with GSSAPI.
func (ls *Listeners) newAcceptor(g *gssapiListener) sasl.Server {
	return &kerberos.Acceptor{Service: g.service, Rules: g.rules, Replays: &ls.keytabs.replays, Now: time.Now}
}

// RenewKeytabs takes over changed keytabs, so that a removed key stops working. A new key does not
// wait for it: a login that finds no key reads the keytab itself.
func (ls *Listeners) RenewKeytabs() {
	for _, s := range ls.saslListeners() {
		if s.gssapi != nil {
			s.gssapi.service.Refresh()
		}
	}
	ls.keytabs.replays.Sweep(time.Now())
}

// CheckKeytabs returns an error if a change of the settings gives a listener a keytab or a principal
// that cannot be used.
func (ls *Listeners) CheckKeytabs(before, after *config.Config) error {
	for _, l := range after.Listeners() {
		if !l.SASL() {
			continue
		}
		next, err := config.ScopeOf(after, l.Name).SASL()
		if err != nil || next.Kerberos == nil { // CheckDynamic reports the error
			continue
		}
		if was, err := config.ScopeOf(before, l.Name).SASL(); err == nil && was.Kerberos != nil && serviceKey(was.Kerberos) == serviceKey(next.Kerberos) {
			continue
		}
		if err := kerberos.NewService(next.Kerberos.Login, ls.o.Log).Load(); err != nil {
			return fmt.Errorf("invalid value for the Kerberos settings of listener %s: %w", l.Name, err)
		}
	}
	return nil
}

// Keytab describes the keytab of a listener with GSSAPI.
type Keytab struct {
	Listener string
	Failed   bool // the file cannot be used; the listener has its earlier keys, or none
}

// Keytabs describes the keytabs of all listeners with GSSAPI, sorted by listener.
func (ls *Listeners) Keytabs() (list []Keytab) {
	for name, s := range ls.saslListeners() {
		if s.gssapi != nil {
			list = append(list, Keytab{name, s.gssapi.service.Failed()})
		}
	}
	slices.SortFunc(list, func(a, b Keytab) int { return strings.Compare(a.Listener, b.Listener) })
	return list
}
