package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/node/observe"
)

type groupRow struct {
	groupinfo.Summary
	Members  int       `json:"members"`
	Topics   []string  `json:"topics"` // the first three topics
	Progress *progress `json:"progress"`
}

func (c *call) groups() (any, error) {
	report := c.observe(observe.Query{Groups: true, SkipIdle: true, Ages: true})
	listed, missing := groupinfo.List(c.ctx, c.cluster)
	if missing != nil && !client.IsPartial(missing) {
		return nil, missing
	}
	var rows []groupRow
	filter := c.param("filter")
	for _, g := range listed {
		if contains(g.Name, filter) {
			rows = append(rows, rowOfGroup(g, report))
		}
	}
	if len(rows) > listedRows { // abandoned groups must not hide those that work
		rank := func(g groupRow) int { return min(max(g.Members, 0), 1) }
		slices.SortStableFunc(rows, func(a, b groupRow) int { return rank(b) - rank(a) })
	}
	by := c.param("sort")
	if by == "lag" || by == "age" {
		key := func(g groupRow) int64 {
			switch {
			case g.Progress == nil:
				return -1
			case by == "age":
				return int64(g.Progress.Age)
			}
			return g.Progress.Lag
		}
		slices.SortStableFunc(rows, func(a, b groupRow) int { return cmp.Compare(key(b), key(a)) })
	}
	l := listOf(rows)
	gaps := *report
	if report.IdleGroups > 0 {
		c.completeIdleGroups(l.Rows)
	}
	if by != "lag" && by != "age" {
		gaps.IdleGroups = 0 // the rows are complete now; only a sort by lag or age has missed these groups
	}
	l.Problem = cmp.Or(problemOf(missing, c.console.hint), gapsOf(&gaps))
	return l, nil
}

func rowOfGroup(g groupinfo.Summary, report *observe.Report) groupRow {
	row := groupRow{Summary: g, Members: -1, Topics: []string{}, Progress: progressIn(report, g.Name)}
	if o := groupIn(report, g.Name); o != nil {
		row.Members = o.Members
		for _, t := range o.Topics[:min(len(o.Topics), 3)] {
			row.Topics = append(row.Topics, t.Topic)
		}
	}
	return row
}

// completeIdleGroups fills in the rows that the report of all groups has left out.
func (c *call) completeIdleGroups(rows []groupRow) {
	var names []string
	for _, row := range rows {
		if row.Members < 0 {
			names = append(names, row.Name)
		}
	}
	if names == nil {
		return
	}
	report := c.observe(observe.Query{Groups: true, GroupNames: names, Ages: true})
	for i := range rows {
		if rows[i].Members < 0 {
			rows[i] = rowOfGroup(rows[i].Summary, report)
		}
	}
}

// groupPage is one group of any type.
type groupPage struct {
	groupinfo.Summary
	Assignor   string                 `json:"assignor"`
	Lag        *int64                 `json:"lag"`
	Progress   *progress              `json:"progress"`
	Topics     []string               `json:"topics"`
	History    []lagHistory           `json:"history"`
	Members    list[groupinfo.Member] `json:"members"`
	Partitions list[lagRow]           `json:"partitions"`
}

type lagHistory struct {
	Topic  string             `json:"topic"`
	Points []observe.LagPoint `json:"points"`
}

type lagRow struct {
	groupinfo.PartitionLag
	Reader string        `json:"reader"`
	Age    time.Duration `json:"age_ns"` // age of the oldest unread record; -1: unknown
}

// chartedTopics is the number of lines in the chart of a group.
const chartedTopics = 5

func (c *call) group() (any, error) {
	name := c.param("group")
	described, _, err := groupinfo.Lags(c.ctx, c.cluster, name)
	if err != nil {
		return nil, err
	}
	g := described[0]
	report := c.observe(observe.Query{Groups: true, GroupNames: []string{name}, Ages: true, History: true})
	slices.SortFunc(g.Members, func(a, b groupinfo.Member) int {
		return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.ID, b.ID))
	})
	page := groupPage{Summary: g.Summary, Assignor: g.Assignor, Progress: progressIn(report, name),
		Topics: []string{}, History: []lagHistory{}, Members: listOf(g.Members)}
	known := client.Partitions[observe.Committed]{}
	for _, observed := range report.Groups {
		for _, t := range observed.Topics {
			if len(page.History) < chartedTopics && len(t.History) > 0 {
				page.History = append(page.History, lagHistory{t.Topic, t.History})
			}
			for _, p := range t.Partitions {
				known.Set(t.Topic, p.Partition, p)
			}
		}
	}
	var rows []lagRow
	for _, p := range g.Partitions {
		row := lagRow{p, p.Member, -1}
		if k, ok := known[p.Topic][p.Partition]; ok && k.Lag >= 0 {
			row.Age = k.Age
			if g.Type != groupinfo.Share && p.Note == "" { // offset, lag and age should be of one moment
				row.Committed = &k.Offset
				row.End = new(k.Offset + k.Lag)
				row.Lag = &k.Lag
			}
		}
		if row.Lag != nil {
			page.Lag = new(*cmp.Or(page.Lag, new(int64)) + *row.Lag)
		}
		rows, page.Topics = append(rows, row), append(page.Topics, p.Topic)
	}
	if len(rows) > listedRows { // the rows that are shown should be those with a lag
		lag := func(r lagRow) int64 { return *cmp.Or(r.Lag, new(int64)) }
		slices.SortStableFunc(rows, func(a, b lagRow) int { return cmp.Compare(lag(b), lag(a)) })
	}
	page.Topics, page.Partitions = slices.Compact(page.Topics), listOf(rows)
	return page, nil
}

