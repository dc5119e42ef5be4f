//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
)

func TestTurnsKeepEveryRun(t *testing.T) {
	var order []int
	rows, err := new(session).inTurns(t.Context(), 4, make([]summary.Row, 2), func(kind int) (sample, error) {
		order = append(order, kind)
		value := float64(len(order))
		return sample{[]float64{value, value}, map[int]bool{0: len(order) == 1, 1: kind == millrace}}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = "[0 1 1 0 0 1 1 0] [[1 2] [4 3] [5 6] [8 7]] [false false] [false true]"
	if got := fmt.Sprint(order, rows[1].Pairs, rows[0].Invalid, rows[1].Invalid); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestVariantsShareTheRunsOfTheOtherBroker(t *testing.T) {
	var order []int
	variants := []variant{{}, {idSuffix: "-fsync", ofOther: true}, {idSuffix: "-os"}}
	number := figure{Row: summary.Row{ID: "x"}, of: func(*bench.Result) float64 { return float64(len(order)) }}
	table, err := new(session).measure(t.Context(), variants, 2, []figure{number}, func(contender int) (*bench.Result, error) {
		order = append(order, contender)
		return new(bench.Result), nil
	})
	got := fmt.Sprint(order, err)
	for _, row := range table.Rows {
		got += fmt.Sprintf(", %s %v", row.ID, row.Pairs)
	}
	const want = "[0 1 2 3 3 2 1 0] <nil>, x [[1 2] [8 7]], x-fsync [[3 2] [6 7]], x-os [[1 4] [8 5]]"
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestDisturbedRunsOfTheTuningAreRepeatedWithinABound(t *testing.T) {
	for want, others := range map[string][]time.Duration{ // percent in each run
		"3 runs, disturbed: false": {0, 1, 2, 0, 0, 0},
		"4 runs, disturbed: false": {0, 9, 2, 0, 0, 0},
		"5 runs, disturbed: true":  {9, 9, 9, 0, 0, 0},
	} {
		calls := 0
		runs, err := undisturbedRuns(func() (*bench.Result, error) {
			calls++
			return &bench.Result{Machine: host.Machine{Elapsed: 50, Cores: 2, User: others[calls-1]}}, nil
		})
		if got := fmt.Sprintf("%d runs, disturbed: %v", calls, anyDisturbed(runs)); got != want || len(runs) != tuningRuns || err != nil {
			t.Errorf("got %s with %d kept (%v), want %s", got, len(runs), err, want)
		}
	}
}

func TestThePerfTestCountsItsSecondReport(t *testing.T) {
	const first = "a warning\n100 records sent, 20.0 records/sec (0.02 MB/sec), 9.1 ms avg latency, 12.0 ms max latency.\n"
	const second = "500000 records sent, 100000.0 records/sec (95.37 MB/sec), 9.1 ms avg latency, 12.0 ms max latency.\n"
	firsts := 0
	if got, err := secondReport(strings.NewReader(first+second+first), func() { firsts++ }); got != 100 || firsts != 1 || err != nil {
		t.Errorf("got %v MB/s: %v", got, err)
	}
	if _, err := secondReport(strings.NewReader(first), func() {}); err == nil {
		t.Error("a single report gives no error")
	}
}

func TestSpikesRaiseTheRateAtTheEndOfEachPeriod(t *testing.T) {
	vc := volumeCase{rate: 25, spike: 90}
	for megabytes, want := range map[float64]float64{25: 1, 175: 7, 265: 8, 445: 10, 470: 11, 890: 20} {
		if got := vc.secondsFor(megabytes); math.Abs(got-want) > 1e-9 {
			t.Errorf("%v MB are due after %v s, want %v", megabytes, got, want)
		}
	}
}

func TestADurabilityKeepsTheOtherSettingsOfATopic(t *testing.T) {
	l := load{durability: "os", spec: bench.Spec{TopicConfigs: map[string]string{"retention.bytes": "1"}}}
	got := fmt.Sprint((&cluster{binary: "millrace"}).topicConfigs(l), new(cluster).topicConfigs(l))
	if want := "map[millrace.durability:os retention.bytes:1] map[retention.bytes:1]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTheListsNameStepsThatExistOnce(t *testing.T) {
	steps := (&session{old: "millrace-old"}).steps()
	for _, name := range slices.Concat(onRequest, optionalSteps, buildSteps) {
		if !slices.ContainsFunc(steps, func(st step) bool { return st.is(name) }) {
			t.Errorf("there is no step %s", name)
		}
	}
	seen := map[string]bool{}
	for _, st := range steps {
		if seen[st.String()] {
			t.Errorf("two steps would share the file of %s", st)
		}
		seen[st.String()] = true
	}
}

func TestAFailedStepGetsOneMoreAttempt(t *testing.T) {
	for failures, want := range []string{"1 0 false", "2 1 false", "2 0 true"} {
		calls := 0
		table, err := new(session).measureStep(t.Context(), step{"a", "b", 0, func(context.Context) (summary.Table, error) {
			if calls++; calls <= failures {
				return summary.Table{}, errors.New("failed")
			}
			return summary.Table{}, nil
		}})
		if got := fmt.Sprint(calls, len(table.History), err != nil); got != want {
			t.Errorf("%d failures: calls, history and error are %s, want %s", failures, got, want)
		}
	}
}

func TestAStepThatHangsGetsNoSecondAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		_, err := new(session).measureStep(t.Context(), step{"a", "b", 0, func(ctx context.Context) (summary.Table, error) {
			calls++
			<-ctx.Done()
			return summary.Table{}, ctx.Err()
		}})
		if calls != 1 || !errors.Is(err, errStepLimit) {
			t.Errorf("%d calls: %v", calls, err)
		}
	})
}

func TestAFailedStepLeavesTheDocumentsOfTheOthers(t *testing.T) {
	s := &session{dir: t.TempDir()}
	row := summary.Row{Label: "the only row", Unit: "ms", Pairs: [][2]float64{{1, 2}}}
	_, errStart := stored(filepath.Join(s.dir, "start.json"), func() (start, error) { return start{Small: true}, nil })
	_, errStep := stored(s.fileOf(s.singleBrokerSteps()[0]), func() (summary.Table, error) { return summary.Table{Rows: []summary.Row{row}}, nil })
	if err := errors.Join(errStart, errStep); err != nil {
		t.Fatal(err)
	}
	failure := errors.New("failed")
	if err := s.finish("../../..", []error{failure}); !errors.Is(err, failure) {
		t.Errorf("the failure is not reported: %v", err)
	}
	if page, err := os.ReadFile(filepath.Join(s.dir, "page", "BENCHMARKS.md")); !strings.Contains(string(page), row.Label) {
		t.Errorf("the page lacks the row: %v", err)
	}
}

func TestATableSaysIfKafkaWasCold(t *testing.T) {
	run := func(compiler time.Duration) *bench.Result {
		return &bench.Result{Brokers: []host.Usage{{User: 100, Threads: map[string]time.Duration{"C2 CompilerThre": compiler}}}}
	}
	warm := coldNotes("x", []*bench.Result{run(20), run(2), run(2)})
	cold := coldNotes("x", []*bench.Result{run(20), run(20), run(2)})
	if len(warm) != 0 || len(cold) != 1 || !strings.Contains(cold[0], " 14 % ") {
		t.Errorf("got %q for a warm broker, and %q for a cold one", warm, cold)
	}
}

func TestOnlyWorkOfOthersDisturbsARow(t *testing.T) {
	for name, c := range map[string]struct {
		stolen [2][4]time.Duration // percent
		others time.Duration
		want   string // follows, disturbed
	}{
		"quiet":              {want: "[false false] false"},
		"one broker's steal": {stolen: [2][4]time.Duration{{0, 1, 0, 0}, {7, 12, 9, 8}}, want: "[false true] false"},
		"steal of both":      {stolen: [2][4]time.Duration{{9, 8, 9, 7}, {7, 12, 9, 8}}, want: "[true true] false"},
		"a neighbour":        {stolen: [2][4]time.Duration{{0, 20, 0, 0}, {0, 15, 0, 0}}, want: "[false false] true"},
		"another process":    {others: 10, want: "[false false] true"},
	} {
		var results [2][]*bench.Result
		for kind, runs := range c.stolen {
			for _, stolen := range runs {
				broker := host.Usage{User: 40, Threads: map[string]time.Duration{"C2 CompilerThre": 10}}
				results[kind] = append(results[kind], &bench.Result{
					Brokers: []host.Usage{broker}, Own: host.Usage{User: 20}, Machine: host.Machine{Elapsed: 50, Cores: 2, User: 60 + c.others, Steal: stolen},
				})
			}
		}
		u, disturbed := usageOf("x", results)
		if got := fmt.Sprint(u.Follows, disturbed); got != c.want || math.Abs(u.Broker[other]-0.3) > 1e-9 {
			t.Errorf("%s: %s with a share of %v, want %s with 0.3", name, got, u.Broker[other], c.want)
		}
	}
}

func TestABrokerIsBehindIfAThirdOfItsRunsHadAQueue(t *testing.T) {
	for name, c := range map[string]struct {
		medians []float64 // ms
		backlog int64
		peak    bool
		want    bool
	}{
		"a slow disk":      {medians: []float64{45, 48, 51, 47}},
		"one stall":        {medians: []float64{1, 900, 1, 1}},
		"two runs of six":  {medians: []float64{1, 90, 1, 1, 120, 1}, want: true},
		"a wanted backlog": {medians: []float64{900, 900, 900, 900}, backlog: 1e6},
		"a peak":           {medians: []float64{900, 900, 900, 900}, peak: true},
	} {
		spec := bench.Spec{Rate: 1000, Backlog: c.backlog}
		if c.peak {
			spec.Rate = 0
		}
		var runs []*bench.Result
		for _, ms := range c.medians {
			e2e := new(bench.Distribution)
			e2e.P50 = ms
			runs = append(runs, &bench.Result{Spec: spec, Latency: map[string]*bench.Distribution{bench.LatencyEndToEnd: e2e}})
		}
		if got := fellBehind(runs); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestOnlyAFinishedStepIsKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "step.json")
	for i, c := range []struct {
		err  error
		want int
	}{{errors.New("interrupted"), 0}, {nil, 1}, {nil, 1}} {
		if got, err := stored(path, func() (int, error) { return i, c.err }); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("call %d: %d, %v", i, got, err)
		}
	}
}
