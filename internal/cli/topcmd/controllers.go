package topcmd

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
)

// setControllers adds the separate controllers. states is nil if the leader of the quorum has not
// responded.
func (d *document) setControllers(ids []int32, states []client.ControllerState) {
	d.Controllers = client.EmptyIfNil(states)
	if len(ids) > 0 && states == nil {
		d.Notes = append(d.Notes, fmt.Sprintf("the controllers %s have no leader, or it does not respond", cli.JoinNumbers(ids)))
	}
}

// controllers returns the line about the separate controllers, if the cluster has any.
func (d *document) controllers() []row {
	if len(d.Controllers) == 0 {
		return nil
	}
	var names []string
	alarm := false
	for _, c := range d.Controllers {
		name := fmt.Sprint(c.ID)
		if c.Leader {
			name += "*"
		}
		if !c.Votes {
			name += " without a vote"
		}
		if !c.Up {
			name, alarm = name+" is down", true
		}
		names = append(names, name)
	}
	return []row{{cli.Truncate("controllers "+strings.Join(names, ", "), width), alarm}}
}
