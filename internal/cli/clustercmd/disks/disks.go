// Package disks has the command cluster disk, which lists, cordons and empties the log directories of
// running nodes.
package disks

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/copying"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/drain"
)

// New returns the command disk.
func New() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "disk",
		Short: "List, cordon and empty the log directories of nodes",
		Example: `  millrace cluster disk list
  millrace cluster disk cordon 2 /disk2/data
  millrace cluster disk drain 2 /disk2/data --throttle 50MB/s`,
	}, newList(), newCordon(), newUncordon(), newDrain())
}

// withNode gives a command the arguments ID and DIRECTORY, and runs it with that node.
func withNode(c *cobra.Command, flags *connect.Flags, run func(ctx context.Context, n *drain.Node, directory string) error) {
	c.Args, c.ValidArgsFunction = cli.Needs("ID", "DIRECTORY"), connect.Complete(nodeOrDirectory)
	c.RunE = func(c *cobra.Command, args []string) error {
		id, err := strconv.ParseInt(args[0], 10, 32)
		if err != nil || id < 0 {
			return cli.Usage(c, fmt.Errorf("%q is not the id of a node; millrace cluster disk list shows the ids", args[0]))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		n, err := drain.FindNode(c.Context(), cl, int32(id), copying.Display())
		if err != nil {
			return err
		}
		return run(c.Context(), n, strings.TrimSpace(args[1]))
	}
}

func nodeOrDirectory(ctx context.Context, cl *client.Cluster, args []string, word string) []string {
	if len(args) == 0 {
		return connect.EveryBroker(ctx, cl, args, word)
	}
	id, err := strconv.ParseInt(args[0], 10, 32)
	if err != nil || len(args) > 1 {
		return nil
	}
	dirs, _ := ops.DescribeDirs(ctx, cl, int32(id), nil) // after an error the list is empty
	return drain.PathsOf(dirs.All)
}
