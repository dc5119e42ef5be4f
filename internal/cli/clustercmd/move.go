package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/copywatch"
	"github.com/millrace/millrace/internal/cli/clustercmd/diskmove"
	"github.com/millrace/millrace/internal/cli/clustercmd/leaders"
	"github.com/millrace/millrace/internal/cli/clustercmd/status"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

type moveFlags struct {
	to                            []string
	replicas                      int
	leaders, list, cancel, dryRun bool
	wait                          time.Duration
	output                        string
	throttle                      throttleFlag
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
			return leaders.Elect(ctx, cl, topics, f.dryRun, f.output)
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
	case f.replicas < 0 || f.replicas > 0 && len(f.to) == 0 || f.replicas > len(f.to):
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

type (
	moveRow struct {
		client.PartitionName
		From  []int32 `json:"from"`
		To    []int32 `json:"to"`
		Done  bool    `json:"done"`
		Error string  `json:"error,omitempty"`

		size    int64     // bytes of one replica
		endedAt time.Time // when the controller first reported that the move is over
	}
	moveDocument struct {
		Schema     string    `json:"schema"`
		Applied    bool      `json:"applied"`
		Partitions []moveRow `json:"partitions"`
	}
)

// replicasFor returns the brokers for the i-th partition that moves.
func replicasFor(to []int32, count, i int) []int32 {
	var replicas []int32
	for j := range count {
		replicas = append(replicas, to[(i+j)%len(to)])
	}
	return replicas
}

// move starts the reassignment and waits for it.
func (f *moveFlags) move(ctx context.Context, cl *client.Cluster, topics client.Selection, to []int32) error {
	all, err := status.ChosenPartitions(ctx, cl, topics)
	if err != nil {
		return err
	}
	count := cmp.Or(f.replicas, len(to))
	d := moveDocument{Schema: "millrace.cluster.move/v1", Partitions: []moveRow{}}
	request := kadm.AlterPartitionAssignmentsReq{}
	for i := range all {
		row := moveRow{PartitionName: all[i].PartitionName, From: all[i].Replicas, To: replicasFor(to, count, i)}
		if row.Done = slices.Equal(row.From, row.To); !row.Done {
			request.Assign(row.Topic, row.Partition, row.To)
		}
		d.Partitions = append(d.Partitions, row)
	}
	for _, id := range to {
		if err := d.checkTarget(ctx, cl, id); err != nil {
			return err
		}
	}
	if i := slices.IndexFunc(d.Partitions, func(row moveRow) bool { return len(row.From) != count }); i >= 0 && f.replicas == 0 && f.output != "json" {
		cli.Tell("note: %s has %s and gets %d, one on each broker of --to; -r N chooses the number",
			d.Partitions[i].PartitionName, cli.Counted(len(d.Partitions[i].From), "replica"), count)
	}
	places, err := d.findRoom(ctx, cl)
	if err != nil {
		return err
	}
	if f.dryRun || len(request) == 0 {
		return d.finish(f.output, f.dryRun)
	}
	for id, moves := range diskmove.ByBroker(places) {
		_ = diskmove.Request(ctx, cl, id, moves) // only a wish: await watches the disk that the broker takes
	}
	if f.throttle.Rate == 0 {
		return f.apply(ctx, cl, &d, request)
	}
	if err := d.setThrottle(ctx, cl, f.throttle.Rate); err != nil {
		return err
	}
	err = f.apply(ctx, cl, &d, request)
	return cmp.Or(removeIdleThrottle(context.WithoutCancel(ctx), cl), err)
}

// apply starts the moves and waits for them.
func (f *moveFlags) apply(ctx context.Context, cl *client.Cluster, d *moveDocument, request kadm.AlterPartitionAssignmentsReq) error {
	responses, err := cl.AlterPartitionAssignments(ctx, request)
	if err != nil {
		return err
	}
	d.Applied = true
	for i := range d.Partitions {
		row := &d.Partitions[i]
		if response, ok := responses[row.Topic][row.Partition]; ok {
			row.Error = client.KafkaError(response.Err, response.ErrMessage)
		}
	}
	if f.wait > 0 {
		if err := d.await(ctx, cl, f.wait); err != nil {
			return err
		}
	}
	return d.finish(f.output, false)
}

// checkTarget returns an error if a broker does not exist, or is down and would get a new replica.
// A broker that is down may keep the replicas that it has.
func (d *moveDocument) checkTarget(ctx context.Context, cl *client.Cluster, id int32) error {
	err := cl.CheckBrokerExists(ctx, client.Resource{Kind: kmsg.ConfigResourceTypeBroker, Name: strconv.Itoa(int(id))})
	if !client.Is(err, client.BrokerDown) {
		return err
	}
	for _, row := range d.Partitions {
		if slices.Contains(row.To, id) && !slices.Contains(row.From, id) {
			return cli.NewFailure(cli.ExitFailed, "broker_away", fmt.Sprintf("broker %d does not run, so it cannot get a replica of %s", id, row.PartitionName),
				"start the broker, or leave it out of --to")
		}
	}
	return nil
}

// finish prints the moves, and returns an error if one of them failed.
func (d *moveDocument) finish(output string, dryRun bool) error {
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, d); err != nil {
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
		case dryRun:
			word = "would move"
		}
		if output == "json" {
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

// await waits until all moves of the document have ended, and prints the progress.
func (d *moveDocument) await(ctx context.Context, cl *client.Cluster, limit time.Duration) error {
	var waiting []*moveRow
	set := kadm.TopicsSet{}
	for i := range d.Partitions {
		if row := &d.Partitions[i]; !row.Done && row.Error == "" {
			waiting = append(waiting, row)
			set.Add(row.Topic, row.Partition)
		}
	}
	begin, all := time.Now(), slices.Clone(waiting)
	for pause := 20 * time.Millisecond; len(waiting) > 0; pause = min(2*pause, time.Second) {
		if clock.Sleep(ctx, pause) != nil {
			return stillMoving(cli.ExitFailed, "interrupted", waiting)
		}
		if time.Since(begin) > limit {
			return stillMoving(cli.ExitTimeout, "timeout", waiting)
		}
		moving, err := cl.ListPartitionReassignments(ctx, set)
		if err != nil {
			if ctx.Err() != nil {
				return stillMoving(cli.ExitFailed, "interrupted", waiting)
			}
			return err
		}
		over := map[client.PartitionName]bool{}
		for _, row := range waiting {
			if _, on := moving[row.Topic][row.Partition]; !on {
				over[row.PartitionName] = true
			}
		}
		if waiting, err = cancelWithoutRoom(ctx, cl, waiting, over); err != nil {
			return err
		}
		if len(over) == 0 {
			continue
		}
		before := countDone(all)
		if waiting, err = collectFinished(ctx, cl, waiting, over); err != nil {
			return err
		}
		if done := countDone(all); done > before {
			pause = 10 * time.Millisecond
			cli.Tell("%d of %s moved after %.1f s", done, cli.Counted(len(all), "partition"), time.Since(begin).Seconds())
		}
	}
	return nil
}

func countDone(rows []*moveRow) (n int) {
	for _, row := range rows {
		if row.Done {
			n++
		}
	}
	return n
}

// cancelWithoutRoom cancels the moves to disks that are nearly full, and returns the others.
func cancelWithoutRoom(ctx context.Context, cl *client.Cluster, waiting []*moveRow, over map[client.PartitionName]bool) ([]*moveRow, error) {
	var moves []plannedMove
	for _, row := range waiting {
		if !over[row.PartitionName] {
			moves = append(moves, plannedMove{row.PartitionName, row.From, row.To, row.size})
		}
	}
	reasons := map[client.PartitionName]string{}
	for _, disk := range copywatch.Measure(ctx, cl, transfersOf(moves, nil)).Full {
		for _, name := range disk.Partitions {
			reasons[name] = "the move was cancelled, because " + disk.Sentence()
		}
	}
	moves = slices.DeleteFunc(moves, func(m plannedMove) bool { return reasons[m.PartitionName] == "" })
	if err := cancelAll(context.WithoutCancel(ctx), cl, moves, nil); err != nil {
		return nil, fmt.Errorf("cancel the moves to a disk that is nearly full: %w", err)
	}
	return slices.DeleteFunc(waiting, func(row *moveRow) bool {
		row.Error = reasons[row.PartitionName]
		return row.Error != ""
	}), nil
}

// collectFinished records the result of the moves that are over, and returns the others.
func collectFinished(ctx context.Context, cl *client.Cluster, waiting []*moveRow, over map[client.PartitionName]bool) (rest []*moveRow, err error) {
	states, err := statesOf(ctx, cl, slices.Collect(maps.Keys(over)))
	if err != nil {
		return nil, err
	}
	for _, row := range waiting {
		now := cmp.Or(states[row.PartitionName], new(client.PartitionState)) // a deleted partition has no replicas
		if !over[row.PartitionName] || !row.settle(now.Replicas, time.Now()) {
			rest = append(rest, row)
		}
	}
	return rest, nil
}

// metadataLag is the time for which a broker may still report the replicas from before the end of
// a move. The controller reports the end, and any broker reports the replicas.
const metadataLag = 2 * time.Second

// settle records the result of a move that is over. It returns false if the replicas are not the
// target and may be outdated.
func (row *moveRow) settle(replicas []int32, now time.Time) bool {
	if row.endedAt.IsZero() {
		row.endedAt = now
	}
	switch {
	case slices.Equal(replicas, row.To):
		row.Done = true
	case now.Sub(row.endedAt) < metadataLag:
		return false
	case replicas == nil:
		row.Error = "another client has deleted the topic"
	case slices.Equal(replicas, row.From):
		row.Error = "another client cancelled the move"
	default:
		row.Error = "another client has moved it to " + cli.NumbersOrDash(replicas)
	}
	return true
}

func stillMoving(exit int, code string, waiting []*moveRow) error {
	return cli.NewFailure(exit, code, cli.Counted(len(waiting), "partition")+" still moving; the cluster continues without this command",
		"to see the progress, run millrace cluster move --list; to cancel, run millrace cluster move --cancel TOPIC")
}
