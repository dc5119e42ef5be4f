package clustercmd

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
)

func newLosses() *cobra.Command {
	c := &cobra.Command{
		Use:   "losses [TOPIC[:PARTITION,...]]...",
		Short: "List the offsets of lost records, accepted or not",
		Long: `The command lists the lost offsets of each replica, of all topics unless you name some. A loss that cluster accept-loss or log repair
has accepted is listed until retention passes it, or until another copy has supplied the records.

Earlier releases did not record the offsets of the losses that they accepted, so these are not listed. The exit code is 1 if a
broker runs such a release, does not respond, or cannot read a log.`,
		Example: `  millrace cluster losses
  millrace cluster losses orders:0 -o json`,
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 30*time.Second)
	output := cli.AddOutput(c, "text", "json")
	c.RunE = flags.WithCluster(func(c *cobra.Command, names []string, cl *client.Cluster) error {
		chosen, err := (&connect.TopicFilter{Texts: names}).Parse(c)
		if err != nil {
			return err
		}
		list, err := ops.ListLosses(c.Context(), cl, chosen)
		if err != nil {
			return err
		}
		if *output == "json" {
			err = cli.PrintJSON(os.Stdout, struct {
				Schema string `json:"schema"`
				*ops.LossList
			}{"millrace.cluster.losses/v1", list})
		} else {
			err = printLossList(list)
		}
		if err != nil {
			return err
		}
		return incompleteLosses(list)
	})
	return c
}

func printLossList(list *ops.LossList) error {
	var lines []string
	for _, p := range list.Partitions {
		for _, a := range p.Accepted {
			state := "accepted"
			if a.HasMarkers {
				state += ", with markers for lost transactions"
			}
			lines = append(lines, fmt.Sprintf("%s (%s)", lossLine(&p, a.String()), state))
		}
		if parts := unacceptedParts(&p); len(parts) > 0 {
			lines = append(lines, lossLine(&p, parts...)+" (not accepted)")
		}
	}
	if len(lines) > 0 {
		return cli.PrintLine(strings.Join(lines, "\n"))
	}
	if incompleteLosses(list) == nil {
		return cli.PrintLine("no loss is recorded")
	}
	return nil
}

// incompleteLosses returns an error if some broker could not tell all its losses.
func incompleteLosses(list *ops.LossList) error {
	fail := func(ids []int32, what, remedy string) error {
		return cli.NewFailure(cli.ExitFailed, "incomplete", "broker "+text.JoinNumbers(ids)+" "+what, remedy)
	}
	switch {
	case len(list.Unseen) > 0:
		return fail(list.Unseen, "does not respond, so its losses are unknown", "run the command again when it is back")
	case len(list.Old) > 0:
		return fail(list.Old, "runs a release up to 0.6.0, which cannot list accepted losses", "upgrade it, and run the command again")
	case len(list.Incomplete) > 0:
		return fail(list.Incomplete, "could not list the losses of all its replicas", "millrace cluster health shows the logs that are offline")
	}
	return nil
}
