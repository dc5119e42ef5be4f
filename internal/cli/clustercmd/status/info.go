// Package status has the sub-commands of cluster that only show its state.
package status

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/ops"
)

type (
	brokerRow struct {
		ID           int32    `json:"id"`
		Host         string   `json:"host"`
		Port         int32    `json:"port"`
		Rack         *string  `json:"rack"`
		Controller   bool     `json:"controller"`
		Fenced       bool     `json:"fenced"`
		Cordoned     bool     `json:"cordoned"` // the broker gets no new replicas
		CordonedDirs []string `json:"cordoned_dirs"`
		Leads        int      `json:"leads"`    // number of partitions
		Replicas     int      `json:"replicas"` // number of partitions with a replica here
		Size         *int64   `json:"size_bytes"`
		Reachable    bool     `json:"reachable"` // the broker has responded; fenced brokers are not asked
		Speaks       *string  `json:"speaks"`    // the Kafka release with the same APIs, or null
	}
	clusterInfo struct {
		Schema      string                   `json:"schema"`
		ClusterID   string                   `json:"cluster_id"`
		Controller  int32                    `json:"controller"` // the leader of the metadata quorum, or -1
		Quorum      *client.QuorumState      `json:"quorum"`
		Speaks      *string                  `json:"speaks"`
		APIs        int                      `json:"apis"`
		Features    map[string]int16         `json:"features"`
		Brokers     []brokerRow              `json:"brokers"`
		Controllers []client.ControllerState `json:"controllers"` // members of the quorum that are not brokers
		Topics      int                      `json:"topics"`
		Internal    int                      `json:"internal_topics"`
		Partitions  int                      `json:"partitions"`
		Groups      *int                     `json:"groups"`
		Health      *health                  `json:"health"`
	}
)

