package doctorcmd

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/observe"
)

// changedListenerChecks returns a check for each broker that cannot put the listeners in force
// which were set at run time. Other checks report the brokers that do not respond.
func changedListenerChecks(ctx context.Context, cl *client.Cluster) (checks []check) {
	observer := cl.Observer()
	defer observer.Close()
	report, err := observer.Ask(ctx, observe.Query{Nodes: true})
	if err != nil {
		return nil
	}
	for _, n := range report.Nodes {
		if n.ListenerFailure != "" {
			checks = append(checks, check{"changed listeners", broken, fmt.Sprintf("not in force on broker %d: %s", n.ID, n.ListenerFailure),
				config.ListenersRemedy(int(n.ID))})
		}
	}
	return checks
}
