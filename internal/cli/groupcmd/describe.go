package groupcmd

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/client"
	"github.com/millrace/millrace/internal/cli/client/groupinfo"
)

func newDescribe() *cobra.Command {
	c := &cobra.Command{
		Use:   "describe GROUP...",
		Short: "Show groups with their members, offsets and lag",
		Long:  lagHelp,
		Example: `  millrace group describe payment
  millrace group describe payment inventory
  millrace group describe payment -o json | jq '.groups[].members[].client_id'`,
		Args:              cli.Needs("GROUP..."),
		ValidArgsFunction: client.Complete(groupinfo.EveryGroup),
	}
	flags := client.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	c.RunE = func(c *cobra.Command, names []string) error {
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		groups, missing, err := groupinfo.Lags(c.Context(), cl, names...)
		if err != nil {
			return err
		}
		if *output == "json" {
			err := cli.PrintJSON(os.Stdout, struct {
				Schema string                  `json:"schema"`
				Groups []groupinfo.Description `json:"groups"`
			}{"millrace.group.describe/v1", groups})
			return cmp.Or(err, incomplete(groups, missing))
		}
		for i, g := range groups {
			if i > 0 {
				fmt.Println()
			}
			if err := printDescription(g); err != nil {
				return err
			}
		}
		return incomplete(groups, missing)
	}
	return c
}

func printDescription(d groupinfo.Description) error {
	about := []string{d.State, d.Type}
	if d.Assignor != "" {
		about = append(about, "assignor "+cli.Printable(d.Assignor))
	}
	if d.ProtocolType != "" && d.ProtocolType != "consumer" {
		about = append(about, "protocol "+cli.Printable(d.ProtocolType))
	}
	about = append(about, fmt.Sprintf("coordinator %d", d.Coordinator), cli.Counted(len(d.Members), "member"), "lag "+cli.OrDash(d.Lag))
	if _, err := fmt.Printf("%s  %s\n", cli.Printable(d.Name), strings.Join(about, ", ")); err != nil {
		return err
	}
	if len(d.Members) > 0 {
		rows := [][]string{{"MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"}}
		for _, m := range d.Members {
			var assigned []string
			for _, t := range m.Assignment {
				assigned = append(assigned, t.Topic+":"+cli.Ranges(t.Partitions))
			}
			instance := "-"
			if m.InstanceID != nil {
				instance = *m.InstanceID
			}
			rows = append(rows, []string{m.ID, instance, cmp.Or(m.ClientID, "-"), strings.TrimPrefix(m.Host, "/"), cmp.Or(strings.Join(assigned, " "), "-")})
		}
		fmt.Println()
		if err := cli.PrintTable(os.Stdout, rows); err != nil {
			return err
		}
	}
	if len(d.Partitions) == 0 {
		return nil
	}
	fmt.Println()
	return cli.PrintTable(os.Stdout, lagRows(d.Partitions))
}

// incomplete returns an error that lists the missing results, or nil. It is called after the other
// results were printed. missing is the error of brokers that did not answer.
func incomplete(groups []groupinfo.Description, missing error) error {
	var unknown []string
	for _, g := range groups {
		if g.Err != nil {
			unknown = append(unknown, fmt.Sprintf("group %q: %s", g.Name, g.Error))
		}
	}
	if missing != nil {
		unknown = append(unknown, "groups of a broker that did not answer: "+cli.Explain(missing).Message)
	}
	if len(unknown) == 0 {
		return nil
	}
	f := cli.NewFailure(cli.ExitFailed, "incomplete", "the result is incomplete: "+strings.Join(unknown, "\n          "), "millrace cluster health shows the problems of brokers and partitions")
	return f.DeniedIfAll(unknown)
}

// checkIdle returns an error if the group has members. Their next commit would overwrite the new
// offsets.
func checkIdle(d groupinfo.Description, what string) error {
	if len(d.Members) == 0 && (d.State == "Empty" || d.State == "Dead") {
		return nil
	}
	if len(d.Members) == 0 {
		return cli.NewFailure(cli.ExitFailed, "non_empty_group", fmt.Sprintf("group %q is in state %s and cannot be %s now", d.Name, d.State, what), "stop its consumers and try again")
	}
	var names []string
	for i, m := range d.Members {
		if i == 5 && len(d.Members) > 6 {
			names = append(names, fmt.Sprintf("and %d more", len(d.Members)-i))
			break
		}
		names = append(names, m.DisplayName())
	}
	return cli.NewFailure(cli.ExitFailed, "non_empty_group",
		fmt.Sprintf("group %q has %s and cannot be %s: %s", d.Name, cli.Counted(len(d.Members), "member"), what, strings.Join(names, ", ")),
		"stop these members first; a killed member leaves the group after session.timeout.ms")
}
