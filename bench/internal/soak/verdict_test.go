package main

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/effort"
)

// steadyHour returns a made-up run whose figures vary by 3 %.
func steadyHour(t *testing.T) *result {
	random := rand.New(rand.NewPCG(effort.Seed(t), 0))
	about := func(v float64) int64 { return int64(v * (0.97 + 0.06*random.Float64())) }
	r := &result{Rate: 50, Interval: 60, Stream: &bench.Verdict{Sent: 9, Consumed: 9}}
	for range 60 {
		s := sample{P99: float64(about(500)) / 100, Rate: 50, Written: [2]int64{3e9, 12e6}, GroupJoins: [2]int64{6, 6},
			CPU: cpuShares{Nodes: 50}, GeneratorMemory: about(60e6)}
		for i := range s.Nodes {
			s.Nodes[i] = node{Memory: about(80e6), Descriptors: about(200), Mappings: about(300), Threads: about(20), Goroutines: about(100),
				Disk: about(2e9), LogBytes: [2]int64{about(1.2e9), about(5e6)}}
		}
		r.Samples = append(r.Samples, s)
	}
	return r
}

func TestVerdictNamesEachFault(t *testing.T) {
	each := func(change func(minute int64, s *sample)) func(*result) {
		return func(r *result) {
			for i := range r.Samples {
				change(int64(i), &r.Samples[i])
			}
		}
	}
	for name, c := range map[string]struct {
		change func(*result)
		want   string // the start of the only failure; "": the run passes
	}{
		"steady":                {func(*result) {}, ""},
		"growth in the warm-up": {each(func(m int64, s *sample) { s.Nodes[0].Memory = s.Nodes[0].Memory * min(m+1, 10) / 10 }), ""},
		"two slow minutes":      {func(r *result) { r.Samples[55].P99, r.Samples[59].P99 = 900, 900 }, ""},
		"falling memory":        {each(func(m int64, s *sample) { s.Nodes[0].Memory -= m * 1e6 }), ""},
		"eight minutes":         {func(r *result) { r.Samples = r.Samples[:8] }, ""},
		"seven minutes":         {func(r *result) { r.Samples = r.Samples[:7] }, "The run is too short"},

		"p99":         {each(func(m int64, s *sample) { s.P99 += float64(m * m / 100) }), "Drift: p99"},
		"memory":      {each(func(m int64, s *sample) { s.Nodes[1].Memory += m * 1e6 }), "Drift: private memory, node 2"},
		"descriptors": {each(func(m int64, s *sample) { s.Nodes[2].Descriptors += 2 * m }), "Drift: descriptors, node 3"},
		"mappings":    {each(func(m int64, s *sample) { s.Nodes[0].Mappings += 2 * m }), "Drift: mappings, node 1"},
		"goroutines":  {each(func(m int64, s *sample) { s.Nodes[0].Goroutines += m }), "Drift: goroutines, node 1"},
		"threads":     {each(func(m int64, s *sample) { s.Nodes[0].Threads += m }), "Drift: threads, node 1"},
		"disk":        {each(func(m int64, s *sample) { s.Nodes[0].Disk += m * 20e6 }), "Drift: disk use, node 1"},
		"generator":   {each(func(m int64, s *sample) { s.GeneratorMemory += m * 20e6 }), "Drift: private memory of the generator"},

		"retention stops late":  {each(func(m int64, s *sample) { s.Nodes[1].LogBytes[streamTopic] += max(0, m-50) * 3e9 }), "Retention on node 2"},
		"compaction never runs": {each(func(m int64, s *sample) { s.Nodes[2].LogBytes[compactedTopic] += m * 12e6 }), "Compaction on node 3"},
		"a group stops":         {each(func(m int64, s *sample) { s.GroupJoins[compactedTopic] = max(0, 40-m) }), "No new member of the group classic"},
		"low rate":              {each(func(_ int64, s *sample) { s.Rate = 49 }), "The stream reached 49.0 of 50"},
		"lost record":           {func(r *result) { r.Stream.Lost = 1 }, "The stream is not intact"},
		"interrupted":           {func(r *result) { r.Stream = nil }, "The run has not reached its end"},
		"error":                 {func(r *result) { r.Errors = []string{"node 1 has ended"} }, "Error: node 1 has ended"},
		"ISR":                   {func(r *result) { r.Samples[59].Nodes[0].ISRShrinks = 1 }, "Node 1 has taken a replica out"},
		"missing figure":        {func(r *result) { r.Samples[30].Nodes[0].Goroutines = 0 }, "Not seen: goroutines, node 1, first in sample 31"},
		"missing CPU":           {func(r *result) { r.Samples[30].CPU = cpuShares{} }, "Not seen: the CPU time"},
		"missing log":           {func(r *result) { r.Samples[59].Nodes[0].LogBytes[streamTopic] = 0 }, "Not seen: the size of the topic stream"},
	} {
		r := steadyHour(t)
		c.change(r)
		got := r.failures()
		if (c.want == "" && len(got) > 0) || (c.want != "" && (len(got) != 1 || !strings.HasPrefix(got[0], c.want))) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if passed := strings.Contains(r.report(), "The run has passed"); passed != (c.want == "") {
			t.Errorf("%s: the report says\n%s", name, r.report())
		}
	}
}

func TestP99IsOfAllRecordsOfTheInterval(t *testing.T) {
	second := func(cell int, records int64) bench.Second {
		s := bench.Second{EndToEnd: map[string]float64{}, Heat: make([]int64, len(bench.HeatBounds)+1)}
		s.Heat[cell] = records
		return s
	}
	onlyProduced := second(40, 1000)
	onlyProduced.EndToEnd = nil
	// Cell 24 is from 7.5 to 10 ms, and p99 lies in its middle.
	if got := p99([]bench.Second{second(16, 980), second(24, 20), onlyProduced}); math.Abs(got-8.66) > 0.01 {
		t.Errorf("p99 is %g ms, want 8.66", got)
	}
	if got := p99([]bench.Second{onlyProduced}); got != 0 {
		t.Errorf("p99 of no records is %g ms", got)
	}
}

func TestAnOldOrMissingValueOfAKeyIsFound(t *testing.T) {
	right, err := compareKeys(map[string]uint64{"a": 5, "b": 6, "c": 7}, map[string]uint64{"a": 5, "b": 2})
	if right != 1 || err == nil || !strings.Contains(err.Error(), "2 of 3 keys") {
		t.Errorf("%d keys are right: %v", right, err)
	}
}
