package member

import (
	"github.com/millrace/millrace/internal/cluster/changes"
	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/meta"
)

const onFirstUse = "on first use"

var fromConfiguration = changes.Origin{How: "from the configuration"}

// watched returns a Propose whose decisions become events.
func (c *Controller) watched(propose forward.Propose, from changes.Origin) forward.Propose {
	if c.o.Changes == nil {
		return propose
	}
	return c.o.Changes.Watch(propose, from)
}

// origin says why another node asks for a change of topics, settings or ACLs.
func (a *controllerRequest) origin() changes.Origin {
	switch {
	case a.Link != nil && a.Link.Findings != nil:
		return changes.Origin{How: "by a cluster link"}
	case a.Link != nil:
		return changes.Origin{Client: a.Client}
	case a.Streams != nil:
		return changes.Origin{Client: a.Client, How: "for a streams group"}
	case a.Create != nil, a.DeadLetters != "", a.Schemas != "":
		return changes.Origin{Client: a.Client, How: onFirstUse}
	}
	return changes.Origin{}
}

// explainFences gives the events about fenced brokers their cause.
func (c *Controller) explainFences(records []meta.Record, why string) {
	for _, r := range records {
		if fenced, ok := r.(meta.BrokerFenceRecord); ok && c.o.Changes != nil {
			c.o.Changes.Fencing(fenced.ID, why)
		}
	}
}
