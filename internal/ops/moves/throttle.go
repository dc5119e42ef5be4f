package moves

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/internal/ops/throttle"
)

func readThrottle(ctx context.Context, cl *client.Cluster, s *ops.Snapshot) (*throttle.Throttle, error) {
	return retry.Get(ctx, cl, func(ctx context.Context) (*throttle.Throttle, error) {
		return throttle.Read(ctx, cl, s.Running(), s.Partitions)
	})
}

// newExecutor returns the executor for a plan. Without a request, it keeps the throttle that a killed
// command has left.
func newExecutor(ctx context.Context, cl *client.Cluster, s *ops.Snapshot, p *Plan, asked throttle.Request, report progress.Func) (*executor, error) {
	t, err := readThrottle(ctx, cl, s)
	if err != nil {
		return nil, err
	}
	e := &executor{cl: cl, throttle: t, limited: asked.Rate > 0, rate: asked.Rate, report: report, isDemoted: s.IsDemoted}
	for _, d := range s.Demotions() {
		p.Notes = append(p.Notes, fmt.Sprintf("node %d is demoted, so it gets no leaderships until that ends", d.Node))
	}
	if !asked.Given && t.IsSet() {
		e.limited, e.rate = true, t.Rate
		if p.Copies > 0 {
			p.Notes = append(p.Notes, "the throttle of an earlier command stays in force; --throttle changes it")
		}
	}
	p.Rate = e.rate
	if e.limited && p.Copies > 0 {
		return e, t.CheckFree(p.topics())
	}
	return e, nil
}

// Limit throttles the moves of an assignment, in addition to those that are in progress.
func (d *Assignment) Limit(ctx context.Context, cl *client.Cluster, rate int64) error {
	s, err := ops.Survey(ctx, cl)
	if err != nil {
		return err
	}
	t, err := readThrottle(ctx, cl, s)
	if err != nil {
		return err
	}
	p := new(Plan)
	for _, row := range d.Partitions {
		p.Moves = append(p.Moves, Move{PartitionName: row.PartitionName, From: row.From, To: row.To})
	}
	for _, m := range s.Moving {
		if t.IsSet() {
			p.Moves = append(p.Moves, Move{PartitionName: m.PartitionName, From: without(m.Replicas, m.Adding...), To: m.Replicas})
		}
	}
	if err := t.CheckFree(p.topics()); err != nil {
		return err
	}
	return (&executor{cl: cl, throttle: t, limited: true, rate: rate}).limit(ctx, p.Moves, nil)
}

// RemoveIdleThrottle removes the throttle of the commands, unless a partition is still moving.
func RemoveIdleThrottle(ctx context.Context, cl *client.Cluster, report progress.Func) error {
	return retry.Do(ctx, cl, func(ctx context.Context) error {
		cl := cl.Newest(ctx)
		partitions, err := cl.Partitions(ctx)
		if err != nil {
			return err
		}
		t, err := throttle.Read(ctx, cl, nil, partitions)
		if err != nil || !t.IsSet() {
			return err
		}
		// A broker may list a move for a moment after its end.
		for begin := time.Now(); time.Since(begin) < metadataLag; {
			moving, err := ops.ListReassignments(ctx, cl, nil)
			if err == nil && len(moving) == 0 {
				return t.Remove(ctx)
			}
			if err := cmp.Or(err, clock.Sleep(ctx, 100*time.Millisecond)); err != nil {
				return err
			}
		}
		report.Tell("note: the throttle stays while partitions move; millrace cluster move --cancel removes it, also after their end")
		return nil
	})
}
