package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// layer has the settings that were set at run time, for one broker or for all. It is immutable.
type layer struct {
	set    map[string]string
	source Source
}

// of returns the value of a setting, if it can be set at run time in this layer and is valid. Other
// values are ignored: they may come from a node with another version of the table. Listeners are in
// force only after UseListeners.
func (l *layer) of(s *Setting) (text string, ok bool) {
	if len(l.set) == 0 {
		return "", false
	}
	text, ok = l.set[s.Name]
	if !ok || s.Update == ReadOnly || IsListenerSetting(s.Name) || (s.Update == PerBroker && l.source != DynamicBroker) || s.refusal(text) != "" {
		return "", false
	}
	return strings.TrimSpace(text), true
}

// perListener has the settings that can change at run time only for a single listener, with the
// listener's prefix.
var perListener = []string{"ssl.key.password", "ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.keystore.location", "ssl.keystore.password",
	"ssl.keystore.type", "ssl.truststore.certificates", "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.type"}

// quotas has the broker settings that can only be set at run time.
var quotas = []Setting{
	{Name: "follower.replication.throttled.rate", Type: Long, Default: "9223372036854775807", Max: maxLong, Update: ClusterWide,
		Doc: "Most bytes a second that this broker receives for replicas that are out of sync and listed in follower.replication.throttled.replicas."},
	{Name: "leader.replication.throttled.rate", Type: Long, Default: "9223372036854775807", Max: maxLong, Update: ClusterWide,
		Doc: "Most bytes a second that this broker sends to replicas that are out of sync, of partitions that leader.replication.throttled.replicas lists."},
	{Name: moveRate, Type: Long, Default: "9223372036854775807", Max: maxLong, Update: ClusterWide,
		Doc: "Most bytes a second that this broker copies between its log directories."},
}

// IsThrottle reports whether a name is one of the rates that a broker accepts only at run time.
func IsThrottle(name string) bool { return lookup(quotas, name) != nil }

const moveRate = "replica.alter.log.dirs.io.max.bytes.per.second"

// MoveRate returns the most bytes a second that the broker may copy between its log directories.
func (c *Config) MoveRate() int64 {
	s, st := lookup(quotas, moveRate), c.state.Load()
	for i := range st.dynamic {
		if text, set := st.dynamic[i].of(s); set {
			return parseWhole(text)
		}
	}
	return parseWhole(s.Default)
}

// SetDynamic replaces all settings that were set at run time, for this broker and for all brokers.
// The caller must not change the maps afterwards.
func (c *Config) SetDynamic(broker, cluster map[string]string) {
	c.update(func(st *state) { st.store([2]layer{{broker, DynamicBroker}, {cluster, DynamicDefaultBroker}}) })
}

// brokerSetting finds a broker setting by its name, with or without a listener's prefix. base is
// the name without the prefix.
func brokerSetting(name string) (s *Setting, base string) {
	if s := lookup(Broker, name); s != nil {
		return s, name
	}
	if s := lookup(quotas, name); s != nil {
		return s, name
	}
	if rest, ok := strings.CutPrefix(name, "listener.name."); ok {
		for {
			var found bool
			if _, rest, found = strings.Cut(rest, "."); !found {
				return nil, name
			}
			if s := lookup(Broker, rest); s != nil {
				return s, rest
			}
		}
	}
	return nil, name
}

// IsSensitive reports whether the value of a broker setting must not be shown. That of an unknown
// setting may be a secret, too.
func IsSensitive(name string) bool {
	s, _ := brokerSetting(name)
	return s == nil || s.Sensitive
}

// ListSetting returns the default of a broker setting or of a topic setting, and whether it is a
// list. known is false if there is no such setting.
func ListSetting(topic bool, name string) (def string, list, known bool) {
	var s *Setting
	if topic {
		s = lookup(Topic, name)
	} else {
		s, _ = brokerSetting(name)
	}
	if s == nil {
		return "", false, false
	}
	return s.Default, s.Type == List, true
}

