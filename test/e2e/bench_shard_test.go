package e2e

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// runShards runs three shards. A busy machine may miss the start, which then moves further away.
func runShards(t *testing.T, address string, spec bench.Spec) []*bench.Result {
	t.Helper()
	for lead := 1500 * time.Millisecond; ; lead *= 2 {
		results := make([]*bench.Result, 3)
		errs := make([]error, 3)
		startAt := time.Now().Add(lead)
		var running sync.WaitGroup
		for i := range results {
			setup := bench.Setup{Target: bench.Target{Brokers: []string{address}}, Shard: bench.Shard{Index: i, Count: 3}, StartAt: startAt}
			running.Go(func() { results[i], errs[i] = bench.Run(bounded(t), setup, spec) })
		}
		running.Wait()
		err := errors.Join(errs...)
		if err == nil {
			return results
		}
		if !strings.Contains(err.Error(), "too late") || lead > wait.Limit/4 {
			t.Fatal(err)
		}
	}
}

// Each shard reads records of the others, so only the merged ledgers show a lost one.
func TestBenchShardsAreVerifiedTogether(t *testing.T) {
	t.Parallel()
	for lost, f := range []fault{nil, func(*wire.ProduceRequest) fate { return swallowed }} {
		t.Run([]string{"intact", "a proxy drops a record"}[lost], func(t *testing.T) {
			t.Parallel()
			m := newMeddler(t, f, 20)
			spec := bench.Spec{Rate: 200, Duration: time.Second / 2, Topics: 2, Partitions: 2, Producers: 2, Consumers: 2, Size: "20", TopicConfigs: map[string]string{"millrace.durability": "os"}}
			sum, err := bench.Merge(runShards(t, m.address, spec))
			if err != nil {
				t.Fatal(err)
			}
			if v := sum.Verdict; v.Sent != 100 || v.Lost+v.NotRead != int64(lost) || v.Intact() != (lost == 0) || sum.Load.Asked != 200 || sum.Latency[bench.LatencyEndToEnd].Count != v.Consumed {
				t.Errorf("%v %q, %+v", v, v.Examples, sum.Load)
			}
		})
	}
}

func TestBenchOfSeveralTopicsAndOfGroupTypes(t *testing.T) {
	t.Parallel()
	b := startForBench(t)
	lines := testfile.Temp(t, "lines", "one\ntwo\nthree\n")
	for _, spec := range []bench.Spec{
		{Name: "raw", PayloadFile: lines, BatchRecords: 2},
		{Name: "compressed in advance", Size: "25", Codec: "lz4", Consume: "after"},
		{Name: "consumer", Mode: "kgo", GroupProtocol: true, GroupType: "consumer", PayloadFile: lines},
		{Name: "share", Mode: "kgo", GroupProtocol: true, GroupType: "share", Consumers: 3},
	} {
		t.Run(spec.Name, func(t *testing.T) {
			t.Parallel()
			spec.Rate = 200
			spec.Duration = time.Second / 2
			spec.Topics = 2
			spec.Partitions = 2
			spec.Consumers = max(2, spec.Consumers)
			if r := runBench(t, b.Kafka, spec); !r.Verdict.Intact() || r.Errors > 0 || r.Verdict.Consumed != 100 {
				t.Errorf("%v %q", r.Verdict, r.Verdict.Examples)
			}
		})
	}
}
