package broker

import (
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/reporter"
)

// Demotions returns the nodes of the cluster that are demoted.
func (v View) Demotions() []observe.Demotion { return reporter.Demotions(v.n.image()) }
