package trial

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/bench"
)

// Measure runs a cell without a load. The result has figures, but no load and no latencies.
func Measure(ctx context.Context, cell Cell, s Subject, spec bench.Spec) (*bench.Result, error) {
	r := &bench.Result{Schema: bench.ResultSchema, Started: time.Now().UTC(), Target: s.Target, Spec: spec, Figures: map[string]float64{}}
	switch cell.Kind {
	case StartKind:
		return r, measureStart(ctx, s, r)
	case PartitionsKind:
		return r, measurePartitions(ctx, s, spec, r)
	case TopicsKind:
		return r, measureTopics(ctx, s, r)
	}
	return nil, fmt.Errorf("%s is a load and has to be run as one", cell.Name)
}

// starts is the number of times that a run starts a broker. The result is the median.
const starts = 3

func measureStart(ctx context.Context, s Subject, r *bench.Result) error {
	var took []float64
	for range starts {
		d, durability, err := firstAck(ctx, s.Start)
		if err != nil {
			return fmt.Errorf("start of %s: %w", s.Name, err)
		}
		took = append(took, milliseconds(d))
		r.Target.Durability = durability
	}
	r.Figures["first_ack"] = median(took)
	return nil
}
