package trial

import (
	"context"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
)

// model is a broker whose throughput depends on the shape of the load.
type model struct {
	request, record float64 // microseconds of each
	lanes           float64 // requests that it handles at a time, if they are for different partitions
	cache           float64 // bytes of all batches above which it gets slower
	partition       float64 // share of the speed that each partition costs
}

func (m model) recordsASecond(size, batch, producers, partitions int) float64 {
	bytes := float64(size * batch)
	us := m.request + m.record*float64(batch) + bytes/1000
	slower := (1 + m.partition*float64(partitions)) * math.Pow(max(1, bytes*float64(producers)/m.cache), 0.3)
	return 1e6 * float64(batch) / us * min(float64(producers), float64(partitions), m.lanes) / slower
}

func TestMaxIsNearTheBestOfAllShapes(t *testing.T) {
	for name, m := range map[string]model{
		"one thread, small cache": {request: 10, record: 0.05, lanes: 1, cache: 100e3, partition: 0.05},
		"two cores":               {request: 150, record: 0.2, lanes: 2, cache: 4e6, partition: 0.01},
		"slow flush":              {request: 5000, record: 0.05, lanes: 16, cache: 1e9, partition: 0.002},
		"large machine":           {request: 60, record: 0.1, lanes: 48, cache: 30e6, partition: 0.001},
	} {
		best := map[int]float64{}
		for _, size := range []int{100, 1000} {
			for batch := 4000 / size; batch <= 1e6/(size+12); batch += 1 + batch/4 {
				for n := 1; n <= 256; n += 1 + n/4 {
					best[size] = max(best[size], m.recordsASecond(size, batch, n, n))
				}
			}
		}
		random, runs := rand.New(rand.NewPCG(1, 2)), 0
		peaks, err := Max{Run: func(_ context.Context, _ bench.Target, s bench.Spec) (*bench.Result, error) {
			runs++
			size, _ := strconv.Atoi(s.Size)
			rate := m.recordsASecond(size, s.BatchRecords, s.Producers, s.Partitions) * (1 + 0.01*random.NormFloat64())
			return &bench.Result{Spec: s, Load: bench.Load{Achieved: rate}}, nil
		}}.Do(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for size, r := range map[int]*bench.Result{1000: peaks.Bytes.Result, 100: peaks.Records.Result} {
			if r.Spec.Size != strconv.Itoa(size) || r.Load.Achieved < 0.9*best[size] || runs > 24 {
				t.Errorf("%s, %d bytes: %.0f of %.0f records/s after %d runs: %+v", name, size, r.Load.Achieved, best[size], runs, peaks.Tried)
			}
		}
	}
}

func TestMaxKeepsWhatTheUserHasSet(t *testing.T) {
	peaks, err := Max{Spec: bench.Spec{Size: "500", Producers: 3, Partitions: 5}, Run: func(_ context.Context, _ bench.Target, s bench.Spec) (*bench.Result, error) {
		if s.Size != "500" || s.Producers != 3 || s.Partitions != 5 || s.BatchRecords*512 > 1<<20 {
			t.Errorf("%+v", s)
		}
		return &bench.Result{Spec: s, Load: bench.Load{Achieved: float64(s.BatchRecords)}}, nil
	}}.Do(t.Context())
	if err != nil || peaks.Bytes.Result != peaks.Records.Result || peaks.Bytes.Result.Spec.BatchRecords < 1900 {
		t.Errorf("%v, %+v", err, peaks.Tried)
	}
}

func TestLimitOfARun(t *testing.T) {
	const s = time.Second
	for i, c := range []struct {
		broker, thread, own, io time.Duration // times in a window of 10 s with 4 cores
		change                  func(*bench.Result)
		want                    Limit
	}{
		{25 * s, 8 * s, 13 * s, 0, nil, LimitBrokerCPU},
		{13 * s, 8 * s, 25 * s, 0, nil, LimitGenerator},
		{12 * s, 10 * s, 3 * s, 0, nil, LimitBrokerCPU},
		{5 * s, 2 * s, 3 * s, 6 * s, nil, LimitDisk},
		{5 * s, 2 * s, 3 * s, 0, nil, LimitUnknown},
		{5 * s, 2 * s, 3 * s, 0, func(r *bench.Result) { r.Machine.Idle = 0 }, LimitUnknown},
		{5 * s, 2 * s, 10 * s, 0, func(r *bench.Result) { r.Invalid = []string{"busy"} }, LimitGenerator},
		{5 * s, 2 * s, 3 * s, 0, func(r *bench.Result) { r.NetworkWait = 0.9 }, LimitNetwork},
		{0, 0, 3 * s, 6 * s, func(r *bench.Result) { r.Brokers = nil }, LimitBroker},
	} {
		r := &bench.Result{Brokers: []host.Usage{{Elapsed: 10 * s, User: c.broker, Busiest: c.thread}}, Own: host.Usage{Elapsed: 10 * s, User: c.own},
			Machine: host.Machine{Elapsed: 10 * s, Cores: 4, Idle: 40*s - c.broker - c.own}}
		r.Machine.Stalled.IO = c.io
		if c.change != nil {
			c.change(r)
		}
		if got, why := LimitOf(r); got != c.want {
			t.Errorf("case %d: %s (%s), want %s", i, got, why, c.want)
		}
	}
}
