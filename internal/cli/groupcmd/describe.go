package groupcmd

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/events"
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
		ValidArgsFunction: connect.Complete(connect.EveryGroup),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	c.RunE = flags.WithCluster(func(c *cobra.Command, names []string, cl *client.Cluster) error {
		groups, missing, err := groupinfo.Lags(c.Context(), cl, names...)
		if err != nil {
			return err
		}
		recent := make(chan map[string][]events.Event, 1) // both reports may wait for a node that is paused
		go func() { recent <- groupinfo.LastEvents(c.Context(), cl, names) }()
		timer := groupinfo.NewTimer(cl)
		defer timer.Close()
		noteNoTimes(timer.Add(c.Context(), groups))
		last := <-recent
		if *output == "json" {
			err := cli.PrintJSON(os.Stdout, struct {
				Schema string                    `json:"schema"`
				Groups []groupinfo.Description   `json:"groups"`
				Events map[string][]events.Event `json:"last_events,omitempty"`
			}{"millrace.group.describe/v1", groups, last})
			return cmp.Or(err, incomplete(groups, missing))
		}
		for i, g := range groups {
			if i > 0 {
				fmt.Println()
			}
			if err := printDescription(g); err != nil {
				return err
			}
			if list := last[g.Name]; list != nil {
				fmt.Print("\nLAST EVENTS\n", cli.EventLines(withoutGroup(list)))
			}
		}
		return incomplete(groups, missing)
	})
	return c
}

func withoutGroup(list []events.Event) []events.Event {
	list = slices.Clone(list)
	for i := range list {
		list[i].Group = ""
	}
	return list
}

func printDescription(d groupinfo.Description) error {
	about := []string{d.State, d.Type}
	if d.Assignor != "" {
		about = append(about, "assignor "+cli.Printable(d.Assignor))
	}
	if d.ProtocolType != "" && d.ProtocolType != "consumer" && d.ProtocolType != d.Type {
		about = append(about, "protocol "+cli.Printable(d.ProtocolType))
	}
	if d.GroupEpoch != nil {
		about = append(about, fmt.Sprintf("epoch %d", *d.GroupEpoch))
	}
	about = append(about, fmt.Sprintf("coordinator %d", d.Coordinator), cli.Counted(len(d.Members), "member"), "lag "+cli.OrDash(d.Lag))
	if _, err := fmt.Printf("%s  %s\n%s", cli.Printable(d.Name), strings.Join(about, ", "), progressLines(d.Progress)); err != nil {
		return err
	}
	for _, rows := range [][][]string{subtopologyRows(d.Subtopologies), memberRows(d), lagRows(d.Partitions)} {
		if len(rows) == 1 {
			continue // only the heading
		}
		fmt.Println()
		if err := cli.PrintTable(os.Stdout, rows); err != nil {
			return err
		}
	}
	return nil
}

func subtopologyRows(subtopologies []groupinfo.Subtopology) [][]string {
	rows := [][]string{{"SUBTOPOLOGY", "READS", "REPARTITIONS-TO", "CHANGELOGS"}}
	for _, s := range subtopologies {
		rows = append(rows, []string{s.ID, words(s.Sources), words(s.Sinks), words(s.Changelogs)})
	}
	return rows
}

// memberRows returns the table of members, whose columns depend on the type of the group.
func memberRows(d groupinfo.Description) [][]string {
	rows := [][]string{{"MEMBER", "INSTANCE", "CLIENT", "HOST"}}
	switch d.Type {
	case groupinfo.Consumer:
		rows[0] = append(rows[0], "EPOCH", "PARTITIONS", "NOTE")
	case groupinfo.Streams:
		rows[0] = append(rows[0], "EPOCH", "PROCESS", "ACTIVE", "STANDBY")
	default:
		rows[0] = append(rows[0], "PARTITIONS")
	}
	for _, m := range d.Members {
		row := []string{m.ID, *cmp.Or(m.InstanceID, new("-")), cmp.Or(m.ClientID, "-"), strings.TrimPrefix(m.Host, "/")}
		switch d.Type {
		case groupinfo.Consumer:
			var notes []string
			if m.Classic {
				notes = append(notes, "classic protocol")
			}
			if m.Target != nil {
				notes = append(notes, "target "+partitionsText(*m.Target))
			}
			row = append(row, fmt.Sprint(*m.Epoch), partitionsText(m.Assignment), strings.Join(notes, ", "))
		case groupinfo.Streams:
			row = append(row, fmt.Sprint(*m.Epoch), cmp.Or(m.Thread.Process, "-"), tasksText(m.Thread.Active), tasksText(m.Thread.Standby))
		default:
			row = append(row, partitionsText(m.Assignment))
		}
		rows = append(rows, row)
	}
	return rows
}

func partitionsText(topics []client.TopicPartitions) string {
	var list []string
	for _, t := range topics {
		list = append(list, t.Topic+":"+cli.Ranges(t.Partitions))
	}
	return words(list)
}

// tasksText writes the tasks 0_1 and 0_2 of Kafka Streams as 0_1-2.
func tasksText(tasks []groupinfo.Tasks) string {
	var list []string
	for _, t := range tasks {
		list = append(list, t.Subtopology+"_"+cli.Ranges(t.Partitions))
	}
	return words(list)
}

func words(list []string) string { return cmp.Or(strings.Join(list, " "), "-") }

// incomplete returns an error that lists the missing results, or nil. It is called after the other
// results were printed. missing is the error of brokers that did not respond.
func incomplete(groups []groupinfo.Description, missing error) error {
	var unknown []string
	for _, g := range groups {
		if g.Err != nil {
			unknown = append(unknown, fmt.Sprintf("group %q: %s", g.Name, g.Error))
		}
	}
	const mostLines = 20
	shown := slices.Clone(unknown[:min(len(unknown), mostLines)])
	if more := len(unknown) - len(shown); more > 0 {
		shown = append(shown, "and "+cli.Counted(more, "more group")+"; -o json has the error of each")
	}
	if missing != nil {
		unknown = append(unknown, "groups of a broker that did not respond: "+cli.Explain(missing).Message)
		shown = append(shown, unknown[len(unknown)-1])
	}
	if len(unknown) == 0 {
		return nil
	}
	f := cli.NewFailure(cli.ExitFailed, "incomplete", "the result is incomplete: "+strings.Join(shown, "\n          "),
		"millrace cluster health shows the problems of brokers and partitions")
	return f.DeniedIfAll(unknown)
}
