package groupcmd

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/csvtext"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/client"
	"github.com/millrace/millrace/internal/cli/client/groupinfo"
)

// lagHelp describes the column LAG.
const lagHelp = `LAG is the end offset of the partition minus the committed offset, as in Kafka's tools. In a compacted topic it can be larger than the
number of records. "-" means that the group has no committed offset there.

For a share group, COMMITTED is its start offset: all records before it are done. Its LAG leaves out later records that are done.`

func lagRows(partitions []groupinfo.PartitionLag) [][]string {
	rows := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "START", "END", "LAG", "MEMBER", "NOTE"}}
	for _, p := range partitions {
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), cli.OrDash(p.Committed), cli.OrDash(p.Start), cli.OrDash(p.End), cli.OrDash(p.Lag), cmp.Or(p.Member, "-"), p.Note})
	}
	return rows
}

// lagRow is a group in the document of group lag.
type lagRow struct {
	Name       string                   `json:"name"`
	State      string                   `json:"state"`
	Members    int                      `json:"members"`
	Lag        *int64                   `json:"lag"`
	MaxLag     *int64                   `json:"max_lag"` // largest lag of a partition
	Partitions []groupinfo.PartitionLag `json:"partitions"`
	Error      string                   `json:"error,omitempty"` // the reason why the lag is unknown
}

type lagDocument struct {
	Schema string   `json:"schema"`
	Groups []lagRow `json:"groups"`
}

func newLag() *cobra.Command {
	c := &cobra.Command{
		Use:   "lag [GROUP...] [--topic TOPIC[:PARTITION,...]]... [--max-lag N]",
		Short: "Show the lag of groups",
		Long: lagHelp + `

Without GROUP the command prints one line for each group, else one line for each partition. With --max-lag N the exit code is 3 if the
lag of a partition is larger than N.`,
		Example: `  millrace group lag
  millrace group lag payment --topic orders
  millrace group lag payment --max-lag 1000 || send-alert`,
		Args:              cli.Needs("[GROUP...]"),
		ValidArgsFunction: client.Complete(groupinfo.EveryGroup),
	}
	flags := client.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json", "csv")
	topics := client.AddTopicFilter(c)
	limit := c.Flags().Int64("max-lag", -1, "exit 3 if the lag of a partition is larger; -1 means no limit")
	cli.CompleteFlag(c, "max-lag", cli.CompleteNothing)
	c.RunE = func(c *cobra.Command, names []string) error {
		chosen, err := topics.Parse(c)
		if err != nil {
			return err
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		groups, missing, err := groupinfo.Lags(c.Context(), cl, names...)
		if err != nil {
			return err
		}
		document := lagDocument{"millrace.group.lag/v1", []lagRow{}}
		var behind []string
		for _, g := range groups {
			g.Partitions = slices.DeleteFunc(g.Partitions, func(p groupinfo.PartitionLag) bool { return !chosen.Has(p.Topic, p.Partition) })
			row := lagRow{Name: g.Name, State: g.State, Members: len(g.Members), Partitions: g.Partitions, Error: g.Error}
			row.Lag, row.MaxLag = groupinfo.SumLag(g.Partitions)
			document.Groups = append(document.Groups, row)
			if *limit >= 0 && row.MaxLag != nil && *row.MaxLag > *limit {
				behind = append(behind, fmt.Sprintf("%s (%s)", cli.Printable(g.Name), cli.Thousands(*row.MaxLag)))
			}
		}
		if err := document.print(*output, len(names) > 0); err != nil {
			return err
		}
		if len(behind) > 0 {
			return cli.NewFailure(cli.ExitUnhealthy, "lag", fmt.Sprintf("lag above %d in a partition: %s", *limit, strings.Join(behind, ", ")), "")
		}
		return incomplete(groups, missing)
	}
	return c
}

func (d lagDocument) print(output string, detailed bool) error {
	switch output {
	case "json":
		return cli.PrintJSON(os.Stdout, d)
	case "csv":
		w := csvtext.NewWriter(os.Stdout)
		w.Row("group", "topic", "partition", "committed_offset", "start_offset", "end_offset", "lag")
		for _, g := range d.Groups {
			for _, p := range g.Partitions {
				w.Row(csvtext.Text(g.Name), csvtext.Text(p.Topic), fmt.Sprint(p.Partition), orEmpty(p.Committed), orEmpty(p.Start), orEmpty(p.End), orEmpty(p.Lag))
			}
		}
		return w.Flush()
	}
	rows := [][]string{{"GROUP", "STATE", "MEMBERS", "PARTITIONS", "LAG", "MAX"}}
	for i, g := range d.Groups {
		if !detailed {
			rows = append(rows, []string{g.Name, g.State, fmt.Sprint(g.Members), fmt.Sprint(len(g.Partitions)), cli.OrDash(g.Lag), cli.OrDash(g.MaxLag)})
			continue
		}
		if i > 0 {
			fmt.Println()
		}
		if _, err := fmt.Printf("%s  %s, %s, lag %s\n", cli.Printable(g.Name), g.State, cli.Counted(g.Members, "member"), cli.OrDash(g.Lag)); err != nil {
			return err
		}
		if len(g.Partitions) > 0 {
			if err := cli.PrintTable(os.Stdout, lagRows(g.Partitions)); err != nil {
				return err
			}
		}
	}
	if detailed {
		return nil
	}
	return cli.PrintTable(os.Stdout, rows)
}

func orEmpty(n *int64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatInt(*n, 10)
}