// CheckDynamic checks all settings that are to be set at run time for one broker or for all. The
// errors have Kafka's wording. Like Kafka it accepts unknown names, because they may belong to
// plug-ins.
func (c *Config) CheckDynamic(set map[string]string, oneBroker bool) error {
	var readOnly, security, each []string
	names := slices.Sorted(maps.Keys(set))
	for _, name := range names {
		s, base := brokerSetting(name)
		switch {
		case s == nil:
			continue
		case base == name && s.Update == ReadOnly:
			readOnly = append(readOnly, name)
		case slices.Contains(perListener, name):
			security = append(security, name)
		}
		if s.Update == PerBroker || base != name {
			each = append(each, name)
		}
	}
	if len(readOnly) > 0 {
		return refuseNames("Cannot update these configs dynamically", readOnly)
	}
	if len(security) > 0 {
		return refuseNames("These security configs can be dynamically updated only per-listener using the listener prefix", security)
	}
	for _, name := range names {
		s, _ := brokerSetting(name)
		if s == nil {
			continue
		}
		if err := refused(s.refusal(set[name])); err != nil {
			return err
		}
	}
	if !oneBroker && len(each) > 0 {
		return refuseNames("Cannot update these configs at default cluster level, broker id must be specified", each)
	}
	return c.checkWhole(set, oneBroker)
}

// threadPools are sizes that Kafka allows to change to between half and double at a time.
var threadPools = []string{"background.threads", "num.io.threads", "num.network.threads", "num.recovery.threads.per.data.dir", "num.replica.fetchers"}

// checkWhole checks the configuration that would result from the change.
func (c *Config) checkWhole(set map[string]string, oneBroker bool) error {
	was := c.state.Load().asStored()
	is := *was
	is.listeners = was.fileListeners().Listeners // the change may be for another broker
	if oneBroker {
		is.dynamic[0] = layer{set, DynamicBroker}
	} else {
		is.dynamic[1] = layer{set, DynamicDefaultBroker}
	}
	if is.int64("log.cleaner.dedupe.buffer.size")/(1<<20) < is.int64("log.cleaner.threads") {
		return refused("requirement failed: log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.")
	}
	invalid := func(why string) error {
		return refused("Invalid value org.apache.kafka.common.config.ConfigException: " + why + " for configuration Invalid dynamic configuration")
	}
	switch before, after := was.int64("log.cleaner.threads"), is.int64("log.cleaner.threads"); {
	case after == before:
	case after < 1:
		return invalid("Log cleaner threads should be at least 1")
	case after < before/2:
		return invalid(fmt.Sprintf("Log cleaner threads cannot be reduced to less than half the current value %d", before))
	case after > 2*before:
		return invalid(fmt.Sprintf("Log cleaner threads cannot be increased to more than double the current value %d", before))
	}
	for _, name := range threadPools {
		before := was.int64(name)
		after := is.int64(name)
		why := ""
		switch {
		case after > 2*before:
			why = "value should not be greater than double the current value"
		case after < before/2:
			why = "value should be at least half the current value"
		default:
			continue
		}
		return invalid(fmt.Sprintf("Dynamic thread count update validation failed for %s=%d, %s %d", name, after, why, before))
	}
	for _, l := range is.withLogins() {
		// The text of the error contains no secret.
		if _, err := is.scope(l.Name).SASL(); err != nil {
			return invalid(err.Error())
		}
		if err := newBrokerLoginMistake(was, &is, l); err != nil {
			return invalid(err.Error())
		}
		if err := newKerberosMistake(was, &is, l); err != nil {
			return invalid(err.Error())
		}
	}
	return nil
}

func refuseNames(why string, names []string) error {
	return fmt.Errorf("%s: [%s]", why, strings.Join(names, ", "))
}
