package groupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/csvtext"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
)

// lagHelp describes the column LAG.
const lagHelp = `LAG is the end offset of the partition minus the committed offset, as in Kafka's tools. In a compacted topic it can be larger than the
number of records. "-" means that the group has no committed offset there.

For a share group, COMMITTED is its start offset: all records before it are done. Its LAG leaves out later records that are done.

AGE is the age of the oldest unread record, by its timestamp. It is 0 if the lag has only markers and aborted records of transactions.
The rates are records a second over the last 30 seconds: written to the
partitions of the group (in), and committed by it (out). Kafka and earlier releases tell neither; there --watch measures the rates.`

func lagRows(partitions []groupinfo.PartitionLag) [][]string {
	rows := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "START", "END", "LAG", "MEMBER", "AGE", "NOTE"}}
	for _, p := range partitions {
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), cli.OrDash(p.Committed), cli.OrDash(p.Start),
			cli.OrDash(p.End), cli.OrDash(p.Lag), cmp.Or(p.Member, "-"), ageText(p.AgeMs), p.Note})
	}
	return rows
}

// ageText returns an age as one word, so that scripts can split a row at blanks.
func ageText(ms *int64) string {
	if ms == nil {
		return "-"
	}
	return strings.ReplaceAll(text.Duration(time.Duration(*ms)*time.Millisecond), " ", "")
}

func rateText(perSecond *float64) string {
	if perSecond == nil {
		return "-"
	}
	return text.PerSecond(*perSecond)
}

// progressLines returns the lines below the name of a group.
func progressLines(p groupinfo.Progress) (lines string) {
	if sentence := p.Known.Sentence(); sentence != "" {
		lines = sentence + "\n"
	}
	if p.WithoutCommit > 0 {
		lines += "not in the lag: " + cli.Counted(int(p.WithoutCommit), "record") + " in partitions without a committed offset\n"
	}
	return lines
}

// noteNoTimes reports an error of Timer.Add. The lag in records is complete without the times.
func noteNoTimes(err error) {
	if err != nil {
		cli.Tell("note: ages and rates are missing: %s", cli.Explain(err).Message)
	}
}

// lagRow is a group in the document of group lag.
type lagRow struct {
	Name    string `json:"name"`
	State   string `json:"state"`
	Members int    `json:"members"`
	Lag     *int64 `json:"lag"`
	MaxLag  *int64 `json:"max_lag"` // largest lag of a partition
	groupinfo.Progress
	Partitions []groupinfo.PartitionLag `json:"partitions"`
	Error      string                   `json:"error,omitempty"` // the reason why the lag is unknown
}

type lagDocument struct {
	Schema string    `json:"schema"`
	At     time.Time `json:"at,omitzero"` // only with --watch
	Groups []lagRow  `json:"groups"`
}

// lagQuery has the arguments of group lag.
type lagQuery struct {
	cl    *client.Cluster
	timer *groupinfo.Timer
	names []string
	has   func(topic string, partition int32) bool
	limit int64 // value of --max-lag
}

