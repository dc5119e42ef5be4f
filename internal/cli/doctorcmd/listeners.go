package doctorcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/observe"
)

// failedListenerChecks returns a check for each broker that cannot use its listeners of run time,
// or a keytab. Other checks report the brokers that do not respond.
func failedListenerChecks(ctx context.Context, cl *client.Cluster) (checks []check) {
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
		if len(n.FailedKeytabs) > 0 {
			checks = append(checks, check{"keytabs", broken,
				fmt.Sprintf("broker %d cannot use the keytab of %s", n.ID, strings.Join(n.FailedKeytabs, ", ")),
				"put a valid keytab in place before the next start; the log of the broker has the reason"})
		}
	}
	return checks
}
