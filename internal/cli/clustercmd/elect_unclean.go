package clustercmd

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/moves"
)

func newElectUnclean() *cobra.Command {
	c := &cobra.Command{
		Use:   "elect-unclean [TOPIC[:PARTITION,...]]... [--yes]",
		Short: "Give offline partitions a leader that may lack records",
		Long: `The best running replica of each offline partition becomes its leader, of all topics unless you name some. Records that its log
lacks leave the partition, and new records get their offsets. A replica that returns with them later keeps a copy. So start all
brokers that you can first: cluster health says for which ones the partitions wait.

The command changes no setting. Unlike unclean.leader.election.enable=true, it has no effect on later outages.

` + cli.ConsentHelp,
		Example: `  millrace cluster elect-unclean --dry-run
  millrace cluster elect-unclean orders:0 --yes`,
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 30*time.Second)
	output := cli.AddOutput(c, "text", "json")
	agreed := cli.AddConsent(c)
	c.RunE = flags.WithCluster(func(c *cobra.Command, names []string, cl *client.Cluster) error {
		chosen, err := (&connect.TopicFilter{Texts: names}).Parse(c)
		if err != nil {
			return err
		}
		election, err := moves.PlanUncleanElection(c.Context(), cl, chosen)
		if err == nil && *output == "text" {
			err = printOffline(election.Partitions)
		}
		given := false
		if err == nil && len(election.Partitions) > 0 {
			given, err = agreed.Given(*output, "elected")
		}
		if given {
			err = election.Apply(c.Context(), cl)
		}
		if err != nil {
			return err
		}
		return reportUncleanElection(election, *output)
	})
	return c
}

func printOffline(partitions []moves.OfflinePartition) error {
	for _, p := range partitions {
		line := fmt.Sprintf("%s is offline; its replicas are on broker %s", cli.Printable(p.PartitionName.String()), text.JoinNumbers(p.Replicas))
		if whole := slices.DeleteFunc(slices.Clone(p.ELR), func(id int32) bool { return slices.Contains(p.ShortLogs, id) }); len(whole) > 0 {
			line += ", and broker " + text.JoinNumbers(whole) + " had all its records"
		}
		if len(p.ShortLogs) > 0 {
			line += "; broker " + text.JoinNumbers(p.ShortLogs) + " has lost its records, or the last ones"
		}
		if err := cli.PrintLine(line); err != nil {
			return err
		}
	}
	return nil
}

func reportUncleanElection(e *moves.UncleanElection, output string) (err error) {
	var failed []string
	for _, p := range e.Partitions {
		if p.Error != "" {
			failed = append(failed, p.PartitionName.String()+": "+p.Error)
		}
	}
	switch {
	case output == "json":
		err = cli.PrintJSON(os.Stdout, struct {
			Schema string `json:"schema"`
			*moves.UncleanElection
		}{"millrace.cluster.elect-unclean/v1", e})
	case e.Applied:
		err = cli.PrintLine("elected a leader for " + cli.Counted(len(e.Partitions)-len(failed), "partition"))
	case len(e.Partitions) == 0 && e.Unknown == nil:
		err = cli.PrintLine("no partition is offline")
	}
	return cmp.Or(err, cli.AllFailures(failed), e.Unknown)
}
