package trial

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
)

// queues are brokers whose p99 is 2 ms without load, and grows as that of a queue up to their
// capacity. It is three times as high at two thirds of the capacity.
type queues struct {
	capacity map[string]float64
	spoil    func(*bench.Result)
	order    []string
}

func (q *queues) run(_ context.Context, t bench.Target, s bench.Spec) (*bench.Result, error) {
	q.order = append(q.order, t.Name)
	r := &bench.Result{Schema: bench.ResultSchema, Target: t, Spec: s, Saturated: s.Rate >= q.capacity[t.Name],
		Load: bench.Load{Asked: s.Rate, Due: int64(s.Rate), Records: int64(min(s.Rate, q.capacity[t.Name]))}}
	ms := 2 / max(0.001, 1-s.Rate/q.capacity[t.Name])
	r.Latency = map[string]*bench.Distribution{"e2e": {LatencySummary: bench.LatencySummary{Count: int64(s.Rate), P99: ms, Max: 2 * ms}}}
	if q.spoil != nil {
		q.spoil(r)
	}
	return r, nil
}

func (q *queues) sweep(t *testing.T, s Sweep) []*Swept {
	t.Helper()
	q.capacity = map[string]float64{"a": 30_000, "b": 200_000}
	s.Run = q.run
	s.Settle = -1
	all, err := s.DoAll(t.Context(), []bench.Target{{Name: "a"}, {Name: "b"}})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestCurveFindsTheKneeOfEachTarget(t *testing.T) {
	q := &queues{}
	for _, f := range q.sweep(t, Sweep{}) {
		if share := f.Knee / q.capacity[f.Target.Name]; share < 0.6 || share > 0.72 || f.Bounded != byBroker || !strings.Contains(f.Words, " has its knee at ") {
			t.Errorf("%s (%s)", f.Words, f.Bounded)
		}
	}
	if order := strings.Join(q.order, ""); !strings.HasPrefix(order, "ababab") || len(order) > 22 {
		t.Errorf("the order of the runs is %s", order)
	}
}

func TestCurveOfListedRatesCanBeContinued(t *testing.T) {
	s := Sweep{Rates: []float64{50_000, 1000, 10_000}, Files: &Files{Dir: t.TempDir(), Resume: true}}
	for _, runs := range []int{6, 0} {
		q := &queues{}
		all := q.sweep(t, s)
		if len(q.order) != runs || all[0].Knee != 10_000 || all[0].Broken != 50_000 || all[1].Words != "b has no knee up to 50,000 records/s: no higher rate was measured" {
			t.Errorf("%d runs: %s; %s", len(q.order), all[0].Words, all[1].Words)
		}
	}
}

func TestALateGeneratorMakesNoKnee(t *testing.T) {
	q := &queues{spoil: func(r *bench.Result) {
		if r.Spec.Rate > 10_000 {
			r.Invalid, r.Latency["e2e"].P99 = []string{"late"}, 500
		}
	}}
	if f := q.sweep(t, Sweep{})[1]; f.Bounded != byGenerator || !strings.Contains(f.Words, "no knee up to 10,000 records/s: the generator was the limit") {
		t.Error(f.Words)
	}
}

// A percentile of few records once failed every objective, and lower rates made that worse.
func TestFewRecordsCanMeetAnObjective(t *testing.T) {
	o, _ := ParseSLO("e2e.p99=100ms")
	if f := new(queues).sweep(t, Sweep{SLOs: []SLO{o}, Spec: bench.Spec{Rate: 500}, Highest: 600})[0]; f.Highest != 600 {
		t.Error(f.Words)
	}
}

// The machine was disturbed in every run, and the generator was late in all but two.
func TestInvalidRunsNameNoWinner(t *testing.T) {
	g := newRig(1, 0.01)
	g.cost["a"] = 3
	g.spoil = func(run int, _ string, r *bench.Result) {
		r.Disturbed = []string{"steal"}
		if run > 4 { // the first two are the probes
			r.Invalid = []string{"late"}
		}
	}
	ab := g.ab()
	ab.AllowDisturbed = true
	c, err := do(t, ab)
	if err != nil || c.Sound() || c.Headline != "no verdict: the load generator was the limit in 14 of 16 runs" || !strings.Contains(c.Notes[1], "used nevertheless: 2") {
		t.Fatalf("%v, %s %q", err, c.Headline, c.Notes)
	}
	c.Headline, c.Metrics[0].Difference = "b is better", Better // as an older version has stored it
	c.Rejudge()
	if c.Sound() {
		t.Error(c.Headline)
	}
}

func TestAColdJVMIsNamedOrWarmed(t *testing.T) {
	for _, warm := range []bool{false, true} {
		g, compiler := newRig(1, 0.01), 0.6
		g.spoil = func(_ int, target string, r *bench.Result) {
			r.Target.Pids = []int{1}
			if target == "a" {
				compiler *= 0.85
				r.Brokers = []host.Usage{{User: time.Second, Threads: map[string]time.Duration{"C2 CompilerThre": time.Duration(compiler * 1e9)}}}
			}
		}
		ab := g.ab()
		ab.Warm = warm
		c, err := do(t, ab)
		if err != nil || strings.HasPrefix(c.Headline, "COLD JVM (a): ") == warm || len(c.Segments) != 16 {
			t.Errorf("warm %v: %v, %s", warm, err, c.Headline)
		}
	}
}

// Single runs are judged like those of a suite: a run with a rate has a throughput, and a late
// generator does not change the memory.
func TestGateOfSingleRuns(t *testing.T) {
	gs, err := goals(t, `
- {cell: mine, metric: throughput, limit: ">= 50", reason: x}
- {cell: mine, metric: rss_anon, limit: "<= 64 MB", reason: x}
`)
	if err != nil {
		t.Fatal(err)
	}
	r, _ := newRig(1, 0).run(t.Context(), bench.Target{Name: "a"}, bench.Spec{Name: "mine", Rate: 600})
	r.Load.Asked = 600
	if j := Gate(gs, figuresOf([]*bench.Result{r}), false).Judged; j[0].Outcome != Passed {
		t.Error(j)
	}
	r.Invalid = []string{"late"}
	if j := Gate(gs, figuresOf([]*bench.Result{r}), true).Judged; j[0].Outcome != Skipped || j[1].Outcome != Passed {
		t.Error(j)
	}
}

func TestWrongClocksMeetNoObjective(t *testing.T) {
	o, _ := ParseSLO("e2e.p99=100ms")
	r, _ := (&queues{capacity: map[string]float64{"": 1e6}}).run(t.Context(), bench.Target{}, bench.Spec{Rate: 5000})
	r.ClocksDiffer = true
	if o.Judge(r).Outcome != Undecided {
		t.Error(o.Judge(r))
	}
	gs, err := goals(t, `[{cell: mine, metric: e2e.p99, limit: "<= 100ms", reason: x}]`)
	r.Spec.Name = "mine"
	r.Invalid = []string{"early"}
	r.Disturbed = []string{"steal"}
	if j := Gate(gs, figuresOf([]*bench.Result{r}), true).Judged; err != nil || j[0].Outcome == Passed {
		t.Error(err, j)
	}
}
