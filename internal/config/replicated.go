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

// MostInternalReplicas returns the number to which the replication factor of a new internal topic is
// lowered. The arguments count the nodes that the settings of the quorum name, the nodes with only the
// controller role, and the registered brokers.
//
// A topic keeps its replication factor, so named brokers count even if they have not started yet. A
// minority of controllers only breaks ties among those brokers. If half of the named nodes or more
// are controllers, nothing tells how many brokers will come. The topic then waits for one broker for
// each named node, because the first broker would otherwise hold its only copy for good.
func MostInternalReplicas(named, controllers, brokers int) int {
	if 2*controllers < named {
		named -= controllers
	}
	return max(named, brokers, 1)
}
