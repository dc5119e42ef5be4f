package observe

import (
	"slices"
	"time"
)

// Demotion is a node that the cluster or an operator has demoted.
type Demotion struct {
	Node       int32 `json:"node"`
	ByOperator bool  `json:"by_operator"`
	// Automatic reports that the node has left the ISRs, because it is slower than the others. The
	// fields after LeadsNothing are set only then.
	Automatic    bool `json:"automatic"`
	LeadsNothing bool `json:"leads_nothing"`

	Cause    string        `json:"cause,omitempty"`
	Evidence string        `json:"evidence,omitempty"`
	Period   time.Duration `json:"period_ns,omitempty"` // the node returns when it has been well for this time
	// Backlog is the number of committed records that the node lacks. The report of a node counts those of
	// its own leaderships.
	Backlog int64 `json:"backlog,omitempty"`
}

// DemotionsOf returns the demotions in the newest metadata of some nodes, with the backlogs of all. A
// node with a stalled disk has old metadata.
func DemotionsOf(nodes []Node) (all []Demotion) {
	newest := int64(-1)
	for i := range nodes {
		if n := &nodes[i]; n.MetadataOffset > newest {
			newest, all = n.MetadataOffset, slices.Clone(n.Demotions)
		}
	}
	for i := range all {
		all[i].Backlog = 0
		for j := range nodes {
			for _, d := range nodes[j].Demotions {
				if d.Node == all[i].Node {
					all[i].Backlog += d.Backlog
				}
			}
		}
	}
	return all
}

// DemotionOrder is the request of an operator to demote a broker, or to end its demotions.
type DemotionOrder struct {
	Node   int32 `json:"node"`
	Demote bool  `json:"demote"`
}

// DemotionResult is the outcome of a DemotionOrder.
type DemotionResult struct {
	Code    int16  `json:"code,omitempty"` // an error code of Kafka
	Message string `json:"message,omitempty"`
	Leads   int    `json:"leads"` // partitions that the broker leads afterwards
}
