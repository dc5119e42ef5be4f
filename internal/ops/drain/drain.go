// Package drain cordons the log directories of a running broker, and moves their replicas to its other
// disks.
package drain

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/ops/copywatch"
	"github.com/millrace/millrace/internal/ops/diskmove"
	"github.com/millrace/millrace/internal/ops/moves"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/internal/ops/throttle"
)

// waveReplicas is the number of moves that the node gets at once. It copies one after the other.
const waveReplicas = 200

// Drain empties one log directory. It keeps no state that the node does not have, so the next command
// can continue after this one was killed.
type Drain struct {
	Node      int32  `json:"node"`
	Directory string `json:"directory"`
	*Plan
	Empty   bool     `json:"empty"`   // it has been verified that the directory has no replica
	Remains *Remains `json:"remains"` // null if the broker does not tell
	Notes   []string `json:"notes"`
	Steps   []string `json:"next_steps"` // steps that take an empty directory out of log.dirs

	Rate  int64 `json:"-"` // rate of the throttle, in bytes a second; 0 without one
	Moved Load  `json:"-"`

	node  *Node
	limit *throttle.Disk
}

// Drain reads the throttle of the node, and returns a drain without a plan.
func (n *Node) Drain(ctx context.Context, dir string) (*Drain, error) {
	limit, err := retry.Get(ctx, n.cl, func(ctx context.Context) (*throttle.Disk, error) { return throttle.ReadDisk(ctx, n.cl, n.ID) })
	return &Drain{Node: n.ID, Directory: dir, Steps: []string{}, node: n, limit: limit}, err
}

// MakePlan plans the moves. It changes nothing.
func (d *Drain) MakePlan(ctx context.Context, asked throttle.Request) (err error) {
	if d.Plan, err = d.node.planDrain(d.Directory); err != nil {
		return err
	}
	d.Rate = asked.Rate
	if !asked.Given {
		d.Rate = d.limit.Rate // the rate of a killed command
	} else if asked.Rate > 0 {
		if err := d.limit.CheckFree(); err != nil {
			return err
		}
	}
	d.Remains, _ = d.node.readRemains(ctx, d.Directory) // verify asks again, and reports the error
	d.Notes = d.Remains.notes(d.Directory)
	return nil
}

// HasForeignThrottle reports whether a throttle in the settings of the broker may apply.
func (d *Drain) HasForeignThrottle() bool { return d.limit.Foreign > 0 }

// CarryOut empties the directory, which must be cordoned. In each case it removes the throttle.
func (d *Drain) CarryOut(ctx context.Context) error {
	last, err := d.moveAll(ctx)
	if failed := d.removeThrottle(context.WithoutCancel(ctx)); failed != nil {
		err = problem.WithRemedy(cmp.Or(err, failed), "the throttle is still set: "+problem.Explain(failed).Message)
	}
	if err == nil {
		err = d.verify(ctx, last)
	}
	if err != nil {
		return problem.WithRemedy(err, "completed moves and the cordon stay, and the same command continues")
	}
	return nil
}

// moveAll moves replicas until a new plan has no moves, and returns that plan. A replica may have come
// between the first plan and the cordon. After an error it cancels the moves in progress.
func (d *Drain) moveAll(ctx context.Context) (*Plan, error) {
	for {
		if err := d.node.refresh(ctx); err != nil {
			return nil, err
		}
		if !d.node.IsCordoned(d.Directory) {
			return nil, problem.New(problem.Failed, "changed", fmt.Sprintf("another client has removed the cordon of %s", d.Directory), "")
		}
		p, err := d.node.planDrain(d.Directory)
		if err != nil || len(p.Moves)+len(p.arriving) == 0 {
			return p, err
		}
		if len(p.arriving) > 0 { // Kafka continues them despite the cordon
			if err := diskmove.Cancel(ctx, d.node.cl, d.node.ID, p.arriving); err != nil {
				return nil, err
			}
		}
		if err := retry.Do(ctx, d.node.cl, func(ctx context.Context) error { return d.limit.Set(ctx, d.Rate) }); err != nil {
			return nil, err
		}
		if err := d.carry(ctx, p); err != nil {
			return nil, err
		}
	}
}

