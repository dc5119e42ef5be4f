package login

import (
	"fmt"
	"maps"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
)

// securedListeners has the listeners by name. It is immutable.
type securedListeners struct {
	open map[string]*securedListener
	// removed has the listeners that were removed at run time. Their last connections and the
	// logins over HTTP may still ask for them, and must not find a listener without protection.
	removed map[string]*securedListener
}

// byName returns the open listeners. The caller must not change the map.
func (ls *Listeners) byName() map[string]*securedListener { return ls.secured.Load().open }

// Prepare returns the security for the listeners of another configuration. It reads the keys of
// each listener that has a new name or a new protocol. The result only describes the listeners, by
// methods such as TLS and TakesPasswords, until Adopt puts it in use.
func (ls *Listeners) Prepare(c *config.Config) (*Listeners, error) {
	was, open := ls.byName(), map[string]*securedListener{}
	if name := c.ControllerListener().Name; name != "" {
		open[name] = was[name]
	}
	for _, l := range c.Listeners() {
		if one := was[l.Name]; one != nil && one.current.Load().listener.Protocol == l.Protocol {
			open[l.Name] = one
			continue
		}
		s, err := ls.newCheckedSecurity(c, l)
		if err != nil {
			return nil, fmt.Errorf("listener %s: %w", l.Name, err)
		}
		open[l.Name] = new(securedListener)
		open[l.Name].current.Store(s)
	}
	prepared := &Listeners{o: ls.o}
	prepared.secured.Store(&securedListeners{open: open})
	return prepared, nil
}

// newCheckedSecurity is newSecurity for settings from a client, which may name any file.
func (ls *Listeners) newCheckedSecurity(c *config.Config, l config.Listener) (*listenerSecurity, error) {
	if l.TLS() {
		stores := certs.StoresOf(listenerSecurity{listener: l}.under(c).setting)
		if err := stores.CheckFiles(); err != nil {
			return nil, err
		}
	}
	return ls.newSecurity(c, l)
}

// Adopt puts the result of Prepare in use. One goroutine at a time may call it.
func (ls *Listeners) Adopt(prepared *Listeners) {
	was := ls.secured.Load()
	next := &securedListeners{open: prepared.byName(), removed: map[string]*securedListener{}}
	maps.Copy(next.removed, was.removed)
	maps.Copy(next.removed, was.open)
	maps.DeleteFunc(next.removed, func(name string, _ *securedListener) bool { return next.open[name] != nil })
	ls.secured.Store(next)
	ls.Reconfigure() // the settings of a new listener may have changed since Prepare
}

// ForgetUnusedProviders ends the periodic requests to the OAuth providers that no open listener
// uses. It must not be called between Prepare and Adopt.
func (ls *Listeners) ForgetUnusedProviders() {
	ls.reconfiguring.Lock()
	defer ls.reconfiguring.Unlock()
	used := map[*tokenKeys]bool{}
	for _, l := range ls.byName() {
		if s := l.current.Load().sasl; s != nil {
			used[s.keys] = true
		}
	}
	ls.providers.mu.Lock()
	defer ls.providers.mu.Unlock()
	maps.DeleteFunc(ls.providers.keys, func(_ string, k *tokenKeys) bool { return !used[k] })
}
