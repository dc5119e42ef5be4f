package config

import (
	"maps"
	"strconv"
)

// DefaultReplicas is default.replication.factor in a cluster that replicates by default.
const DefaultReplicas = 3

// replicated has the defaults of a cluster that was created with three or more voters and without a
// configuration file. An acknowledged record then survives the loss of one node.
var replicated = map[string]string{
	"default.replication.factor":    strconv.Itoa(DefaultReplicas),
	"min.insync.replicas":           "2",
	"transaction.state.log.min.isr": "2",
}

// ReplicateByDefault changes the defaults to those of such a cluster. Explicit values stay.
func (c *Config) ReplicateByDefault() {
	c.changing.Lock()
	defer c.changing.Unlock()
	st := *c.state.Load()
	st.set = maps.Clone(st.set)
	for name, text := range replicated {
		if v, set := st.set[name]; !set || v.source == Default {
			st.set[name] = value{text, "", Default}
		}
	}
	st.topic = st.topicDefaults()
	c.state.Store(&st)
}