func (d *Drain) carry(ctx context.Context, p *Plan) error {
	counter := progress.NewCounter(d.node.report, len(p.Moves), p.Bytes)
	defer counter.End()
	for wave := range slices.Chunk(p.Moves, waveReplicas) {
		pending, err := diskmove.Carry(ctx, d.node.cl, wave, copywatch.New(d.node.cl, cmp.Or(d.Rate, d.limit.Foreign)), counter)
		if err == nil {
			continue
		}
		d.node.report.Tell("cancelling %s in progress", text.Counted(len(pending), "move"))
		if failed := diskmove.Cancel(context.WithoutCancel(ctx), d.node.cl, d.node.ID, pending); failed != nil {
			d.node.report.Tell("note: node %d continues its moves between disks: %s", d.node.ID, problem.Explain(failed).Message)
		}
		return err
	}
	replicas, bytes := counter.Done()
	d.Moved = Load{d.Moved.Replicas + replicas, d.Moved.Bytes + bytes}
	return nil
}

// othersMove reports whether replicas of other directories move. Their command shares the throttle.
func (d *Drain) othersMove() bool {
	for name := range d.node.Futures {
		if d.node.Replicas[name].Dir != d.Directory {
			return true
		}
	}
	return false
}

func (d *Drain) removeThrottle(ctx context.Context) error {
	if d.limit.Rate > 0 && d.othersMove() {
		d.node.report.Tell("note: the throttle stays while other replicas move between the disks of node %d; this command removes it after their end",
			d.node.ID)
		return nil
	}
	return retry.Do(ctx, d.node.cl, func(ctx context.Context) error { return d.limit.Set(ctx, 0) })
}

// verify checks that the node needs the directory for no replica, and completes the result.
// last is a plan without moves.
func (d *Drain) verify(ctx context.Context, last *Plan) error {
	d.Damaged, d.LongNames = last.Damaged, last.LongNames
	if err := last.Stuck(d.Directory); err != nil {
		return err
	}
	values, err := d.node.readCordons(ctx)
	if err != nil {
		return err
	}
	if d.Remains, err = d.node.awaitRemains(ctx, d.Directory); err != nil {
		return err
	}
	d.Empty, d.Notes = true, d.Remains.notes(d.Directory)
	if len(d.node.All) > 1 {
		d.Steps = d.node.removalSteps(d.Directory, d.Remains, values.file != "" && values.file != "*")
	}
	return nil
}

// Cancel takes a drain back. Replicas that have moved do not return.
func (d *Drain) Cancel(ctx context.Context, dryRun bool) (*moves.Cancellation, error) {
	n := d.node
	c := &moves.Cancellation{Applied: !dryRun, DiskMoves: []diskmove.Move{}, Cordon: n.IsCordoned(d.Directory)}
	c.Throttle = d.limit.Rate > 0 && !d.othersMove()
	for name, future := range n.Futures {
		if r := n.Replicas[name]; r.Dir == d.Directory {
			c.DiskMoves = append(c.DiskMoves, diskmove.Move{PartitionName: name, Broker: n.ID, From: r.Dir, To: future.Dir, Size: r.Size})
		}
	}
	slices.SortFunc(c.DiskMoves, func(a, b diskmove.Move) int { return a.Compare(b.PartitionName) })
	if dryRun {
		return c, nil
	}
	// The cordon goes first, because Kafka does not cancel a move out of a cordoned directory.
	if err := n.Uncordon(ctx, d.Directory); err != nil {
		return nil, err
	}
	if len(c.DiskMoves) > 0 {
		if err := diskmove.Cancel(ctx, n.cl, n.ID, c.DiskMoves); err != nil {
			return nil, err
		}
	}
	return c, d.removeThrottle(ctx)
}
