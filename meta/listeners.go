package meta

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// listenerSettings are the settings of a broker that define its listeners and their addresses.
var listenerSettings = [...]string{"listeners", "advertised.listeners", "listener.security.protocol.map"}

// IsListenerSetting reports whether a setting defines the listeners of a broker or their addresses.
func IsListenerSetting(name string) bool { return slices.Contains(listenerSettings[:], name) }

// onlyDeletesListeners reports whether the change only deletes settings of listeners. Any broker
// may pass such a change on, so that a broker which cannot be reached can return to its file.
func (c *ResourceChange) onlyDeletesListeners() bool {
	return !c.Replace && slices.ContainsFunc(c.Changes, func(one ConfigChange) bool { return IsListenerSetting(one.Name) }) &&
		!slices.ContainsFunc(c.Changes, func(one ConfigChange) bool {
			return one.Op != DeleteConfig || (!IsListenerSetting(one.Name) && !strings.HasPrefix(one.Name, "listener.name."))
		})
}

// checkListeners decides whether the listeners of a broker may change from the settings was to set.
// It returns the records that must precede the change, or a refusal.
func checkListeners(im *Image, r Resource, was, set map[string]string, rules *Rules) (first []Record, code wire.Code, refusal string) {
	changed, remains := false, false
	for _, name := range listenerSettings {
		before, had := was[name]
		after, has := set[name]
		changed, remains = changed || had != has || before != after, remains || has
	}
	if !changed || !remains {
		return nil, wire.None, ""
	}
	first, ok := NeedLevel(im, ListenerLevel)
	if !ok {
		return nil, wire.UnsupportedVersion, "Listeners can change at run time when all nodes of the cluster are upgraded."
	}
	if rules.CheckedBy != r.Name {
		return nil, wire.InvalidRequest, fmt.Sprintf("Only broker %s can check its listeners, so send the request to that broker. "+
			"Other nodes accept only a request that deletes all of %s", r.Name, strings.Join(listenerSettings[:], ", "))
	}
	return first, wire.None, ""
}

// EndpointChange is the request of a running broker to replace the endpoints in its registration.
type EndpointChange struct {
	Broker    int32
	Epoch     int64
	Endpoints []Endpoint
}

// ChangeEndpoints returns the records that give a broker other endpoints. It keeps its epoch, so it
// is not fenced and keeps its leaderships.
func ChangeEndpoints(im *Image, c *EndpointChange) ([]Record, error) {
	was := im.Broker(c.Broker)
	if was == nil || was.Epoch != c.Epoch {
		return nil, refused(wire.StaleBrokerEpoch, "Broker %d is not registered with the epoch %d", c.Broker, c.Epoch)
	}
	if slices.Equal(was.Endpoints, c.Endpoints) {
		return nil, nil
	}
	b := *was
	b.Endpoints = c.Endpoints
	if b.InterBroker != "" && b.Endpoint(b.InterBroker) == nil {
		return nil, refused(wire.InvalidRegistration, "Broker %d must keep the listener %s, at which other brokers reach it", b.ID, b.InterBroker)
	}
	return []Record{BrokerRegistrationRecord{b}}, nil
}
