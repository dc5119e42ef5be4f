package trial

import (
	"math"
	"testing"
	"time"

	"github.com/millrace/millrace/bench"
)

func TestDriftOfALongRun(t *testing.T) {
	r := &bench.Result{Spec: bench.Spec{Duration: 4 * time.Minute}}
	for second := -10; second <= 240; second++ {
		heat := make([]int64, len(bench.HeatBounds)+1)
		heat[5] = 990
		heat[[]int{40, 16, 30, 24, 50}[max(second, 0)/60]] = 10 // eight cells are a factor of ten
		r.Series = append(r.Series, bench.Second{Second: second, Heat: heat, BrokerAnon: int64(1e6 + 1000*second)})
	}
	if got, ok := tailGrowth(r); !ok || math.Abs(got-10) > 0.01 {
		t.Errorf("the tail grew by %v (%v), want 10", got, ok)
	}
	if got, ok := anonGrowth(r); !ok || got != 179_000 {
		t.Errorf("the memory grew by %v (%v), want 179,000", got, ok)
	}
	r.Spec.Duration = 2 * time.Minute
	if _, ok := tailGrowth(r); ok {
		t.Error("a short run has a figure")
	}
}
