package status

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/observe"
)

type eventsDocument struct {
	Schema        string     `json:"schema"`
	Events        []eventRow `json:"events"` // events, the oldest first
	More          int        `json:"more"`   // earlier events beyond --limit
	CompleteSince time.Time  `json:"complete_since"`
	Silent        []int32    `json:"silent_nodes"`
	Unable        []int32    `json:"unsupported_nodes"` // nodes of a release without events
	Restricted    bool       `json:"restricted"`        // the user may not see all events
}

type eventRow struct {
	events.Event
	Sentence string `json:"sentence"`
}

// eventsCommand has the flags of cluster events.
type eventsCommand struct {
	filter events.Filter
	limit  int
	output *string
}

// NewEvents returns the command cluster events.
func NewEvents() *cobra.Command {
	c := &cobra.Command{
		Use:   "events [--since 1h] [--group GROUP] [--topic TOPIC] [--kind KIND] [--watch]",
		Short: "List what has happened in the cluster, why, and which client has caused it",
		Long: `Each node keeps its newest events in memory, and writes each of them to its log: members that join or leave a group,
rebalances, moved offsets, changes of topics, settings, ACLs and users, deleted records, refused batches, fenced producers, and
changes of brokers and leaders. The command lists those of all nodes, the oldest first, and says from when the list is complete.
Equal events within a minute are one line with a count.

It exits with 1 if a node is missing from the list, and with 6 if you may not describe all that you ask for. docs/events.md
explains the kinds.`,
		Example: `  millrace cluster events --since 1h --topic payments
  millrace cluster events --group billing --watch
  millrace cluster events --kind administration --user deploy
  millrace cluster events --kind topic-deleted -o json | jq '.events[].principal'`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	e := &eventsCommand{output: cli.AddOutput(c, "text", "json")}
	f := &e.filter
	cli.AddDuration(c, &f.Since, "since", 0, "list only events of this time; 0 means all that the nodes have")
	c.Flags().StringVar(&f.Group, "group", "", "list only events of this group")
	c.Flags().StringVar(&f.Topic, "topic", "", "list only events of this topic")
	c.Flags().StringVar(&f.Client, "client", "", "list only events of clients whose id contains this text, or that have this IP address")
	c.Flags().StringVar(&f.User, "user", "", "list only events that this user has caused, such as alice or User:alice")
	c.Flags().StringSliceVar(&f.Kinds, "kind", nil, "list only these kinds, such as topic-deleted, or these subjects: "+
		"groups, offsets, administration, records, producers, cluster")
	c.Flags().IntVar(&e.limit, "limit", 200, "most events in the list, the newest ones; 0 means all")
	watching := c.Flags().BoolP("watch", "w", false, "keep printing new events; JSON has one document in each line")
	watch := cli.AddWatch(c, time.Second, "with --watch, end after this many updates; 0 means never")
	cli.CompleteFlag(c, "kind", cli.CompleteOneOf(events.KindNames()...))
	cli.CompleteNoFiles(c, "since", "group", "topic", "client", "user", "limit")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := e.check(); err != nil {
			return cli.Usage(c, err)
		}
		if err := watch.Check(c); err != nil {
			return err
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		observer := cl.Observer()
		defer observer.Close()
		feed := observer.EventFeed(*f)
		got, err := feed.Next(c.Context())
		if err != nil {
			return err
		}
		if err := e.printFirst(got, *watching); err != nil {
			return err
		}
		if *watching {
			return e.follow(c.Context(), feed, watch, incompleteEvents(got))
		}
		return incompleteEvents(got)
	}
	return c
}

func (e *eventsCommand) check() error {
	f := &e.filter
	for _, kind := range f.Kinds {
		if !slices.Contains(events.KindNames(), kind) {
			return fmt.Errorf("--kind %s: expected one of %s", cli.Printable(kind), strings.Join(events.KindNames(), ", "))
		}
	}
	slices.Sort(f.Kinds)
	f.Kinds = slices.Compact(f.Kinds)
	switch {
	case f.Since < 0:
		return fmt.Errorf("--since %s: must not be negative", f.Since)
	case e.limit < 0:
		return fmt.Errorf("--limit %d: must not be negative", e.limit)
	case !f.Valid():
		return fmt.Errorf("a name in --group, --topic, --client or --user may have at most %s", text.Size(events.MaxFilterName))
	}
	return nil
}

// printFirst prints the newest events of the first response, and says what the list covers.
func (e *eventsCommand) printFirst(got *observe.Events, watching bool) error {
	more := 0
	if e.limit > 0 {
		more = max(len(got.List)-e.limit, 0)
	}
	if err := e.print(got, got.List[more:], more, watching); err != nil || *e.output == "json" {
		return err
	}
	if len(got.List) == 0 && !watching {
		fmt.Println("no events")
	}
	if more > 0 {
		cli.Tell("note: %s not shown; --limit 0 lists all", text.Counted(more, "earlier event"))
	}
	subject := "the list is"
	if incompleteEvents(got) != nil {
		subject = "the part that is shown is"
	}
	if slices.ContainsFunc(got.List, func(e events.Event) bool { return e.Omitted }) {
		cli.Tell("note: events may be missing until %s, because a node had too many and has only counted some", cli.EventTime(got.CompleteSince))
		return nil
	}
	cli.Tell("note: %s complete since %s; the logs of the nodes have earlier events", subject, cli.EventTime(got.CompleteSince))
	return nil
}

func (e *eventsCommand) print(got *observe.Events, list []events.Event, more int, watching bool) error {
	if *e.output != "json" {
		_, err := os.Stdout.WriteString(cli.EventLines(list))
		return err
	}
	d := &eventsDocument{Schema: "millrace.cluster.events/v1", Events: []eventRow{}, More: more, CompleteSince: got.CompleteSince,
		Silent: append([]int32{}, got.Silent...), Unable: append([]int32{}, got.Unable...), Restricted: got.Denied}
	for i := range list {
		d.Events = append(d.Events, eventRow{list[i], list[i].Text()})
	}
	if !watching {
		return cli.PrintJSON(os.Stdout, d)
	}
	line, err := json.Marshal(d)
	if err == nil {
		_, err = os.Stdout.Write(append(cli.Visible(line), '\n'))
	}
	return err
}

// follow prints further events until the user ends it. problem is that of the first update.
func (e *eventsCommand) follow(ctx context.Context, feed *client.EventFeed, watch *cli.Watch, problem error) error {
	told := ""
	tick := time.NewTicker(watch.Interval)
	defer tick.Stop()
	for n := 1; n != watch.Count; n++ {
		if problem == nil {
			told = ""
		} else if message := cli.Explain(problem).Message; message != told {
			cli.Tell("note: %s", message)
			told = message
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		got, err := feed.Next(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			problem = err
			continue
		}
		problem = incompleteEvents(got)
		if len(got.List) > 0 {
			if err := e.print(got, got.List, 0, true); err != nil {
				return err
			}
		}
	}
	return problem
}

// incompleteEvents returns the error for a list that lacks the events of some nodes or objects, or
// nil.
func incompleteEvents(got *observe.Events) error {
	gaps := client.EventGaps(got)
	exit, hint := cli.ExitFailed, "millrace cluster health shows the state of the nodes, and their logs have their events"
	if got.Denied {
		gaps = append(gaps, "you may not describe the cluster, or some of the groups, topics and transactional ids")
		exit, hint = cli.ExitDenied, "name your own objects with --group or --topic, or ask for the ACLs in docs/events.md"
	}
	if len(gaps) == 0 {
		return nil
	}
	return cli.NewFailure(exit, "incomplete", "the list is incomplete: "+strings.Join(gaps, "; "), hint)
}
