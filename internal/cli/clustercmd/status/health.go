package status

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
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
                  it cannot use its changed listeners, or its keytab
  log directory   it has failed, is full, or has a damaged partition
  partition       it is offline: it has no leader
                  it is under min ISR: it has too few in-sync replicas for acks=all
                  it is under-replicated: a replica is not in sync, or its leader cannot send it the log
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
		state, err := ops.Read(c.Context(), cl)
		if err != nil {
			return err
		}
		h := healthOf(state)
		if *output == "json" {
			err = cli.PrintJSON(os.Stdout, struct {
				Schema string `json:"schema"`
				*health
			}{"millrace.cluster.health/v1", h})
		} else if h.Healthy {
			nodes := cli.Counted(len(state.Nodes), "broker")
			if n := len(slices.DeleteFunc(state.Controllers, func(c client.ControllerState) bool { return !c.Up })); n > 0 {
				nodes += ", " + cli.Counted(n, "controller")
			}
			_, err = fmt.Printf("healthy: %s; %s, %s\n", h.sentence, nodes, cli.Counted(len(state.Partitions), "partition"))
			if h.RecordsCheckedAt != nil {
				cli.Tell("all records were last checked at %s", h.RecordsCheckedAt.Local().Format(time.DateTime))
			}
			for _, note := range h.Notes {
				cli.Tell("note: %s", note)
			}
		}
		return errors.Join(err, h.err)
	})
	return c
}

// health is the verdict on a cluster in JSON.
type health struct {
	Healthy bool `json:"healthy"`
	// Controller: the reason why no controller responds, or ""
	Controller      string                 `json:"controller"`
	Unreachable     []int32                `json:"unreachable"` // brokers
	Fenced          []int32                `json:"fenced"`      // brokers without heartbeats
	Behind          []int32                `json:"voters_behind"`
	ControllersDown []int32                `json:"controllers_down"` // voters that are not brokers
	WithoutListener []int32                `json:"without_listener"` // brokers that lack the listener of the command
	Offline         []client.PartitionName `json:"offline"`
	UnderMinISR     []client.PartitionName `json:"under_min_isr"`
	UnderReplicated []client.PartitionName `json:"under_replicated"`
	Disks           []ops.DiskProblem      `json:"log_directories"`
	Bucket          []observe.Finding      `json:"bucket"` // problems of tiered storage
	// Quorum: how the voters differ from the settings, or are too few for a cluster of this size
	Quorum []string `json:"quorum"`
	Notes  []string `json:"notes"` // weaknesses that do not fail the check
	// Moving and DiskMoves are no problems.
	Moving    []client.Move  `json:"moving"`
	DiskMoves []ops.DiskMove `json:"disk_moves"`
	// Unchecked: what could not be seen; with such an entry the cluster does not count as healthy
	Unchecked []string `json:"unchecked"`
	// Findings has the problems and weaknesses of all checks, with their severities and remedies.
	Findings []ops.Finding `json:"findings,omitempty"`
	// RecordsCheckedAt is the time since which each broker has checked all its records, or null.
	RecordsCheckedAt *time.Time `json:"records_checked_at"`

	sentence string
	err      error
}

func healthOf(s *ops.Snapshot) *health {
	v, partitions := s.Judge(), s.AssessPartitions()
	controllersDown, _ := client.DownControllers(s.Controllers)
	h := &health{
		Healthy:         v.Healthy(),
		Controller:      s.NoController(),
		Unreachable:     client.EmptyIfNil(s.Unreachable()),
		Fenced:          client.EmptyIfNil(s.Fenced()),
		Behind:          cmp.Or(s.Quorum, new(client.QuorumState)).Behind(),
		ControllersDown: client.EmptyIfNil(controllersDown),
		WithoutListener: client.EmptyIfNil(s.Unlisted),
		Offline:         client.EmptyIfNil(partitions.Offline),
		UnderMinISR:     client.EmptyIfNil(partitions.UnderMinISR),
		UnderReplicated: client.EmptyIfNil(partitions.UnderReplicated),
		Disks:           client.EmptyIfNil(s.DiskProblems()),
		Bucket:          client.EmptyIfNil(slices.DeleteFunc(observe.AssessBuckets(s.Buckets), func(f observe.Finding) bool { return !f.Problem })),
		Quorum:          []string{},
		Notes:           client.EmptyIfNil(v.Notes()),
		Moving:          client.EmptyIfNil(partitions.Moving),
		DiskMoves:       client.EmptyIfNil(s.DiskMoves()),
		Unchecked:       client.EmptyIfNil(v.Unchecked()),
		Findings:        v.Findings(),
		sentence:        v.Sentence(),
		err:             v.Err(),
	}
	if at, _ := s.CheckedAt(); !at.IsZero() && len(s.Reported) == len(s.Nodes) {
		h.RecordsCheckedAt = &at
	}
	for _, f := range s.VoterSetFindings() {
		if f.Severity > ops.Weak {
			h.Quorum = append(h.Quorum, f.Text)
		}
	}
	if !h.Healthy {
		return h
	}
	h.sentence = s.AllInSync("all partitions have a leader")
	var names []client.PartitionName
	for _, m := range h.DiskMoves {
		names = append(names, m.PartitionName)
	}
	if names != nil {
		h.sentence += fmt.Sprintf("; %s between disks (%s)", cli.Counted(len(names), "move"), client.FormatPartitions(names))
	}
	return h
}
