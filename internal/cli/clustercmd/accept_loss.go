package clustercmd

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/lossapi"
	"github.com/millrace/millrace/internal/ops"
)

func newAcceptLoss() *cobra.Command {
	c := &cobra.Command{
		Use:   "accept-loss [TOPIC[:PARTITION,...]]... [--yes]",
		Short: "Show the records that are lost for good, and give them up",
		Long: `A partition without another replica in sync cannot get records back whose files were removed. The command lists these offsets, of all
topics unless you name some. cluster health fails until you accept the loss. While the replica of another broker may have the records,
the command refuses: start that broker instead.

Accepting records the offsets in the log, where consumers pass over them and cluster losses lists them. If another replica turns out to
have the records, they return, unless a transaction was aborted for the loss.

A backup keeps its copy of the missing records until it runs with --accept-loss. With brokers of an old release, copy the backup
first, as docs/upgrading.md describes under "While old releases run".

A transaction whose marker may be among the lost records is listed, too, and is aborted in that partition.

The command also lists records that a replica has and its leader lacks, for example after an unclean election. Their copy stays in a
*-stray directory when you accept the loss, and a halted replica follows its leader again.

` + cli.ConsentHelp,
		Example: `  millrace cluster accept-loss --dry-run
  millrace cluster accept-loss orders:0 --yes`,
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 30*time.Second)
	output := cli.AddOutput(c, "text", "json")
	force := c.Flags().Bool("force", false, "do not wait for other replicas that may have the records")
	agreed := cli.AddConsent(c)
	c.RunE = flags.WithCluster(func(c *cobra.Command, names []string, cl *client.Cluster) error {
		chosen, err := (&connect.TopicFilter{Texts: names}).Parse(c)
		if err != nil {
			return err
		}
		losses, err := ops.FindLosses(c.Context(), cl, chosen)
		if err != nil {
			return err
		}
		if *output == "text" {
			if err := printLosses(losses); err != nil {
				return err
			}
		}
		given := false
		if len(losses.Partitions) > 0 {
			given, err = agreed.Given(*output, "accepted")
		}
		if given {
			err = losses.Accept(c.Context(), cl, *force)
		}
		if err != nil {
			return err
		}
		var hanging error
		if given {
			hanging = losses.AbortHanging(c.Context(), cl)
		}
		return cmp.Or(reportLosses(losses, *output, *force), hanging)
	})
	return c
}

func printLosses(losses *ops.Losses) error {
	for _, p := range losses.Partitions {
		if err := cli.PrintLine(lossLine(&p, unacceptedParts(&p)...)); err != nil {
			return err
		}
	}
	return nil
}

func lossLine(p *lossapi.Partition, parts ...string) string {
	return fmt.Sprintf("%s-%d on broker %d has lost %s", cli.Printable(p.Topic), p.Partition, p.Broker, strings.Join(parts, "; "))
}

// unacceptedParts describes the losses of a replica that wait for an operator.
func unacceptedParts(p *lossapi.Partition) (parts []string) {
	for _, r := range p.Lost {
		parts = append(parts, r.String())
	}
	for _, t := range p.Transactions {
		parts = append(parts, t.String())
	}
	if p.Offline {
		parts = append(parts, "records without which its log is offline")
	}
	for _, t := range p.Truncated {
		if t.Path == "" {
			parts = append(parts, t.String()+", which only this halted replica still has")
		} else {
			parts = append(parts, t.String()+", of which a copy is kept in "+cli.Printable(t.Path))
		}
	}
	if len(p.Awaited) > 0 {
		parts = append(parts, "broker "+text.JoinNumbers(p.Awaited)+" may have the records")
	}
	return parts
}

// reportLosses prints the outcome, and returns an error unless it is complete.
func reportLosses(losses *ops.Losses, output string, force bool) (err error) {
	switch {
	case output == "json":
		err = cli.PrintJSON(os.Stdout, struct {
			Schema string `json:"schema"`
			*ops.Losses
		}{"millrace.cluster.accept-loss/v1", losses})
	case losses.Accepted:
		names := map[lossapi.Name]bool{} // the list has an entry for each replica
		for _, p := range losses.Partitions {
			names[p.Name] = true
		}
		err = cli.PrintLine("accepted the loss of " + cli.Counted(len(names), "partition"))
	case len(losses.Partitions) == 0 && len(losses.Unseen) == 0:
		err = cli.PrintLine("there is no loss to accept")
	}
	for _, t := range losses.Aborted {
		if err == nil && output == "text" && t.Error == "" {
			err = cli.PrintLine("aborted " + t.Title() + " in " + cli.Printable(t.Where()))
		}
	}
	if err != nil {
		return err
	}
	if err := refusedLosses(losses.Partitions); err != nil {
		return err
	}
	if len(losses.Unseen) > 0 && !(force && losses.Accepted) {
		return cli.NewFailure(cli.ExitFailed, "incomplete",
			fmt.Sprintf("broker %s does not respond, so its losses are unknown", text.JoinNumbers(losses.Unseen)), "run the command again when it is back")
	}
	return nil
}

// refusedLosses returns an error if a broker has refused to accept a loss. Each replica is asked
// separately, so the error also says what has become of the other ones.
func refusedLosses(all []lossapi.Partition) error {
	var reason string
	var others []string
	accepted := 0
	for _, p := range all {
		switch {
		case p.Error == "":
			accepted++
		case reason == "":
			reason = fmt.Sprintf("the loss of %s-%d was not accepted: %s", p.Topic, p.Partition, p.Error)
		default:
			others = append(others, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
		}
	}
	if reason == "" {
		return nil
	}
	var outcome []string
	if len(others) > 0 {
		outcome = append(outcome, "also not accepted: "+client.FirstFew(others))
	}
	if accepted > 0 {
		outcome = append(outcome, fmt.Sprintf("accepted: %d of the %d losses; millrace cluster losses lists them", accepted, len(all)))
	}
	return cli.NewFailure(cli.ExitFailed, "not_accepted", reason, strings.Join(outcome, "; "))
}
