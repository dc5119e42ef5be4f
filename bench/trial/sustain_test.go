package trial

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bench"
)

func TestHighestRateHasNoGrowingBacklog(t *testing.T) {
	// Each field is a capacity in records a second. long applies to the writes of a run of minutes.
	for name, c := range map[string]struct{ unlimited, write, long, read, want float64 }{
		"the broker is the limit":        {9000, 9000, 9000, 20_000, 9000},
		"the consumers are the limit":    {9000, 9000, 9000, 2000, 2000},
		"a rate fills the batches more":  {5000, 9000, 9000, 20_000, 9000},
		"a schedule costs much more":     {90_000, 9000, 9000, 200_000, 9000},
		"the page cache hides the limit": {9000, 9000, 4000, 20_000, 4000},
	} {
		run := func(_ context.Context, _ bench.Target, s bench.Spec) (*bench.Result, error) {
			achieved := min(s.Rate, c.write)
			if s.Rate == 0 {
				achieved = c.unlimited
			} else if s.Duration > time.Minute {
				achieved = min(s.Rate, c.long)
			}
			count := func(rate float64) int64 { return int64(rate * s.Duration.Seconds()) }
			return &bench.Result{Spec: s, Saturated: achieved < s.Rate, Load: bench.Load{Asked: s.Rate, Achieved: achieved, Elapsed: s.Duration,
				Due: count(s.Rate), Records: count(achieved), Fetched: 2 * count(min(achieved, c.read))}}, nil
		}
		r, err := Sustaining(run, func(Step) {})(t.Context(), bench.Target{}, bench.Spec{Duration: 5 * time.Minute, Groups: 2}.WithDefaults())
		if err != nil {
			t.Fatal(err)
		}
		if share := r.Spec.Rate / c.want; share < 0.89 || share > 1.03 || r.Saturated || r.Spec.Duration != 5*time.Minute || !strings.Contains(r.Notes[0], "is the highest rate") {
			t.Errorf("%s: %v records/s for %v, want %v; %q", name, r.Spec.Rate, r.Spec.Duration, c.want, r.Notes)
		}
	}
}