// NewInfo returns the command cluster info.
func NewInfo() *cobra.Command {
	c := &cobra.Command{
		Use:   "info",
		Short: "Show brokers, controller, totals and health",
		Long: `The controller is the leader of the metadata quorum. LEADS and REPLICAS are numbers of partitions. SIZE is the size of all logs
on the disks of the broker, without records that are only in a bucket. A second table has the nodes with only the controller role.
The exit code is that of millrace cluster health.`,
		Example: `  millrace cluster info
  millrace cluster info -b kafka-1:9092,kafka-2:9092
  millrace cluster info -o json | jq .quorum`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	c.RunE = flags.WithCluster(func(c *cobra.Command, _ []string, cl *client.Cluster) error {
		info, err := describeCluster(c.Context(), cl)
		if err != nil {
			return err
		}
		if err := info.print(*output); err != nil {
			return err
		}
		return info.Health.err
	})
	return c
}

func describeCluster(ctx context.Context, cl *client.Cluster) (*clusterInfo, error) {
	s, err := ops.Read(ctx, cl)
	if err != nil {
		return nil, err
	}
	m, err := cl.MetadataWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	info := &clusterInfo{Schema: "millrace.cluster.info/v1", ClusterID: s.ClusterID, Controller: m.Controller,
		Quorum: s.Quorum, Features: s.Features, Brokers: []brokerRow{}, Controllers: client.EmptyIfNil(s.Controllers),
		Partitions: len(s.Partitions), Health: healthOf(s)}
	switch {
	case s.QuorumErr != nil, s.Gaps.Quorum != nil && len(s.Nodes) > 1:
		info.Controller = -1
	case s.Quorum != nil:
		// The metadata of a broker can contain any broker as controller.
		info.Controller = s.Quorum.Leader
	}
	for _, t := range m.Topics {
		if t.IsInternal {
			info.Internal++
		} else {
			info.Topics++
		}
	}
	leads, replicas := map[int32]int{}, map[int32]int{}
	for i := range s.Partitions {
		leads[s.Partitions[i].Leader]++
		for _, id := range s.Partitions[i].Replicas {
			replicas[id]++
		}
	}
	for _, b := range s.Nodes {
		row := brokerRow{
			ID: b.ID, Host: b.Host, Port: b.Port, Controller: b.ID == info.Controller, Fenced: b.Fenced, Leads: leads[b.ID], Replicas: replicas[b.ID],
			Reachable: b.Up, Speaks: b.Release, Cordoned: b.Cordoned, CordonedDirs: b.CordonedPaths(),
		}
		if b.Rack != "" {
			row.Rack = &b.Rack
		}
		if b.Described {
			row.Size = new(b.Bytes())
		}
		info.Brokers = append(info.Brokers, row)
		if b.APIs > 0 {
			info.Speaks, info.APIs = b.Release, b.APIs
		}
	}
	if groups, err := groupinfo.List(ctx, cl); err == nil {
		info.Groups = new(len(groups))
	}
	return info, nil
}

func (i *clusterInfo) print(output string) error {
	if output == "json" {
		return cli.PrintJSON(os.Stdout, i)
	}
	groups := "groups unknown"
	if i.Groups != nil {
		groups = cli.Counted(*i.Groups, "group")
	}
	speaks := cli.Counted(i.APIs, "API")
	if i.Speaks != nil {
		speaks += ", as Kafka " + *i.Speaks
	}
	for _, name := range slices.Sorted(maps.Keys(i.Features)) {
		feature := fmt.Sprintf("%s %d", name, i.Features[name])
		if line := speaks[strings.LastIndexByte(speaks, '\n')+1:]; len(line)+len(feature) > 96 {
			speaks += ",\n            " + feature
		} else {
			speaks += ", " + feature
		}
	}
	controller := "none"
	switch {
	case i.Quorum != nil:
		controller = i.Quorum.Sentence()
	case i.Controller >= 0:
		controller = fmt.Sprint(i.Controller)
	}
	if _, err := fmt.Printf("cluster     %s\ncontroller  %s\nprotocol    %s\ncontent     %s and %d internal, %s, %s\nhealth      %s\n\n",
		i.ClusterID, controller, speaks, cli.Counted(i.Topics, "topic"), i.Internal, cli.Counted(i.Partitions,
			"partition"), groups, i.Health.sentence); err != nil {
		return err
	}
	rows := [][]string{{"BROKER", "ADDRESS", "RACK", "LEADS", "REPLICAS", "SIZE", "ROLE"}}
	for _, b := range i.Brokers {
		rack, size := "-", "-"
		if b.Rack != nil {
			rack = *b.Rack
		}
		if b.Size != nil {
			size = cli.SizeOf(*b.Size)
		}
		var role []string
		for word, is := range map[string]bool{"controller": b.Controller, "fenced": b.Fenced, "unreachable": !b.Reachable && !b.Fenced} {
			if is {
				role = append(role, word)
			}
		}
		slices.Sort(role)
		if b.Cordoned {
			role = append(role, "cordoned")
		} else if len(b.CordonedDirs) > 0 {
			role = append(role, cli.Counted(len(b.CordonedDirs), "disk")+" cordoned")
		}
		rows = append(rows,
			[]string{fmt.Sprint(b.ID), fmt.Sprintf("%s:%d", b.Host, b.Port), rack, fmt.Sprint(b.Leads), fmt.Sprint(b.Replicas), size, strings.Join(role, ", ")})
	}
	if err := cli.PrintTable(os.Stdout, rows); err != nil || len(i.Controllers) == 0 {
		return err
	}
	rows = [][]string{{"CONTROLLER", "ADDRESS", "ROLE", "STATE", "LAG"}}
	for _, c := range i.Controllers {
		state := "down"
		if c.Up {
			state = "up"
		}
		rows = append(rows, []string{fmt.Sprint(c.ID), cmp.Or(c.Address, "-"), c.Role(), state, fmt.Sprint(c.Lag)})
	}
	if _, err := fmt.Println(); err != nil {
		return err
	}
	return cli.PrintTable(os.Stdout, rows)
}
