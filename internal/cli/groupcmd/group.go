// Package groupcmd has the command group, which shows groups and changes their offsets.
package groupcmd

import (
	"cmp"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
)

// New returns the command group.
func New() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "group",
		Short: "List, describe and delete groups; show lag; change offsets",
		Example: `  millrace group list
  millrace group lag payment
  millrace group seek payment --to earliest --topic orders`,
	}, newList(), newDescribe(), newLag(), newSeek(), newDelete())
}

type groupList struct {
	Schema string              `json:"schema"`
	Groups []groupinfo.Summary `json:"groups"`
}

func newList() *cobra.Command {
	c := &cobra.Command{
		Use:   "list [--state STATE] [--type TYPE]",
		Short: "List classic, consumer, share and streams groups",
		Example: `  millrace group list
  millrace group list --state empty
  millrace group list -o json | jq -r '.groups[].name'`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json", "name")
	states := c.Flags().StringSlice("state", nil,
		"only groups in these states: stable, empty, preparingrebalance, completingrebalance, assigning, reconciling, notready, dead")
	types := c.Flags().StringSlice("type", nil, "only groups of these types: classic, consumer, share, streams")
	cli.CompleteFlag(c,
		"state", cli.CompleteOneOf("stable", "empty", "preparingrebalance", "completingrebalance", "assigning", "reconciling", "notready", "dead"))
	cli.CompleteFlag(c, "type", cli.CompleteOneOf("classic", "consumer", "share", "streams"))
	c.RunE = flags.WithCluster(func(c *cobra.Command, _ []string, cl *client.Cluster) error {
		groups, missing := groupinfo.List(c.Context(), cl)
		if missing != nil && !client.IsPartial(missing) {
			return missing
		}
		groupinfo.NoteOffline(c.Context(), cl)
		document := groupList{"millrace.group.list/v1", []groupinfo.Summary{}}
		for _, g := range groups {
			if cli.EmptyOrContains(*states, g.State) && cli.EmptyOrContains(*types, g.Type) {
				document.Groups = append(document.Groups, g)
			}
		}
		if err := document.print(*output); err != nil {
			return err
		}
		return missing // the groups of the other brokers were printed
	})
	return c
}

func (d groupList) print(output string) error {
	switch output {
	case "json":
		return cli.PrintJSON(os.Stdout, d)
	case "name":
		for _, g := range d.Groups {
			if err := cli.PrintLine(g.Name); err != nil {
				return err
			}
		}
		return nil
	}
	rows := [][]string{{"GROUP", "STATE", "TYPE", "PROTOCOL", "COORDINATOR"}}
	for _, g := range d.Groups {
		rows = append(rows, []string{g.Name, g.State, g.Type, cmp.Or(g.ProtocolType, "-"), fmt.Sprint(g.Coordinator)})
	}
	return cli.PrintTable(os.Stdout, rows)
}
