package disks

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/drain"
)

type (
	listDocument struct {
		Schema string    `json:"schema"`
		Disks  []diskRow `json:"disks"`
		Down   []int32   `json:"down"` // nodes whose disks are missing
	}
	diskRow struct {
		Node     int32  `json:"node"`
		Path     string `json:"path"`
		Replicas int    `json:"replicas"`
		Size     int64  `json:"size_bytes"`
		Free     *int64 `json:"free_bytes"`
		Cordoned bool   `json:"cordoned"`
		Failed   bool   `json:"failed"`
		Full     bool   `json:"full"`
		Metadata *bool  `json:"metadata_log"` // null if the node does not tell
	}
)

func newList() *cobra.Command {
	c := &cobra.Command{
		Use:   "list",
		Short: "List the log directories with their replicas, free space and cordons",
		Long: `SIZE is that of the replicas in the directory, and FREE the space of its volume. A separate metadata.log.dir is not listed. The exit
code is 1 if a node is down.`,
		Example: "  millrace cluster disk list\n  millrace cluster disk list -o json | jq '.disks[] | select(.cordoned)'",
		Args:    cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	c.RunE = flags.WithCluster(func(c *cobra.Command, _ []string, cl *client.Cluster) error {
		d, err := list(c.Context(), cl)
		if err != nil {
			return err
		}
		var incomplete error
		if len(d.Down) > 0 {
			incomplete = cli.NewFailure(cli.ExitFailed, "broker_away", fmt.Sprintf("the list lacks node %s, which is down", cli.JoinNumbers(d.Down)), "")
		}
		if *output == "json" {
			return cmp.Or(cli.PrintJSON(os.Stdout, d), incomplete)
		}
		return cmp.Or(cli.PrintTable(os.Stdout, d.rows()), incomplete)
	})
	return c
}

func list(ctx context.Context, cl *client.Cluster) (*listDocument, error) {
	s, err := ops.SurveyNodes(ctx, cl)
	if err != nil {
		return nil, err
	}
	reported, _ := drain.ReportedDirectories(ctx, cl) // without it the place of the metadata log is unknown
	d := &listDocument{Schema: "millrace.cluster.disk.list/v1", Disks: []diskRow{}, Down: []int32{}}
	for _, n := range s.Nodes {
		if !n.Up {
			d.Down = append(d.Down, n.ID)
		}
		loads := drain.LoadsOf(&n.LogDirs)
		for _, dir := range n.All {
			row := diskRow{Node: n.ID, Path: dir.Path, Replicas: loads[dir.Path].Replicas, Size: loads[dir.Path].Bytes,
				Cordoned: dir.Cordoned, Failed: dir.Failed, Full: n.Full[dir.Path]}
			if dir.Total > 0 {
				row.Free = new(dir.Free)
			}
			if at := slices.IndexFunc(reported[n.ID], func(r observe.Directory) bool { return r.Path == dir.Path }); at >= 0 {
				row.Metadata = new(reported[n.ID][at].Metadata)
			}
			d.Disks = append(d.Disks, row)
		}
	}
	return d, nil
}

func (d *listDocument) rows() [][]string {
	rows := [][]string{{"NODE", "DIRECTORY", "REPLICAS", "SIZE", "FREE", "STATE"}}
	for _, r := range d.Disks {
		var state []string
		for word, is := range map[string]bool{"cordoned": r.Cordoned, "failed": r.Failed, "full": r.Full, "metadata log": r.Metadata != nil && *r.Metadata} {
			if is {
				state = append(state, word)
			}
		}
		slices.Sort(state)
		replicas := cli.Thousands(int64(r.Replicas))
		size := cli.SizeOf(r.Size)
		free := "-"
		if r.Failed {
			replicas, size = "-", "-"
		} else if r.Free != nil {
			free = cli.SizeOf(*r.Free)
		}
		rows = append(rows, []string{fmt.Sprint(r.Node), r.Path, replicas, size, free, strings.Join(state, ", ")})
	}
	return rows
}
