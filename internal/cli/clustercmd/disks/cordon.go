package disks

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/ops/drain"
)

func newCordon() *cobra.Command {
	return newCordonChange("cordon", "Keep new replicas away from a log directory",
		`The command adds the directory to cordoned.log.dirs of the node. The directory keeps its replicas, and moves into it are cancelled. A
node with a cordon on all its directories gets no new replicas.`,
		func(ctx context.Context, n *drain.Node, given string) (string, error) {
			dir, err := n.Find(given)
			if err == nil {
				err = n.Cordon(ctx, dir.Path)
			}
			replicas := cli.Counted(drain.LoadsOf(&n.LogDirs)[dir.Path].Replicas, "replica")
			return fmt.Sprintf("%s of node %d is cordoned, and keeps its %s", dir.Path, n.ID, replicas), err
		})
}

func newUncordon() *cobra.Command {
	return newCordonChange("uncordon", "Let a log directory take new replicas again",
		`The command removes the directory from cordoned.log.dirs of the node, also if it has left log.dirs. Other cordons stay. A cordon of
the configuration file is overridden, also after a restart. millrace cluster rebalance then gives the directory its share of replicas.`,
		func(ctx context.Context, n *drain.Node, given string) (string, error) {
			dir, err := n.FindCordoned(ctx, given)
			if err != nil {
				return "", err
			}
			return fmt.Sprintf("%s of node %d is not cordoned", dir, n.ID), n.Uncordon(ctx, dir)
		})
}

// newCordonChange returns a command whose change returns the line for the user.
func newCordonChange(name, short, long string, change func(ctx context.Context, n *drain.Node, given string) (string, error)) *cobra.Command {
	example := "  millrace cluster disk " + name + " 2 /disk2/data"
	c := &cobra.Command{Use: name + " ID DIRECTORY", Short: short, Long: long, Example: example + "\n" + example + " -o json | jq .cordoned_dirs"}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	withNode(c, flags, func(ctx context.Context, n *drain.Node, given string) error {
		line, err := change(ctx, n, given)
		if err != nil {
			return err
		}
		if n.Cordoned {
			cli.Tell("note: node %d has no working log directory without a cordon, so it gets no new replicas", n.ID)
		}
		if *output != "json" {
			return cli.PrintLine(line)
		}
		return cli.PrintJSON(os.Stdout, struct {
			Schema   string   `json:"schema"`
			Node     int32    `json:"node"`
			Cordoned []string `json:"cordoned_dirs"`
		}{"millrace.cluster.disk." + name + "/v1", n.ID, n.CordonedPaths()})
	})
	return c
}
