package config

import (
	"maps"
	"slices"
	"strings"
)

// ControllerOnly reports whether the node has only the controller role. It then has no listener for
// clients.
func ControllerOnly(c *Config) bool { return c.state.Load().controllerOnly }

// roles reads process.roles and the nodes of the quorum.
func (l *loader) roles(st *state, get func(string) string) {
	const name = "process.roles"
	roles := splitList(get(name))
	st.controls = slices.Contains(roles, "controller")
	st.controllerOnly = st.controls && !slices.Contains(roles, "broker")
	switch st.voters = l.voters(get, st.controllerOnly); {
	case len(roles) == 0:
		l.fail(name, "a node needs a role (allowed broker,controller or broker or controller)")
	case st.voters != nil:
	case st.controllerOnly:
		l.fail(name, "a node without the broker role is part of a cluster: set controller.quorum.bootstrap.servers=host:port,... to all controllers")
	case !st.controls:
		l.fail(name, "this node has no controller: add the role controller, or set controller.quorum.bootstrap.servers=host:port (got %q)", get(name))
	}
}

// The controller decides with settings that users write into the files of brokers, such as the number
// of partitions of new topics. So each broker registers its values, and a node with only the
// controller role adopts them.

const (
	minISR     = "min.insync.replicas"
	durability = "millrace.durability"
)

// adopted reports whether a controller takes a setting from the brokers.
func adopted(s *Setting) bool {
	switch s.Name {
	case "unclean.leader.election.enable": // as in Kafka, only the controller's value can permit a loss
		return false
	case "num.partitions", "default.replication.factor", "delete.topic.enable", tieringEnabled:
		return true
	}
	for _, prefix := range []string{"offsets.topic.", "transaction.state.log.", "share.coordinator.state.topic.", "group."} {
		if strings.HasPrefix(s.Name, prefix) {
			return s.Support == Honoured && !s.Sensitive
		}
	}
	return slices.ContainsFunc(Topic, func(t Setting) bool {
		return slices.ContainsFunc(t.Synonyms, func(y Synonym) bool { return y.Name == s.Name })
	})
}

// BrokerDefaults returns the values of this broker's file that a controller adopts. It always has
// min.insync.replicas and millrace.durability, because the safety of elections depends on them.
func BrokerDefaults(c *Config) map[string]string {
	st := c.state.Load()
	values := map[string]string{minISR: setting(minISR).Default, durability: setting(durability).Default}
	for name, v := range st.set {
		_, always := values[name]
		if s := lookup(Broker, name); s != nil && (always || (v.source != Default && adopted(s))) {
			values[name] = v.text
		}
	}
	return values
}

// AdoptDefaults lets the BrokerDefaults of all brokers replace the values of this node's file. The last
// broker of the list counts. The exceptions are min.insync.replicas and millrace.durability. They get
// the weakest value of any broker, so the controller never expects more of a replica than it has.
//
// After a change it returns the sorted names of settings that the file has with another value.
func AdoptDefaults(c *Config, brokers []map[string]string) (overridden []string) {
	values := map[string]string{}
	for i, one := range brokers {
		for name, text := range one {
			s := lookup(Broker, name)
			if s == nil || !adopted(s) || s.check(text) != nil { // it may come from another release
				continue
			}
			switch had, has := values[name]; name {
			case minISR:
				if !has || parseWhole(text) < parseWhole(had) {
					values[name] = text
				}
			case durability:
				if !has || durabilityOf(text) > durabilityOf(had) {
					values[name] = text
				}
			default:
				if i == len(brokers)-1 {
					values[name] = text
				}
			}
		}
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	st := *c.state.Load()
	if maps.Equal(st.adopted, values) {
		return nil
	}
	st.adopted = values
	st.topic = st.topicDefaults()
	c.state.Store(&st)
	for name, text := range values {
		if own, set := st.set[name]; set && own.source != Default && own.text != text {
			overridden = append(overridden, name)
		}
	}
	slices.Sort(overridden)
	return overridden
}

func durabilityOf(text string) Durability {
	var t TopicConfig
	t.apply(durability, text)
	return t.Durability
}