func newLag() *cobra.Command {
	c := &cobra.Command{
		Use:   "lag [GROUP...] [--topic TOPIC[:PARTITION,...]]... [--max-lag N] [--watch]",
		Short: "Show the lag of groups, in records and in time",
		Long: lagHelp + `

Without GROUP the command prints one line for each group, else one line for each partition. With --max-lag N the exit code is 3 if the
lag of a partition is larger than N; that also ends --watch. A partition with the AGE 0 does not count. With --watch and -o json each update is one line.

--max-lag passes only if each lag is known. The exit code is 1 if a partition or a coordinator is offline, or if an assigned partition
without a committed offset has more than N records. Some clients commit only where they have read, so a note names the partition instead if
its timestamps are older than both its member and a record that the group has committed elsewhere. If the age of the member is
unknown, as with Kafka, after a restart, or if members join together, that commit must be in another partition of the same member. There
it also counts if there are no timestamps to compare. The exit code is 6 if ACLs may hide a group, or a topic of a group without members;
name the groups and use --topic then.`,
		Example: `  millrace group lag
  millrace group lag payment --topic orders --watch
  millrace group lag payment --max-lag 1000 || send-alert`,
		Args:              cli.Needs("[GROUP...]"),
		ValidArgsFunction: connect.Complete(connect.EveryGroup),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json", "csv")
	topics := connect.AddTopicFilter(c)
	limit := c.Flags().Int64("max-lag", -1, "exit 3 if the lag of a partition is larger; -1 means no limit")
	cli.CompleteNoFiles(c, "max-lag")
	watching := c.Flags().BoolP("watch", "w", false, "update the result until q or Ctrl-C")
	watch := cli.AddWatch(c, 2*time.Second, "end --watch after this many updates; 0 means never")
	c.RunE = func(c *cobra.Command, names []string) error {
		chosen, err := topics.Parse(c)
		switch {
		case err != nil:
			return err
		case *watching && *output == "csv":
			return cli.Usage(c, errors.New("--watch needs -o table or -o json"))
		case !*watching && (c.Flags().Changed("interval") || c.Flags().Changed("count")) && os.Getenv("MILLRACE_INTERVAL")+os.Getenv("MILLRACE_COUNT") == "":
			// The variables may be meant for other commands.
			return cli.Usage(c, errors.New("--interval and --count need --watch"))
		case *watching:
			if err := watch.Check(c); err != nil {
				return err
			}
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		q := lagQuery{cl, groupinfo.NewTimer(cl), names, chosen.Has, *limit}
		defer q.timer.Close()
		if *watching {
			return q.watch(c.Context(), watch, *output, chosen)
		}
		document, gaps, err := q.ask(c.Context(), noteNoTimes)
		if err != nil {
			return err
		}
		if err := document.print(os.Stdout, *output, len(names) > 0); err != nil {
			return err
		}
		fmt.Fprint(os.Stderr, document.unjudged())
		if err := cmp.Or(document.exceeds(*limit), gaps); err != nil {
			return err
		}
		return q.unseen(c.Context(), document, chosen)
	}
	return c
}

// ask returns the lags. gaps lists the groups that are missing or incomplete. noTimes gets the result of
// Timer.Add.
func (q *lagQuery) ask(ctx context.Context, noTimes func(error)) (d lagDocument, gaps, err error) {
	groups, missing, err := groupinfo.Lags(ctx, q.cl, q.names...)
	if err != nil {
		return d, nil, err
	}
	groupinfo.MarkQuiet(ctx, q.cl, groups, func(p groupinfo.PartitionLag) bool {
		return q.limit >= 0 && *p.End-*p.Start > q.limit && q.has(p.Topic, p.Partition)
	})
	for i := range groups {
		groups[i].Partitions = slices.DeleteFunc(groups[i].Partitions, func(p groupinfo.PartitionLag) bool { return !q.has(p.Topic, p.Partition) })
	}
	noTimes(q.timer.Add(ctx, groups))
	d = lagDocument{Schema: "millrace.group.lag/v1", Groups: make([]lagRow, 0, len(groups))}
	for _, g := range groups {
		row := lagRow{Name: g.Name, State: g.State, Members: len(g.Members), Progress: g.Progress, Partitions: g.Partitions, Error: g.Error}
		row.Lag, row.MaxLag = groupinfo.SumLag(g.Partitions)
		d.Groups = append(d.Groups, row)
	}
	return d, incomplete(groups, missing), nil
}

// watch goes on after errors, except after one at its start, such as a wrong name.
func (q *lagQuery) watch(ctx context.Context, w *cli.Watch, output string, chosen client.Selection) error {
	begun := false
	return w.Run(ctx, output == "table", func(ctx context.Context, _ int) (f cli.Frame, _ error) {
		var noTimes error
		d, gaps, err := q.ask(ctx, func(err error) { noTimes = err })
		if err != nil && !begun {
			return f, err
		}
		if err == nil && gaps == nil {
			gaps = q.unseen(ctx, d, chosen)
		}
		begun = true
		d.At = time.Now()
		f.Problem = cmp.Or(err, gaps, noTimes)
		switch {
		case err != nil:
		case output == "json":
			f.Document = d
			fmt.Fprint(os.Stderr, d.unjudged())
		default:
			var b strings.Builder
			_ = d.print(&b, output, len(q.names) > 0) // a builder returns no error
			f.Text = d.At.Format(time.TimeOnly) + "\n" + b.String() + d.unjudged()
		}
		return f, d.exceeds(q.limit)
	})
}

// exceeds returns the failure for --max-lag, or nil.
func (d lagDocument) exceeds(limit int64) error {
	var behind []string
	for _, g := range d.Groups {
		if _, furthest := groupinfo.SumUnread(g.Partitions); limit >= 0 && furthest != nil && *furthest > limit {
			behind = append(behind, fmt.Sprintf("%s (%s)", cli.Printable(g.Name), cli.Thousands(*furthest)))
		}
	}
	if len(behind) == 0 {
		return nil
	}
	return cli.NewFailure(cli.ExitUnhealthy, "lag", fmt.Sprintf("lag above %d in a partition: %s", limit, strings.Join(behind, ", ")), "")
}

func (d lagDocument) print(out io.Writer, output string, detailed bool) error {
	switch output {
	case "json":
		return cli.PrintJSON(out, d)
	case "csv":
		w := csvtext.NewWriter(out)
		w.Row("group", "topic", "partition", "committed_offset", "start_offset", "end_offset", "lag")
		for _, g := range d.Groups {
			for _, p := range g.Partitions {
				w.Row(csvtext.Text(g.Name), csvtext.Text(p.Topic), fmt.Sprint(p.Partition), orEmpty(p.Committed),
					orEmpty(p.Start), orEmpty(p.End), orEmpty(p.Lag))
			}
		}
		return w.Flush()
	}
	rows := [][]string{{"GROUP", "STATE", "MEMBERS", "PARTITIONS", "LAG", "MAX", "AGE", "IN", "OUT", "TREND"}}
	for i, g := range d.Groups {
		if !detailed {
			trend := cmp.Or(g.Known.Verdict(), "-")
			if g.WithoutCommit > 0 {
				trend += "; " + cli.Thousands(g.WithoutCommit) + " without a commit"
			}
			rows = append(rows, []string{g.Name, g.State, fmt.Sprint(g.Members), fmt.Sprint(len(g.Partitions)), cli.OrDash(g.Lag), cli.OrDash(g.MaxLag),
				ageText(g.AgeMs), rateText(g.In), rateText(g.Out), strings.TrimPrefix(trend, "-; ")})
			continue
		}
		if i > 0 {
			fmt.Fprintln(out)
		}
		if _, err := fmt.Fprintf(out, "%s  %s, %s, lag %s\n%s",
			cli.Printable(g.Name), g.State, cli.Counted(g.Members, "member"), cli.OrDash(g.Lag), progressLines(g.Progress)); err != nil {
			return err
		}
		if len(g.Partitions) > 0 {
			if err := cli.PrintTable(out, lagRows(g.Partitions)); err != nil {
				return err
			}
		}
	}
	if detailed {
		return nil
	}
	return cli.PrintTable(out, rows)
}

func orEmpty(n *int64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatInt(*n, 10)
}
