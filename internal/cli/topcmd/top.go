// Package topcmd has the command top, which shows a cluster live.
package topcmd

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/recorder"
)

// slowFor is the time for which a slow request is shown.
const slowFor = 5 * time.Minute

// New returns the command top.
func New() *cobra.Command {
	c := &cobra.Command{
		Use:   "top [--interval 1s] [--count N]",
		Short: "Show brokers, topics, groups, clients and slow requests live",
		Long: `The view needs 80 columns. It has the busiest topics and clients, the groups that are furthest behind, and the slowest requests
of the last five minutes. Rates and percentiles cover the last interval; the rates of groups cover 30 seconds. FETCH is the time
of a fetch without its wait for records. BUSY is the share of the time in which the event loops work. * marks the controller.
SIZE is that of all replicas on the disks, without records that are only in a bucket.

The section LOAD shows what limits each broker: the cores that it uses of those that it has, the time of its flushes, and its own
work on its busiest disk. DISK BUSY is the share of the time with an operation in flight. With the durability fsync it reaches
100 % at a moderate load, because one flush follows the other; the disk is the limit if the flushes then get slower.

After millrace telemetry on, the section TELEMETRY says for each client whether it, the network or a broker is slow.
millrace telemetry status --help explains its columns.

The key q ends the view. Without a terminal, or with -o json, the command prints once, unless --count is given.`,
		Example: `  millrace top
  millrace top -b kafka-1:9092 --interval 5s
  millrace top -o json | jq .brokers`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	watch := cli.AddWatch(c, time.Second, "end after this many updates; 0 means never")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := watch.Check(c); err != nil {
			return err
		}
		if !c.Flags().Changed("count") && (*output == "json" || !cli.Interactive(os.Stdout)) {
			watch.Count = 1
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		observer := cl.Observer()
		defer observer.Close()
		q := observe.Query{Nodes: true, Topics: true, Clients: true, Groups: true, SkipIdle: true, Ages: true, Slow: true, Telemetry: true, Since: slowFor}
		before, err := observer.Ask(c.Context(), q)
		if err != nil {
			return err
		}
		if clock.Sleep(c.Context(), min(watch.Interval, time.Second)) != nil { // a rate needs two reports
			return c.Context().Err()
		}
		return watch.Run(c.Context(), *output == "text", func(ctx context.Context, height int) (cli.Frame, error) {
			now, err := observer.Ask(ctx, q)
			if err != nil {
				return cli.Frame{Problem: err}, nil
			}
			d := newDocument(before, now)
			d.setControllers(now.Controllers, client.GlanceAtControllers(ctx, cl.Raw, now.Controllers))
			before = now
			if *output == "json" {
				return cli.Frame{Document: d}, nil
			}
			return cli.Frame{Text: d.render(height, height > 0 && cli.UseColours(os.Stdout))}, nil
		})
	}
	return c
}

// document is one update. Rates are per second.
type document struct {
	Schema  string               `json:"schema"`
	At      time.Time            `json:"at"`
	Total   observe.Rate         `json:"total"`
	Brokers []brokerRow          `json:"brokers"`
	Topics  []topicRow           `json:"topics"`  // topics, the busiest first
	Groups  []groupRow           `json:"groups"`  // groups, the worst first
	Clients []observe.ClientRate `json:"clients"` // clients, the busiest first
	Slow    []slowRow            `json:"slow"`    // stalls, the longest first
	Silent  []int32              `json:"silent_brokers"`
	Notes   []string             `json:"notes"`

	Controllers []client.ControllerState `json:"controllers"` // nodes with only the controller role
	Telemetry   []diagnosis.Row          `json:"telemetry"`   // rows, the slowest first
}

type brokerRow struct {
	ID              int32 `json:"id"`
	Controller      bool  `json:"controller"`
	Leaders         int   `json:"leaders"`
	UnderReplicated int   `json:"under_replicated"`
	Offline         int   `json:"offline"`
	Connections     int64 `json:"connections"`
	observe.Rate
	Busy     float64            `json:"busy"`
	Produce  recorder.Quantiles `json:"produce"`
	Fetch    recorder.Quantiles `json:"fetch"`
	DiskFree int64              `json:"disk_free"` // -1: unknown
	// Load is nil if the broker has restarted, or if a broker runs a release up to 0.6.0.
	Load        *observe.LoadRate `json:"load"`
	reportsLoad bool
}

type topicRow struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"` // partitions with a leader
	Size       int64  `json:"size"`       // size of all replicas
	observe.Rate
}

type groupRow struct {
	Name    string `json:"name"`
	Members int    `json:"members"`
	observe.Progress
}

type slowRow struct {
	At       time.Time     `json:"at"`
	Lost     time.Duration `json:"lost_ns"`
	Sentence string        `json:"sentence"`
	Requests int64         `json:"requests"` // slow requests of the stall
}

func newDocument(before, now *observe.Report) *document {
	rates := observe.Between(before, now)
	d := &document{
		Schema: "millrace.top/v1", At: now.At, Total: rates.Total, Brokers: []brokerRow{}, Topics: []topicRow{}, Groups: []groupRow{}, Slow: []slowRow{},
		Clients: append([]observe.ClientRate{}, rates.Clients...), Silent: append([]int32{},
			now.Silent...), Notes: append([]string{}, client.ReportGaps(now)...), Telemetry: append([]diagnosis.Row{}, now.Telemetry...),
	}
	for _, n := range now.Nodes {
		row := brokerRow{ID: n.ID, Controller: n.Controller, Leaders: n.Leaders, UnderReplicated: n.UnderReplicated,
			Offline: n.Offline, Connections: n.Connections, DiskFree: n.DiskFree, reportsLoad: n.Load != nil}
		if r, ok := rates.Nodes[n.ID]; ok {
			row.Rate = r.Rate
			row.Busy = r.Busy
			row.Load = r.Load
			row.Produce = recorder.QuantilesOf(r.Produce)
			row.Fetch = recorder.QuantilesOf(r.Fetch)
		}
		d.Brokers = append(d.Brokers, row)
	}
	for _, t := range now.Topics {
		if strings.HasPrefix(t.Name, "__") {
			continue
		}
		if len(d.Topics) == 0 || d.Topics[len(d.Topics)-1].Name != t.Name {
			d.Topics = append(d.Topics, topicRow{Name: t.Name, Rate: rates.Topics[t.Name]})
		}
		row := &d.Topics[len(d.Topics)-1]
		row.Partitions, row.Size = row.Partitions+t.Leaders, row.Size+t.Size
	}
	slices.SortStableFunc(d.Topics, func(a, b topicRow) int {
		return cmp.Or(cmp.Compare(b.BytesIn+b.BytesOut, a.BytesIn+a.BytesOut), cmp.Compare(b.Size, a.Size))
	})
	for _, g := range now.Groups {
		d.Groups = append(d.Groups, groupRow{g.Name, g.Members, g.Progress()})
	}
	slices.SortStableFunc(d.Groups, func(a, b groupRow) int { return cmp.Or(observe.Worse(b.Trend, a.Trend), cmp.Compare(b.Lag, a.Lag)) })
	for _, s := range observe.Stalls(now.Slow, now.Pauses) {
		d.Slow = append(d.Slow, slowRow{s.At, s.Lost, s.Sentence(), s.Requests})
	}
	return d
}
