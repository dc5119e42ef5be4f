package clustercmd

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/cli/throttle"
	"github.com/millrace/millrace/internal/client"
)

// throttleFlag is the value of --throttle.
type throttleFlag struct{ throttle.Flag }

const throttleHelp = "most bytes a second that each node sends or receives for the copies, such as 50MB/s; off means no limit"

func readThrottle(ctx context.Context, cl *client.Cluster, s *survey.Cluster) (*throttle.Throttle, error) {
	return retry.Get(ctx, cl, func(ctx context.Context) (*throttle.Throttle, error) {
		return throttle.Read(ctx, cl, s.Running(), s.Partitions)
	})
}

// newExecutor returns the executor for a plan. Without the flag, it keeps the throttle that a killed
// command has left.
func (f *throttleFlag) newExecutor(ctx context.Context, cl *client.Cluster, s *survey.Cluster, p *plan) (*executor, error) {
	t, err := readThrottle(ctx, cl, s)
	if err != nil {
		return nil, err
	}
	e := &executor{cl: cl, throttle: t, limited: f.Rate > 0, rate: f.Rate}
	if !f.Given && t.IsSet() {
		e.limited, e.rate = true, t.Rate
		if p.Copies > 0 {
			p.Notes = append(p.Notes, "the throttle of an earlier command stays in force; --throttle changes it")
		}
	}
	if e.limited && p.Copies > 0 {
		return e, t.CheckFree(p.topics())
	}
	return e, nil
}

// setThrottle limits the moves of the command move, in addition to those that are in progress.
func (d *moveDocument) setThrottle(ctx context.Context, cl *client.Cluster, rate int64) error {
	s, err := survey.Take(ctx, cl)
	if err != nil {
		return err
	}
	t, err := readThrottle(ctx, cl, s)
	if err != nil {
		return err
	}
	p := new(plan)
	for _, row := range d.Partitions {
		p.Moves = append(p.Moves, plannedMove{PartitionName: row.PartitionName, From: row.From, To: row.To})
	}
	for _, m := range s.Moving {
		if t.IsSet() {
			p.Moves = append(p.Moves, plannedMove{PartitionName: m.PartitionName, From: without(m.Replicas, m.Adding...), To: m.Replicas})
		}
	}
	if err := t.CheckFree(p.topics()); err != nil {
		return err
	}
	return (&executor{cl: cl, throttle: t, limited: true, rate: rate}).limit(ctx, p.Moves, nil)
}

// removeIdleThrottle removes the throttle of the commands, unless a partition is still moving.
func removeIdleThrottle(ctx context.Context, cl *client.Cluster) error {
	return retry.Do(ctx, cl, func(ctx context.Context) error {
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
			moving, err := survey.ListMoves(ctx, cl, nil)
			if err == nil && len(moving) == 0 {
				return t.Remove(ctx)
			}
			if err := cmp.Or(err, clock.Sleep(ctx, 100*time.Millisecond)); err != nil {
				return err
			}
		}
		cli.Tell("note: the throttle stays while partitions move; millrace cluster move --cancel removes it, also after their end")
		return nil
	})
}
