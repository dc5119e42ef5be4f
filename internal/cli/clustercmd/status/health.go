package status

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clusterinfo"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

// NewHealth returns the command cluster health.
func NewHealth() *cobra.Command {
	c := &cobra.Command{
		Use:   "health",
		Short: "Check the controller, brokers, disks and replicas of a cluster",
		Long: `The exit code is 3 if a check fails. The message lists each problem with the brokers or partitions. The checks fail in these
cases:

  controller      no controller responds, a separate controller with a vote is down, or a voter of the metadata quorum is behind
  voters          a node that controller.quorum.voters names lacks its vote, or fewer than three of three or more nodes vote
  broker          it cannot be reached, lacks the listener of -b, or is fenced: its heartbeats are missing
  log directory   it has failed, is full, or has a damaged partition
  partition       it is offline: it has no leader
                  it is under min ISR: it has too few in-sync replicas for acks=all
                  it is under-replicated: a replica is not in sync
  bucket          it fails, or a node of a cluster with tiered topics lacks it or has another one
                  uploads have stalled for five minutes, a read has met a lost object, or the segments are at their limit

The new replicas of a move need not be in sync; the command names the move.

` + cli.GapsHelp,
		Example: `  millrace cluster health
  millrace cluster health -b kafka-1:9092,kafka-2:9092 || send-alert
  millrace cluster health -o json | jq .under_replicated`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	c.RunE = flags.WithCluster(func(c *cobra.Command, _ []string, cl *client.Cluster) error {
		state, err := clusterinfo.Read(c.Context(), cl)
		if err != nil {
			return err
		}
		h := state.Health()
		if *output == "json" {
			err = cli.PrintJSON(os.Stdout, struct {
				Schema string `json:"schema"`
				clusterinfo.Health
			}{"millrace.cluster.health/v1", h})
		} else if h.Healthy {
			nodes := cli.Counted(len(state.Brokers), "broker")
			if n := len(slices.DeleteFunc(state.Controllers, func(c client.ControllerState) bool { return !c.Up })); n > 0 {
				nodes += ", " + cli.Counted(n, "controller")
			}
			_, err = fmt.Printf("healthy: %s; %s, %s\n", h.Sentence(), nodes, cli.Counted(len(state.Partitions), "partition"))
			for _, note := range h.Notes {
				cli.Tell("note: %s", note)
			}
		}
		return errors.Join(err, h.Failure())
	})
	return c
}
