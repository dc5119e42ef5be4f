package listen

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/meta"
)

// Change is a request to change the settings of this broker.
type Change struct {
	// Before and After are copies of the configuration, with the stored settings before and after
	// the request.
	Before, After *config.Config
	Named         []meta.ConfigChange
	Image         *meta.Image
}

// names reports whether the request names a setting.
func (c *Change) names(setting string) bool {
	return slices.ContainsFunc(c.Named, func(one meta.ConfigChange) bool { return one.Name == setting })
}

// alters reports whether the request gives one of config.ListenerSettings another value.
func (c *Change) alters(setting string) bool {
	was, had := config.StoredListenerSetting(c.Before, setting)
	is, has := config.StoredListenerSetting(c.After, setting)
	return had != has || was != is
}

// concernsListeners reports whether the request names or alters one of config.ListenerSettings.
func (c *Change) concernsListeners() bool {
	return slices.ContainsFunc(config.ListenerSettings[:], func(setting string) bool { return c.names(setting) || c.alters(setting) })
}

// Plan returns an error if the settings after a change are not valid. Otherwise it gives After the
// listeners that these settings ask for, so that their own settings can be checked.
func (c *Change) Plan() error {
	if !c.concernsListeners() && !config.HasStoredListeners(c.After) {
		return nil
	}
	for _, one := range c.Named {
		_, stored := config.StoredListenerSetting(c.Before, one.Name)
		if (one.Op == meta.AppendConfig || one.Op == meta.SubtractConfig) && config.IsListenerSetting(one.Name) && !stored {
			if def, _, _ := config.ListSetting(false, one.Name); c.Before.String(one.Name) != def {
				return fmt.Errorf("%s: as in Kafka, the list to append to or to subtract from would be the default, and not %s; set the whole list",
					one.Name, c.Before.String(one.Name))
			}
		}
	}
	for _, setting := range config.ListenerSettings {
		if err := config.CheckPinnedListeners(c.After, setting); err != nil && c.alters(setting) {
			return err
		}
	}
	wanted, err := config.WantedListeners(c.After)
	if err == nil {
		config.UseListeners(c.After, wanted)
	} else if _, old := config.WantedListeners(c.Before); old != nil && !c.concernsListeners() {
		return nil // an old mistake prevents no other change
	}
	return err
}

// Check returns an error if this broker cannot put the listeners of a planned change in force. It
// reads files and may wait for a name server.
func (s *Service) Check(c *Change) error {
	if !c.concernsListeners() {
		return nil
	}
	if err := errors.Join(c.checkKept(), c.checkOtherBrokers()); err != nil {
		return err
	}
	s.switching.Lock()
	defer s.switching.Unlock()
	logins, err := s.try(c.After)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w; choose another port, or stop the process that uses it", err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%w; listeners needs an address of this machine, and advertised.listeners takes any other", err)
	case err != nil:
		return err
	}
	return s.o.CheckServices(c.After, logins)
}

// try reads the keys and binds the ports of the listeners in c, and gives both up again. The caller
// holds switching.
func (s *Service) try(c *config.Config) (*login.Listeners, error) {
	defer s.o.Logins.ForgetUnusedProviders()
	logins, err := s.o.Logins.Prepare(c)
	if err != nil {
		return nil, err
	}
	return logins, s.server.CheckListeners(s.difference(c.Listeners()))
}

// checkKept checks the listeners that exist before and after the change.
func (c *Change) checkKept() error {
	for _, is := range c.After.Listeners() {
		was, ok := find(c.Before.Listeners(), is.Name)
		if !ok {
			continue
		}
		if was.Protocol != is.Protocol {
			//lint:ignore ST1005 Kafka's wording
			return fmt.Errorf("Security protocol cannot be updated for existing listener %s: add one with another name, or remove this one first", is.Name)
		}
		// A port may be published under another number, so only a request that omits the setting is
		// refused.
		at, ok := find(c.After.AdvertisedListeners(), is.Name)
		if ok && at.Port == was.Port && at.Port != is.Port && !c.names("advertised.listeners") {
			return fmt.Errorf("%s moves to port %d, but clients would still be told %s; set advertised.listeners in the same request", is.Name, is.Port, at)
		}
	}
	return nil
}

// checkOtherBrokers refuses a new advertised address that another running broker has.
func (c *Change) checkOtherBrokers() (err error) {
	self := int32(c.After.Int("node.id"))
	for _, at := range c.After.AdvertisedListeners() {
		if slices.Contains(c.Before.AdvertisedListeners(), at) {
			continue
		}
		c.Image.EachBroker(func(b *meta.Broker) bool {
			if e := b.Endpoint(at.Name); e != nil && b.ID != self && !b.Fenced && e.Port == at.Port && strings.EqualFold(e.Host, at.Host) {
				err = fmt.Errorf("advertised.listeners: %s is the address of broker %d, and each broker needs its own",
					net.JoinHostPort(at.Host, strconv.Itoa(at.Port)), b.ID)
			}
			return err == nil
		})
	}
	return err
}

func find(list []config.Listener, name string) (config.Listener, bool) {
	if at := slices.IndexFunc(list, func(l config.Listener) bool { return l.Name == name }); at >= 0 {
		return list[at], true
	}
	return config.Listener{}, false
}

// validFor reports whether a listener has a certificate for a host.
func validFor(c *tls.Config, host string) bool {
	return slices.ContainsFunc(c.Certificates, func(one tls.Certificate) bool { return one.Leaf.VerifyHostname(host) == nil })
}
