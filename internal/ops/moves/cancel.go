package moves

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/diskmove"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
)

// Cancellation says what was cancelled, or would be in a dry run.
type Cancellation struct {
	Applied   bool            `json:"applied"`
	Moves     []Move          `json:"moves"`
	DiskMoves []diskmove.Move `json:"disk_moves"`
	Throttle  bool            `json:"throttle_removed"`
	Cordon    bool            `json:"cordon_removed"`

	Unknown error `json:"-"` // set if moves or a throttle may be left
}

// Cancel cancels all moves in progress, or those away from a leaving node. It removes the
// throttle if no move is left.
func Cancel(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, leaving int32, dryRun bool, report progress.Func) (*Cancellation, error) {
	d := &Cancellation{Applied: !dryRun, Moves: []Move{}, DiskMoves: []diskmove.Move{}}
	others := false
	for _, state := range s.Partitions {
		name := state.PartitionName
		if m, moving := s.Moving[name]; moving && (leaving == NoNode || slices.Contains(m.Removing, leaving)) {
			d.Moves = append(d.Moves, Move{name, without(m.Replicas, m.Adding...), without(m.Replicas, m.Removing...), s.Size(name, m.Replicas)})
		} else if moving {
			others = true
		}
		for _, id := range state.Replicas {
			n := s.Node(id)
			if future, moving := n.Futures[name]; moving && leaving == NoNode {
				now := n.Replicas[name]
				d.DiskMoves = append(d.DiskMoves, diskmove.Move{PartitionName: name, Broker: id, From: now.Dir, To: future.Dir, Size: now.Size})
			}
		}
	}
	t, err := readThrottle(ctx, cl, s)
	if err != nil {
		return nil, err
	}
	d.Unknown = problem.NoVerdict("moves between disks or a throttle may be left", cl.HiddenTopics(ctx), t.Unread)
	if t.HasForeignRates() {
		report.Tell("note: all brokers have a throttle without the mark of these commands, which stays; millrace config get brokers shows it")
	}
	for _, n := range s.Nodes {
		if !n.Up && leaving == NoNode {
			report.Tell("note: node %d is down; it continues its moves between disks, if it has any, when it starts", n.ID)
		}
	}
	d.Throttle = t.IsSet() && !others
	if !d.Applied {
		return d, nil
	}
	if err := cancelAll(ctx, cl, d.Moves, d.DiskMoves, report); err != nil || !d.Throttle {
		return d, err
	}
	return d, retry.Do(ctx, cl, t.Remove)
}

// CancelDeparture takes a departure back. Replicas that have moved, and the vote, do not return.
func CancelDeparture(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, id int32, dryRun bool, report progress.Func) (*Cancellation, error) {
	d, err := Cancel(ctx, cl, s, id, dryRun, report)
	if err != nil {
		return nil, err
	}
	// A node that is down cannot tell whether it is cordoned.
	if n := s.Node(id); n != nil {
		d.Cordon = n.Cordoned || !n.Up
	}
	if d.Cordon && d.Applied {
		if err := setCordon(ctx, cl, s, id, nil); err != nil {
			return nil, err
		}
		if s.IsUp(id) {
			if dirs, err := ops.DescribeDirs(ctx, cl, id, nil); err == nil && dirs.Cordoned { // only a note depends on it
				report.Tell("note: node %d still shows a cordon, which its configuration file may have; millrace cluster disk uncordon overrides that", id)
			}
		}
		report.Tell("note: millrace cluster rebalance gives the node its share of replicas again, and millrace cluster voter add %d a vote", id)
	}
	return d, nil
}
