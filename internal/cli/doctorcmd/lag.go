package doctorcmd

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// behindFrom is the age of an unread record from which a growing lag is a finding. A burst of
// records makes a group fall behind for a shorter time.
const behindFrom = 30 * time.Second

// slowConsumers returns a finding if groups with members fall behind. It returns none if the
// brokers cannot tell, because the check of groups reports their errors.
func slowConsumers(ctx context.Context, cl *client.Cluster) []check {
	observer := cl.Observer()
	defer observer.Close()
	report, err := observer.Ask(ctx, observe.Query{Groups: true, Ages: true})
	if err != nil {
		return nil
	}
	return fallingBehind(report.Groups)
}

func fallingBehind(groups []observe.Group) []check {
	var behind []string
	for _, g := range groups {
		p := g.Progress()
		if g.Members > 0 && p.Age >= behindFrom && slices.Contains([]observe.Trend{observe.FallingBehind, observe.Stalled}, p.Trend) {
			behind = append(behind, cli.Printable(g.Name)+" ("+p.Sentence()+")")
		}
	}
	if behind == nil {
		return nil
	}
	return []check{{"slow consumers", doubtful, client.FirstFew(behind),
		"millrace group describe shows the partitions and their members; add members, or make them faster"}}
}
