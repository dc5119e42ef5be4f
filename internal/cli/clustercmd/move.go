package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/copying"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/moves"
	"github.com/millrace/millrace/internal/ops/problem"
)

type moveFlags struct {
	to                            []string
	replicas                      int
	leaders, list, cancel, dryRun bool
	wait                          time.Duration
	output                        string
	throttle                      copying.Throttle
}

func newMove() *cobra.Command {
	var f moveFlags
	c := &cobra.Command{
		Use:   "move TOPIC[:PARTITION,...]... --to BROKER,BROKER,... | --leaders | --list | --cancel",
		Short: "Move partitions to other brokers, or elect the preferred leaders",
		Long: `With --to, the named brokers become the replicas of every named partition. The first broker becomes the preferred leader. Each
further partition begins with the next broker, so that the leaders are spread. With -r N each partition gets only N of the
brokers. The cluster copies the data first, and removes the old replicas when the new ones are in sync. Ctrl-C ends only the
waiting, not the move. --throttle limits the rate until the move ends or is cancelled. The command refuses if a replica fits on
no disk of its broker. While it waits, it cancels the moves to a disk that is nearly full. To spread all topics over all brokers, use
millrace cluster rebalance.

With --leaders, each partition gets its preferred leader, the first of its replicas, if that replica is in sync. Without topics
this applies to all partitions. --list shows the moves in progress. --cancel cancels them and restores the old replicas.`,
		Example: `  millrace cluster move orders --to 2,3,4 --dry-run
  millrace cluster move orders:0,3-5 payments --to 2,3,4
  millrace cluster move --leaders
  millrace cluster move --cancel orders`,
		Args:              cli.Needs("[TOPIC...]"),
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	c.Flags().StringSliceVar(&f.to, "to", nil, "ids of the new replicas; the first one is the preferred leader")
	c.Flags().IntVarP(&f.replicas, "replicas", "r", 0, "replicas of each partition (default: all brokers of --to)")
	c.Flags().BoolVar(&f.leaders, "leaders", false, "elect the preferred leaders; does not move data")
	c.Flags().BoolVar(&f.list, "list", false, "show the moves in progress")
	c.Flags().BoolVar(&f.cancel, "cancel", false, "cancel the moves in progress and restore the old replicas")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "only print the plan")
	cli.AddDuration(c, &f.wait, "wait", time.Hour, "longest wait for the copies; 0 returns after the start of the move")
	f.throttle.AddTo(c, throttleHelp)
	cli.CompleteFlag(c, "to", connect.Complete(connect.EveryBroker))
	cli.CompleteNoFiles(c, "replicas", "wait")
	c.RunE = func(c *cobra.Command, args []string) error {
		f.output = *output
		to, err := f.check(args)
		if err != nil {
			return cli.Usage(c, err)
		}
		topics, err := (&connect.TopicFilter{Texts: args}).Parse(c)
		if err != nil {
			return err
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		switch ctx := c.Context(); {
		case f.leaders:
			return f.electLeaders(ctx, cl, topics)
		case f.list:
			return f.showMoves(ctx, cl, topics)
		case f.cancel:
			return f.cancelMoves(ctx, cl, topics)
		default:
			return f.move(ctx, cl, topics, to)
		}
	}
	return c
}

// check validates the combination of flags and parses the brokers.
func (f *moveFlags) check(args []string) (to []int32, err error) {
	modes := 0
	for _, on := range []bool{len(f.to) > 0, f.leaders, f.list, f.cancel} {
		if on {
			modes++
		}
	}
	switch {
	case modes != 1:
		return nil, errors.New("use one of --to, --leaders, --list and --cancel")
	case len(f.to) > 0 && len(args) == 0:
		return nil, errors.New("TOPIC is missing: name the topics or partitions to move")
	case f.replicas < 0 || (f.replicas > 0 && len(f.to) == 0) || f.replicas > len(f.to):
		return nil, fmt.Errorf("-r %d: expected a number from 1 to the number of brokers in --to", f.replicas)
	case f.wait < 0:
		return nil, errors.New("--wait must not be less than 0")
	case f.throttle.Rate > 0 && (len(f.to) == 0 || f.wait == 0):
		return nil, errors.New("--throttle needs --to, and a --wait above 0, because the command removes the throttle at the end of the move")
	}
	for _, text := range f.to {
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil || id < 0 {
			return nil, fmt.Errorf("--to %s: expected ids of brokers", text)
		}
		if slices.Contains(to, int32(id)) {
			return nil, fmt.Errorf("--to contains broker %d twice", id)
		}
		to = append(to, int32(id))
	}
	return to, nil
}

// move starts the reassignment and waits for it.
func (f *moveFlags) move(ctx context.Context, cl *client.Cluster, topics client.Selection, to []int32) error {
	const schema = "millrace.cluster.move/v1"
	count := cmp.Or(f.replicas, len(to))
	d, err := moves.PlanAssignment(ctx, cl, topics, to, count)
	if err != nil {
		return err
	}
	other := slices.IndexFunc(d.Partitions, func(row moves.Assigned) bool { return len(row.From) != count })
	if other >= 0 && f.replicas == 0 && f.output != "json" {
		cli.Tell("note: %s has %s and gets %d, one on each broker of --to; -r N chooses the number",
			d.Partitions[other].PartitionName, cli.Counted(len(d.Partitions[other].From), "replica"), count)
	}
	if err := d.FindRoom(ctx, cl); err != nil {
		return err
	}
	if f.dryRun || !d.Pending() {
		return f.printAssignment(schema, d)
	}
	if f.throttle.Rate > 0 {
		if err := d.Limit(ctx, cl, f.throttle.Rate); err != nil {
			return err
		}
	}
	display := copying.Display()
	if err = d.Apply(ctx, cl, f.wait, display); err == nil {
		err = f.printAssignment(schema, d)
	}
	if f.throttle.Rate == 0 {
		return err
	}
	return cmp.Or(moves.RemoveIdleThrottle(context.WithoutCancel(ctx), cl, display), err)
}

func (f *moveFlags) cancelMoves(ctx context.Context, cl *client.Cluster, topics client.Selection) error {
	d, err := moves.CancelAssignments(ctx, cl, topics, f.dryRun)
	if err != nil {
		return err
	}
	if len(d.Partitions) == 0 && f.output != "json" {
		cli.Tell("no partition is being moved")
	}
	if !f.dryRun {
		// A user who may cancel moves need not be allowed to see or change a throttle.
		if err := moves.RemoveIdleThrottle(ctx, cl, copying.Display()); err != nil && !problem.IsDenial(err) {
			return err
		}
	}
	return f.printAssignment("millrace.cluster.move.cancel/v1", d)
}

// printAssignment prints the moves, and returns an error if one of them failed.
func (f *moveFlags) printAssignment(schema string, d *moves.Assignment) error {
	if f.output == "json" {
		document := struct {
			Schema string `json:"schema"`
			*moves.Assignment
		}{schema, d}
		if err := cli.PrintJSON(os.Stdout, document); err != nil {
			return err
		}
	}
	var failed []string
	for _, row := range d.Partitions {
		word := "is moving"
		switch {
		case row.Error != "":
			failed = append(failed, row.String()+": "+row.Error)
			continue
		case slices.Equal(row.From, row.To):
			word = "stays"
		case row.Done:
			word = "moved"
		case f.dryRun:
			word = "would move"
		}
		if f.output == "json" {
			continue
		}
		line := fmt.Sprintf("%s %s: %s -> %s", word, row.PartitionName, cli.NumbersOrDash(row.From), cli.NumbersOrDash(row.To))
		if word == "stays" {
			line = fmt.Sprintf("%s stays on %s", row.PartitionName, cli.NumbersOrDash(row.To))
		}
		if _, err := fmt.Println(line); err != nil {
			return err
		}
	}
	return cli.AllFailures(failed)
}

func (f *moveFlags) showMoves(ctx context.Context, cl *client.Cluster, topics client.Selection) error {
	list, err := ops.ListReassignments(ctx, cl.Newest(ctx), topics)
	if err != nil {
		return err
	}
	if f.output == "json" {
		return cli.PrintJSON(os.Stdout, struct {
			Schema     string             `json:"schema"`
			Partitions []ops.Reassignment `json:"partitions"`
		}{"millrace.cluster.move.list/v1", list})
	}
	if len(list) == 0 {
		cli.Tell("no partition is being moved")
		return nil
	}
	rows := [][]string{{"TOPIC", "PARTITION", "REPLICAS", "ADDING", "REMOVING", "ISR"}}
	for _, p := range list {
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), cli.JoinNumbers(p.Replicas),
			cli.NumbersOrDash(p.Adding), cli.NumbersOrDash(p.Removing), cli.NumbersOrDash(p.InSync)})
	}
	return cli.PrintTable(os.Stdout, rows)
}

func (f *moveFlags) electLeaders(ctx context.Context, cl *client.Cluster, topics client.Selection) error {
	d, err := moves.Elect(ctx, cl, topics, f.dryRun)
	if err != nil {
		return err
	}
	if f.output == "json" {
		document := struct {
			Schema string `json:"schema"`
			*moves.Election
		}{"millrace.cluster.move.leaders/v1", d}
		if err := cli.PrintJSON(os.Stdout, document); err != nil {
			return err
		}
	} else if len(d.Partitions) == 0 && d.Unknown == nil {
		cli.Tell("all partitions have their preferred leader")
	}
	would := ""
	if !d.Applied {
		would = "would elect: "
	}
	var failed []string
	for _, row := range d.Partitions {
		if row.Error != "" {
			failed = append(failed, row.String()+": "+row.Error)
		} else if f.output != "json" {
			if _, err := fmt.Printf("%sleader of %s: %s -> %d\n", would, row.PartitionName, client.LeaderText(row.From), row.To); err != nil {
				return err
			}
		}
	}
	return cmp.Or(cli.AllFailures(failed), d.Unknown)
}
