package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/base/csvtext"
)

// partitionLag is the lag of a group in one partition. Unknown values are null.
type partitionLag struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed *int64 `json:"committed_offset"`
	Start     *int64 `json:"start_offset"`
	End       *int64 `json:"end_offset"`
	Lag       *int64 `json:"lag"`
	MemberID  string `json:"member_id,omitempty"`
	Metadata  string `json:"metadata,omitempty"`
	Note      string `json:"note,omitempty"`
	member    string
}

// lagHelp describes the column LAG.
const lagHelp = `LAG is the end offset of the partition minus the committed offset, as in Kafka's tools. In a compacted topic it can be larger than the
number of records. "-" means that the group has no committed offset there.`

func lagRows(partitions []partitionLag) [][]string {
	rows := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "START", "END", "LAG", "MEMBER", "NOTE"}}
	for _, p := range partitions {
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), orDash(p.Committed), orDash(p.Start), orDash(p.End), orDash(p.Lag), cmp.Or(p.member, "-"), p.Note})
	}
	return rows
}

// lagRow is a group in the document of group lag.
type lagRow struct {
	Name       string         `json:"name"`
	State      string         `json:"state"`
	Members    int            `json:"members"`
	Lag        *int64         `json:"lag"`
	MaxLag     *int64         `json:"max_lag"` // largest lag of a partition
	Partitions []partitionLag `json:"partitions"`
	Error      string         `json:"error,omitempty"` // the reason why the lag is unknown
}

type lagDocument struct {
	Schema string   `json:"schema"`
	Groups []lagRow `json:"groups"`
}

func newGroupLag() *cobra.Command {
	c := &cobra.Command{
		Use:   "lag [GROUP...] [--topic TOPIC[:PARTITION,...]]... [--max-lag N]",
		Short: "Show the lag of groups",
		Long: lagHelp + `

Without GROUP the command prints one line for each group, else one line for each partition. With --max-lag N the exit code is 3 if the
lag of a partition is larger than N.`,
		Example: `  millrace group lag
  millrace group lag payment --topic orders
  millrace group lag payment --max-lag 1000 || send-alert`,
		Args:              needs("[GROUP...]"),
		ValidArgsFunction: complete(everyGroup),
	}
	flags := addClientFlags(c, 15*time.Second)
	output := addOutput(c, "table", "json", "csv")
	topics := addTopicFilter(c)
	limit := c.Flags().Int64("max-lag", -1, "exit 3 if the lag of a partition is larger; -1 means no limit")
	completeFlag(c, "max-lag", nothing)
	c.RunE = func(c *cobra.Command, names []string) error {
		chosen, err := topics.parse(c)
		if err != nil {
			return err
		}
		cl, err := flags.dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		groups, missing, err := cl.lags(c.Context(), names...)
		if err != nil {
			return err
		}
		document := lagDocument{"millrace.group.lag/v1", []lagRow{}}
		var behind []string
		for _, g := range groups {
			g.Partitions = slices.DeleteFunc(g.Partitions, func(p partitionLag) bool { return !chosen.has(p.Topic, p.Partition) })
			row := lagRow{Name: g.Name, State: g.State, Members: len(g.Members), Partitions: g.Partitions, Error: g.Error}
			row.Lag, row.MaxLag = sumLag(g.Partitions)
			document.Groups = append(document.Groups, row)
			if *limit >= 0 && row.MaxLag != nil && *row.MaxLag > *limit {
				behind = append(behind, fmt.Sprintf("%s (%s)", printable(g.Name), thousands(*row.MaxLag)))
			}
		}
		if err := document.print(*output, len(names) > 0); err != nil {
			return err
		}
		if len(behind) > 0 {
			return &failure{exitUnhealthy, "lag", fmt.Sprintf("lag above %d in a partition: %s", *limit, strings.Join(behind, ", ")), ""}
		}
		return incomplete(groups, missing)
	}
	return c
}

func (d lagDocument) print(output string, detailed bool) error {
	switch output {
	case "json":
		return printJSON(os.Stdout, d)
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
			rows = append(rows, []string{g.Name, g.State, fmt.Sprint(g.Members), fmt.Sprint(len(g.Partitions)), orDash(g.Lag), orDash(g.MaxLag)})
			continue
		}
		if i > 0 {
			fmt.Println()
		}
		if _, err := fmt.Printf("%s  %s, %s, lag %s\n", printable(g.Name), g.State, counted(g.Members, "member"), orDash(g.Lag)); err != nil {
			return err
		}
		if len(g.Partitions) > 0 {
			if err := printTable(os.Stdout, lagRows(g.Partitions)); err != nil {
				return err
			}
		}
	}
	if detailed {
		return nil
	}
	return printTable(os.Stdout, rows)
}

