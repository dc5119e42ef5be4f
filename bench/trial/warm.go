package trial

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/millrace/millrace/bench"
)

// Warmed describes the warm-up of a target. The costs of a JVM decrease until it has compiled the
// code that runs most.
type Warmed struct {
	Target string        `json:"target"`
	Took   time.Duration `json:"took_ns"`
	// processor time; one value for each window of 10 s
	Windows []float64 `json:"us_per_request"`
	Slope   float64   `json:"slope"` // slope over the last three windows; 0.02 means 2 %
	Steady  bool      `json:"steady"`
}

const (
	warmWindow  = 10 * time.Second
	warmAtLeast = 6  // windows
	warmAtMost  = 18 // windows; the warm-up then ends without being steady
	warmSlope   = 0.03
)

// warm writes and reads single records for at least a minute, until the processor time per request
// is steady. Then it runs large batches and compressed batches for one window each.
func (s Suite) warm(ctx context.Context, t Subject) (Warmed, error) {
	w := Warmed{Target: t.Name}
	began := time.Now()
	perRequest, _ := MetricNamed("cpu_per_request")
	one := func(c Cell) (*bench.Result, error) {
		c.Durability = "os"
		spec, _ := s.prepare(c, t)
		spec.Name = "warm-up"
		spec.Warmup = 0
		spec.Duration = warmWindow
		r, err := s.Run(ctx, t.Target, spec)
		if err != nil {
			return nil, fmt.Errorf("warm-up of %s: %w", t.Name, err)
		}
		s.Progress(Step{Cell: spec.Name, Target: t.Name, Result: r})
		return r, nil
	}
	for !w.Steady && len(w.Windows) < warmAtMost {
		r, err := one(l1(10_000, 1))
		if err != nil {
			return w, err
		}
		// 0 if the broker's process is not known; the warm-up then takes the shortest time
		us, _ := perRequest.Of(r)
		w.Windows = append(w.Windows, us)
		w.judge()
	}
	for _, c := range []Cell{p1Big(), p3("zstd")} {
		if _, err := one(c); err != nil {
			return w, err
		}
	}
	w.Took = time.Since(began)
	return w, nil
}

// judge compares the last three windows.
func (w *Warmed) judge() {
	n := len(w.Windows)
	if n < warmAtLeast {
		return
	}
	first := w.Windows[n-3]
	mean := (w.Windows[n-3] + w.Windows[n-2] + w.Windows[n-1]) / 3
	last := w.Windows[n-1]
	if mean > 0 {
		w.Slope = math.Abs(last-first) / mean
	}
	w.Steady = w.Slope < warmSlope
}

const (
	warmingWindow = 5 * time.Second
	warmingAtMost = 36 // windows
	// warmingUnseen is the number of windows for a target whose threads are not visible.
	warmingUnseen = 12
	// warmShare is the share of the JIT compiler in the processor time of a warm JVM.
	warmShare = 0.03
)

// Warming returns a Run that warms up each target before its first run. The warm-up repeats that
// workload until the JIT compiler of a JVM has been quiet for ten seconds, for three minutes at
// most. A JVM on another machine gets one minute.
func Warming(run Run, progress func(Step)) Run {
	warm := map[string]bool{}
	return func(ctx context.Context, t bench.Target, spec bench.Spec) (*bench.Result, error) {
		window := spec
		window.Name = "warm-up"
		window.Warmup = 0
		window.Duration = warmingWindow
		window.Backlog = 0
		window.Idle = 0
		window.Churn = 0
		for n, quiet := 1, 0; !warm[t.Name]; n++ {
			r, err := run(ctx, t, window)
			if err != nil {
				return nil, fmt.Errorf("warm-up of %s: %w", t.Name, err)
			}
			if !r.Verdict.Intact() {
				return nil, &VerificationError{Target: t.Name, Verdict: r.Verdict}
			}
			progress(Step{Cell: window.Name, Target: t.Name, Result: r})
			if share, _ := r.Compiling(); share < warmShare {
				quiet++
			} else {
				quiet = 0
			}
			warm[t.Name] = n == warmingAtMost || (quiet >= 2 && (!mayBeUnseenJVM(r) || n >= warmingUnseen))
		}
		return run(ctx, t, spec)
	}
}

// mayBeUnseenJVM reports whether the target is not Millrace and has no process on this machine.
func mayBeUnseenJVM(r *bench.Result) bool {
	return r.Target.Software != "Millrace" && len(r.Target.Pids) == 0
}
