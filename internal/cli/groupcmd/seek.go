package groupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/csvtext"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/ops/groupdelete"
)

type (
	seekRow struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Committed *int64 `json:"committed_offset"`
		New       int64  `json:"new_offset"`
		Note      string `json:"note,omitempty"`
		Error     string `json:"error,omitempty"`
	}
	seekPlan struct {
		Schema     string    `json:"schema"`
		Group      string    `json:"group"`
		Applied    bool      `json:"applied"`
		Partitions []seekRow `json:"partitions"`
		share      bool
	}
)

type seekFlags struct {
	to, file string
	by       int64
	create   bool
	share    bool
}

func newSeek() *cobra.Command {
	var f seekFlags
	c := &cobra.Command{
		Use:   "seek GROUP (--to POSITION | --by N | --from-file FILE) [--topic TOPIC[:PARTITION,...]]... [--yes]",
		Short: "Change the committed offsets of a group without members",
		Long: `POSITION is ` + cli.PositionHelp + `. The
position current changes nothing; use it to export offsets with -o csv or -o json. An offset outside of a partition becomes the nearest
one inside.

Without --topic the command moves every partition that has a committed offset. --from-file reads the CSV or JSON output of this
command, of group lag and of group describe, and the file that kafka-consumer-groups --export writes; - is stdin.

For a share group the command sets the start offsets. The group then delivers all later records again.

` + cli.ConsentHelp,
		Example: `  millrace group seek payment --to earliest --topic orders
  millrace group seek payment --to @-2h --yes
  millrace group seek payment --to current --dry-run -o csv > before.csv && millrace group seek payment --from-file before.csv --yes`,
		Args:              cli.Needs("GROUP"),
		ValidArgsFunction: connect.CompleteFirst(connect.EveryGroup),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json", "csv")
	topics := connect.AddTopicFilter(c)
	agreed := cli.AddConsent(c)
	c.Flags().StringVar(&f.to, "to", "", "new position: earliest, latest, OFFSET, -N, @TIME, current")
	c.Flags().Int64Var(&f.by, "by", 0, "move forward by N offsets, or back if N is negative")
	c.Flags().StringVar(&f.file, "from-file", "", "read the new offsets from a CSV or JSON file; - is stdin")
	c.Flags().BoolVar(&f.create, "create", false, "create the group if it does not exist")
	c.Flags().BoolVar(&f.share, "share", false, "with --create: create a share group")
	cli.CompleteFlag(c, "to", cli.CompleteOneOf("earliest", "latest", "current", "@-1h"))
	cli.CompleteNoFiles(c, "by")
	c.RunE = func(c *cobra.Command, args []string) error {
		if n := len(slices.DeleteFunc([]bool{f.to != "", c.Flags().Changed("by"), f.file != ""}, func(set bool) bool { return !set })); n != 1 {
			return cli.Usage(c, errors.New("use one of --to, --by and --from-file"))
		}
		chosen, err := topics.Parse(c)
		if err != nil {
			return err
		}
		target, err := f.target(args[0])
		if err != nil {
			return cli.Usage(c, err)
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		agreed.DryRun = agreed.DryRun || target.current
		plan, err := f.plan(c.Context(), cl, args[0], chosen, target)
		if err != nil {
			return err
		}
		return plan.carryOut(c.Context(), cl, *output, agreed)
	}
	return c
}

// target is the new position: offsets from a file, or one position for all partitions. If it is
// empty, the offsets move by --by.
type target struct {
	named    client.Partitions[int64]
	position client.Position
	current  bool
}

func (f *seekFlags) target(group string) (t target, err error) {
	switch {
	case f.file != "":
		t.named, err = readOffsets(f.file, group)
	case f.to == "current":
		t.current = true
	case f.to != "":
		if t.position, err = client.ParsePosition(f.to, time.Now()); err != nil {
			err = fmt.Errorf("--to %s: %w", f.to, err)
		} else {
			cli.AnnounceTime(t.position, time.Now(), true)
		}
	}
	return t, err
}

// plan computes the new offset of every selected partition.
func (f *seekFlags) plan(ctx context.Context, cl *client.Cluster, group string, chosen client.Selection, to target) (*seekPlan, error) {
	committed, share, err := f.committed(ctx, cl, group)
	if err != nil {
		return nil, err
	}
	meant := client.Partitions[bool]{}
	candidates := to.named
	if candidates == nil && (chosen == nil || to.current) {
		candidates = committed
	}
	for topic, ofTopic := range candidates {
		for partition := range ofTopic {
			if chosen.Has(topic, partition) {
				meant.Set(topic, partition, true)
			}
		}
	}
	names := slices.AppendSeq(chosen.Names(), maps.Keys(meant))
	slices.Sort(names)
	all, err := cl.Bounds(ctx, slices.Compact(names)...)
	if err != nil {
		return nil, err
	}
	if chosen != nil && to.named == nil && !to.current {
		if err := client.AddSelected(ctx, cl, chosen, all, meant); err != nil {
			return nil, err
		}
	}
	limited := client.Partitions[client.Bounds]{}
	for topic, ofTopic := range meant {
		for partition := range ofTopic {
			if b, ok := all[topic][partition]; ok {
				limited.Set(topic, partition, b)
			}
		}
	}
	resolved, err := cl.Resolve(ctx, to.position, limited)
	if err != nil {
		return nil, err
	}
	plan := &seekPlan{Schema: "millrace.group.seek/v1", Group: group, Partitions: []seekRow{}, share: share}
	for topic, ofTopic := range meant {
		for partition := range ofTopic {
			row := seekRow{Topic: topic, Partition: partition}
			if at, ok := committed[topic][partition]; ok {
				row.Committed = &at
			}
			b, ok := all[topic][partition]
			switch {
			case !ok && all[topic] == nil && chosen == nil && to.named == nil:
				continue // the topic was deleted, so there is nothing to move
			case !ok && all[topic] == nil:
				return nil, cl.NoSuchTopic(ctx, topic)
			case !ok:
				return nil, client.NoSuchPartition(topic, partition, len(all[topic]))
			case b.Err != nil && !to.current: // current does not change anything
				return nil, fmt.Errorf("nothing was moved, because %s partition %d cannot be moved: %w", topic, partition, b.Err)
			}
			at := resolved[topic][partition]
			switch {
			case to.named != nil:
				at = to.named[topic][partition]
			case to.current:
				at = *row.Committed
			case f.to == "":
				if row.Committed == nil {
					return nil, cli.NewFailure(cli.ExitFailed,
						"no_committed_offset", fmt.Sprintf("%s partition %d has no committed offset to move from", topic, partition), "set one with --to")
				}
				at = plus(*row.Committed, f.by)
			}
			row.New = at
			if !to.current {
				row.New, row.Note = b.Clamp(at)
			}
			plan.Partitions = append(plan.Partitions, row)
		}
	}
	slices.SortFunc(plan.Partitions, func(a, b seekRow) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	if len(plan.Partitions) == 0 {
		return nil, nothingToSeek(group, chosen, to)
	}
	return plan, nil
}

// plus adds two numbers and returns at most the largest int64.
func plus(a, b int64) int64 {
	if b > 0 && a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b // a is an offset and never negative
}

// committed returns the positions of the group, and whether it is a share group. It returns an
// error if the group does not exist or has members.
func (f *seekFlags) committed(ctx context.Context, cl *client.Cluster, group string) (_ client.Partitions[int64], share bool, err error) {
	groups, _, err := groupinfo.Describe(ctx, cl, group)
	switch {
	case client.Is(err, client.UnknownGroup):
		if f.create {
			return nil, f.share, nil
		}
		unknown := cli.Explain(err)
		unknown.Hint += "; --create creates the group"
		return nil, false, unknown
	case err != nil:
		return nil, false, err
	case f.share && groups[0].Type != groupinfo.Share:
		return nil, false, cli.NewFailure(cli.ExitFailed, "wrong_group_type", fmt.Sprintf("%q is a %s group and not a share group", group, groups[0].Type),
			"leave out --share, or use another name")
	case f.to == "current": // changes nothing, so members are allowed
	default:
		if err := groupdelete.CheckIdle(groups[0], "moved"); err != nil {
			return nil, false, err
		}
	}
	positions, err := groupinfo.Positions(ctx, cl, groups[0].Summary)
	return positions, groups[0].Type == groupinfo.Share, err
}

func nothingToSeek(group string, chosen client.Selection, to target) error {
	if to.named != nil {
		return cli.NewFailure(cli.ExitFailed, "no_offsets", fmt.Sprintf("the file has no offset for group %q in the selected topics", group),
			"expected lines: topic,partition,offset or group,topic,partition,offset")
	}
	if chosen != nil {
		return cli.NewFailure(cli.ExitFailed, "no_committed_offset", fmt.Sprintf("group %q has no committed offset in the topics of --topic", group),
			"set one with --to start")
	}
	return cli.NewFailure(cli.ExitFailed, "no_committed_offset", fmt.Sprintf("group %q has no committed offset in any existing topic", group),
		"select topics with --topic")
}

// carryOut prints the plan, asks for confirmation and commits the offsets.
func (p *seekPlan) carryOut(ctx context.Context, cl *client.Cluster, output string, agreed *cli.Consent) error {
	if output == "table" {
		if err := p.print(output); err != nil {
			return err
		}
	}
	proceed, err := agreed.Given(output, "moved")
	if proceed {
		err = p.apply(ctx, cl)
	}
	if output != "table" {
		if err := p.print(output); err != nil {
			return err
		}
	} else if p.Applied {
		if _, err := fmt.Printf("moved %s: %s\n", cli.Printable(p.Group), cli.Counted(len(p.Partitions), "partition")); err != nil {
			return err
		}
	}
	return err
}

// store sends the new offsets, and returns the result for each partition.
func (p *seekPlan) store(ctx context.Context, cl *client.Cluster) (kadm.OffsetResponses, error) {
	var offsets kadm.Offsets
	for _, row := range p.Partitions {
		offsets.AddOffset(row.Topic, row.Partition, row.New, -1)
	}
	if !p.share {
		return cl.CommitOffsets(ctx, p.Group, offsets)
	}
	response, err := groupinfo.SetStartOffsets(ctx, cl, p.Group, offsets)
	results := kadm.OffsetResponses{}
	offsets.Each(func(o kadm.Offset) {
		if failed, ok := response.Lookup(o.Topic, o.Partition); ok {
			results.Add(kadm.OffsetResponse{Offset: o, Err: failed})
		}
	})
	return results, err
}

func (p *seekPlan) apply(ctx context.Context, cl *client.Cluster) error {
	joined := cli.NewFailure(cli.ExitFailed, "non_empty_group", fmt.Sprintf("a member has joined group %q meanwhile", p.Group),
		"stop its consumers and try again")
	response, err := p.store(ctx, cl)
	if errors.Is(err, kerr.NonEmptyGroup) {
		return joined
	} else if err != nil {
		return err
	}
	var failed []string
	for i, row := range p.Partitions {
		one, ok := response.Lookup(row.Topic, row.Partition)
		if !ok {
			one.Err = errors.New("the response of the broker does not contain it")
		}
		if errors.Is(one.Err, kerr.UnknownMemberID) || errors.Is(one.Err, kerr.RebalanceInProgress) || errors.Is(one.Err, kerr.IllegalGeneration) {
			return joined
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

func (p *seekPlan) print(output string) error {
	switch output {
	case "json":
		return cli.PrintJSON(os.Stdout, p)
	case "csv":
		w := csvtext.NewWriter(os.Stdout)
		for _, row := range p.Partitions {
			w.Row(csvtext.Text(row.Topic), fmt.Sprint(row.Partition), fmt.Sprint(row.New))
		}
		return w.Flush()
	}
	rows := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "NEW", "CHANGE", "NOTE"}}
	for _, row := range p.Partitions {
		change := "-"
		if row.Committed != nil {
			change = fmt.Sprintf("%+d", row.New-*row.Committed)
		}
		rows = append(rows, []string{row.Topic, fmt.Sprint(row.Partition), cli.OrDash(row.Committed), fmt.Sprint(row.New), change, row.Note})
	}
	return cli.PrintTable(os.Stdout, rows)
}