func orEmpty(n *int64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatInt(*n, 10)
}

// lags returns groups with the lag of each partition that has a committed offset or a member.
func (cl *cluster) lags(ctx context.Context, names ...string) (groups []groupDescription, missing, err error) {
	groups, missing, err = cl.describeGroups(ctx, names...)
	if err != nil || len(groups) == 0 {
		return groups, missing, err
	}
	names = names[:0:0]
	for _, g := range groups {
		names = append(names, g.Name)
	}
	fetched, _ := retryUntilReady(ctx, cl, func() (kadm.FetchOffsetsResponses, error) {
		fetched := cl.FetchManyOffsets(ctx, names...)
		return fetched, groupsError(fetched, func(r kadm.FetchOffsetsResponse) (string, error) { return r.Group, r.Err })
	})
	for i := range groups {
		if err := fetched[groups[i].Name].Err; err != nil {
			groups[i].fail(err)
		}
	}
	if groups[0].err != nil && len(groups) == 1 {
		return nil, nil, fmt.Errorf("group %q: %w", groups[0].Name, groups[0].err)
	}
	topics := fetched.CommittedPartitions()
	for _, g := range groups {
		for _, m := range g.Members {
			for _, t := range m.Assignment {
				topics.Add(t.Topic)
			}
		}
	}
	all, err := cl.bounds(ctx, topics.Topics()...)
	if err != nil {
		return nil, nil, err
	}
	for i := range groups {
		groups[i].Partitions = partitionLags(groups[i].Members, fetched[groups[i].Name].Fetched, all)
		groups[i].Lag, _ = sumLag(groups[i].Partitions)
	}
	return groups, missing, nil
}

// partitionLags computes the lags from the committed offsets and the bounds of the partitions.
func partitionLags(members []groupMember, committed kadm.OffsetResponses, all partitions[bounds]) []partitionLag {
	lags := partitions[*partitionLag]{}
	at := func(topic string, partition int32) *partitionLag {
		if lags[topic][partition] == nil {
			lags.set(topic, partition, &partitionLag{Topic: topic, Partition: partition})
		}
		return lags[topic][partition]
	}
	for _, m := range members {
		for _, t := range m.Assignment {
			for _, partition := range t.Partitions {
				p := at(t.Topic, partition)
				p.MemberID, p.member = m.ID, m.displayName()
			}
		}
	}
	committed.Each(func(o kadm.OffsetResponse) {
		p := at(o.Topic, o.Partition)
		if o.Err != nil {
			p.Note = o.Err.Error()
		} else if o.At >= 0 {
			p.Committed, p.Metadata = &o.At, o.Metadata
		}
	})
	sorted := []partitionLag{}
	for topic, ofTopic := range lags {
		for partition, p := range ofTopic {
			b, ok := all[topic][partition]
			switch {
			case !ok && all[topic] == nil:
				p.Note = "the topic does not exist any more"
			case !ok:
				p.Note = "the partition does not exist any more"
			case b.err != nil:
				p.Note = b.err.Error()
			default:
				p.compare(b)
			}
			sorted = append(sorted, *p)
		}
	}
	slices.SortFunc(sorted, func(a, b partitionLag) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return sorted
}

func (p *partitionLag) compare(b bounds) {
	p.Start, p.End = &b.start, &b.end
	if p.Committed == nil {
		return
	}
	lag := max(0, b.end-*p.Committed)
	p.Lag = &lag
	switch {
	case *p.Committed < b.start:
		p.Note = fmt.Sprintf("deleted without being read: %s", counted(int(b.start-*p.Committed), "offset"))
	case *p.Committed > b.end:
		p.Note = "the committed offset is after the end"
	}
}

// sumLag returns the sum and the largest value of the lags, or nil if no partition has a committed
// offset.
func sumLag(partitions []partitionLag) (sum, furthest *int64) {
	for _, p := range partitions {
		if p.Lag == nil {
			continue
		}
		if sum == nil {
			sum, furthest = new(int64), new(int64)
		}
		*sum += *p.Lag
		*furthest = max(*furthest, *p.Lag)
	}
	return sum, furthest
}
