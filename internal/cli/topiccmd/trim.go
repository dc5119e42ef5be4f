package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

type (
	trimRow struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Start     int64  `json:"start_offset"`
		New       int64  `json:"new_start_offset"`
		End       int64  `json:"end_offset"`
		Note      string `json:"note,omitempty"`
		Error     string `json:"error,omitempty"`
	}
	trimPlan struct {
		Schema     string    `json:"schema"`
		Applied    bool      `json:"applied"`
		Partitions []trimRow `json:"partitions"`
	}
)

func newTrim() *cobra.Command {
	c := &cobra.Command{
		Use:   "trim NAME[:PARTITION,...]... (--before POSITION | --all) [--yes]",
		Short: "Delete the oldest records of topics",
		Long: `POSITION is ` + cli.PositionHelp + `.
The command deletes the records before this position in each partition. --all deletes all records, like --before end. The offsets of
the other records stay the same. Consumers that were at a deleted record continue at the new start.

` + cli.ConsentHelp,
		Example: `  millrace topic trim orders --before @-24h
  millrace topic trim orders:0,3 --before 100000 --yes
  millrace topic trim orders --all --dry-run`,
		Args:              cli.Needs("NAME..."),
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 30*time.Second)
	output := cli.AddOutput(c, "table", "json")
	agreed := cli.AddConsent(c)
	before := c.Flags().String("before", "", "first position to keep: OFFSET, -N, @TIME, end")
	all := c.Flags().Bool("all", false, "delete all records")
	cli.CompleteFlag(c, "before", cli.CompleteOneOf("end", "@-24h", "@-1h"))
	c.RunE = func(c *cobra.Command, names []string) error {
		if *all == (*before != "") {
			return cli.Usage(c, errors.New("use one of --before and --all"))
		}
		if *all {
			*before = "end"
		}
		to, err := client.ParsePosition(*before, time.Now())
		if err != nil {
			return cli.Usage(c, fmt.Errorf("--before %s: %w", *before, err))
		}
		cli.AnnounceTime(to, time.Now(), true)
		chosen, err := (&connect.TopicFilter{Texts: names}).Parse(c)
		if err != nil {
			return err
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		plan, err := planTrim(c.Context(), cl, chosen, to)
		if err != nil {
			return err
		}
		return plan.carryOut(c.Context(), cl, *output, agreed)
	}
	return c
}

func planTrim(ctx context.Context, cl *client.Cluster, chosen client.Selection, to client.Position) (*trimPlan, error) {
	all, err := cl.Bounds(ctx, chosen.Names()...)
	if err != nil {
		return nil, err
	}
	meant := client.Partitions[bool]{}
	if err := client.AddSelected(ctx, cl, chosen, all, meant); err != nil {
		return nil, err
	}
	limited := client.Partitions[client.Bounds]{}
	for topic, ofTopic := range meant {
		for partition := range ofTopic {
			limited.Set(topic, partition, all[topic][partition])
		}
	}
	resolved, err := cl.Resolve(ctx, to, limited)
	if err != nil {
		return nil, err
	}
	plan := &trimPlan{Schema: "millrace.topic.trim/v1", Partitions: []trimRow{}}
	for topic, ofTopic := range limited {
		for partition, b := range ofTopic {
			if b.Err != nil {
				return nil, fmt.Errorf("nothing was deleted, because %s partition %d cannot be trimmed: %w", topic, partition, b.Err)
			}
			row := trimRow{Topic: topic, Partition: partition, Start: b.Start, End: b.End}
			row.New, row.Note = b.Clamp(resolved[topic][partition])
			plan.Partitions = append(plan.Partitions, row)
		}
	}
	slices.SortFunc(plan.Partitions, func(a, b trimRow) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return plan, nil
}

// records returns the largest number of records that the plan deletes. Some offsets may have no
// record.
func (p *trimPlan) records() int64 {
	var n int64
	for _, row := range p.Partitions {
		n += row.New - row.Start
	}
	return n
}

func (p *trimPlan) carryOut(ctx context.Context, cl *client.Cluster, output string, agreed *cli.Consent) error {
	if output == "table" {
		rows := [][]string{{"TOPIC", "PARTITION", "START", "NEW START", "END", "DELETED", "NOTE"}}
		for _, row := range p.Partitions {
			rows = append(rows, []string{row.Topic, fmt.Sprint(row.Partition), fmt.Sprint(row.Start), fmt.Sprint(row.New),
				fmt.Sprint(row.End), fmt.Sprint(row.New - row.Start), row.Note})
		}
		if err := cli.PrintTable(os.Stdout, rows); err != nil {
			return err
		}
	}
	var err error
	if p.records() == 0 {
		cli.Tell("nothing to delete")
	} else {
		var proceed bool
		if proceed, err = agreed.Given(output, "deleted"); proceed {
			err = p.apply(ctx, cl)
		}
	}
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, p); err != nil {
			return err
		}
	} else if p.Applied {
		if _, err := fmt.Printf("deleted up to %s\n", cli.Counted(int(p.records()), "record")); err != nil {
			return err
		}
	}
	return err
}

func (p *trimPlan) apply(ctx context.Context, cl *client.Cluster) error {
	var offsets kadm.Offsets
	for _, row := range p.Partitions {
		if row.New > row.Start {
			offsets.AddOffset(row.Topic, row.Partition, row.New, -1)
		}
	}
	response, err := cl.DeleteRecords(ctx, offsets)
	if err != nil && !client.IsPartial(err) {
		return err
	}
	var failed []string
	for i, row := range p.Partitions {
		if row.New == row.Start {
			continue
		}
		one, ok := response.Lookup(row.Topic, row.Partition)
		if !ok {
			one.Err = errors.New("the response of the broker does not contain it")
		}
		if one.Err != nil {
			p.Partitions[i].Error = client.KafkaError(one.Err, "")
			failed = append(failed, fmt.Sprintf("%s partition %d: %s", row.Topic, row.Partition, p.Partitions[i].Error))
		}
	}
	if len(failed) > 0 {
		return cli.AllFailures(failed)
	}
	p.Applied = true
	return nil
}