// move is one row in the plan of a reset.
type move struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      offset `json:"from"`
	To        offset `json:"to"`
	Note      string `json:"note"`
}

// resetPlan has the new offsets of a group. The page shows it, and sends it back unchanged.
type resetPlan struct {
	Group   string `json:"group"`
	Moves   []move `json:"moves"`
	Refusal string `json:"refusal"` // the reason why the plan cannot be applied now, or ""
}

// positions returns a group with its offsets, and the reason why they cannot be changed now.
func (c *call) positions(name string) (g groupinfo.Description, at client.Partitions[int64], refusal string, err error) {
	described, _, err := groupinfo.Describe(c.ctx, c.cluster, name)
	if err != nil {
		return g, nil, "", err
	}
	if g = described[0]; len(g.Members) > 0 {
		refusal = fmt.Sprintf("The group has %s, such as %s. Stop them before a reset.", text.Counted(len(g.Members), "member"), g.Members[0].DisplayName())
	}
	at, err = groupinfo.Positions(c.ctx, c.cluster, g.Summary)
	return g, at, refusal, err
}

func (c *call) planReset() (any, error) {
	g, committed, refusal, err := c.positions(c.param("group"))
	if err != nil {
		return nil, err
	}
	if topic := c.param("topic"); topic != "" {
		maps.DeleteFunc(committed, func(name string, _ map[int32]int64) bool { return name != topic })
	}
	topics := slices.Sorted(maps.Keys(committed))
	bounds, err := c.cluster.Bounds(c.ctx, topics...)
	if err != nil {
		return nil, err
	}
	targets, err := c.resolve(c.param("to"), bounds)
	if err != nil {
		return nil, err
	}
	plan := resetPlan{Group: g.Name, Refusal: refusal}
	for _, topic := range topics {
		for _, partition := range slices.Sorted(maps.Keys(committed[topic])) {
			b, ok := bounds[topic][partition]
			if !ok {
				continue // the topic was deleted
			}
			if b.Err != nil {
				return nil, fmt.Errorf("%s partition %d cannot be moved: %w", topic, partition, b.Err)
			}
			to, note := b.Clamp(targets[topic][partition])
			plan.Moves = append(plan.Moves, move{topic, partition, offset(committed[topic][partition]), offset(to), note})
		}
	}
	if len(plan.Moves) == 0 {
		return nil, conflict("no_committed_offset", "the group has no committed offset to move", "millrace group seek --topic sets the first ones")
	}
	return plan, nil
}

// applyReset stores the offsets of a plan, unless the group has moved since the plan was made.
func (c *call) applyReset() (any, error) {
	var plan resetPlan
	if err := c.body(&plan); err != nil {
		return nil, err
	}
	g, committed, refusal, err := c.positions(plan.Group)
	if err != nil {
		return nil, err
	}
	if refusal != "" {
		return nil, conflict("non_empty_group", refusal, "")
	}
	var offsets kadm.Offsets
	for _, m := range plan.Moves {
		if at, ok := committed[m.Topic][m.Partition]; !ok || at != int64(m.From) {
			return nil, conflict("stale_plan", "nothing was moved, because the offsets of the group have changed", "show the plan again")
		}
		offsets.AddOffset(m.Topic, m.Partition, int64(m.To), -1)
	}
	if g.Type == groupinfo.Share {
		results, err := groupinfo.SetStartOffsets(c.ctx, c.cluster, g.Name, offsets)
		return struct{}{}, cmp.Or(err, results.Error())
	}
	results, err := c.cluster.CommitOffsets(c.ctx, g.Name, offsets)
	if err = cmp.Or(err, results.Error()); errors.Is(err, kerr.UnknownMemberID) {
		return nil, conflict("non_empty_group", "a member has joined the group meanwhile", "stop its consumers and try again")
	}
	return struct{}{}, err
}
