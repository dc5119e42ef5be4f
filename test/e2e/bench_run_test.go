package e2e

import (
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/wire"
)

// closedLoopLength is the duration of a run that sends as fast as it can.
var closedLoopLength = effort.Pick(time.Second/2, time.Second)

// A generator drops the records that are 5 s late. At the quick level a busy machine must never get
// so far behind, so the rates are lower and the broker does not wait for its disk.
var rateShare = effort.Pick(0.2, 1)

func startForBench(t *testing.T) *broker {
	t.Helper()
	return start(t, t.TempDir(), 0, "millrace.durability="+effort.Pick("os", "fsync"))
}

func runBench(t *testing.T, addr string, spec bench.Spec) *bench.Result {
	t.Helper()
	r, err := bench.Run(bounded(t), bench.Setup{Target: bench.Target{Brokers: []string{addr}}}, spec)
	if err != nil {
		t.Fatal(err)
	}
	if spec.Rate == 0 && r.Load.Attempted == 0 && spec.Duration < 10*time.Second {
		t.Logf("the generator got no processor in %v; running it for twice as long", spec.Duration)
		spec.Duration *= 2
		return runBench(t, addr, spec)
	}
	t.Logf("%s: %+v; %s; invalid %q, saturated %v, busy %.2f", spec.Name, r.Load, r.Verdict, r.Invalid, r.Saturated, r.Busy)
	for name, d := range r.Latency {
		t.Logf("  %-8s %+v", name, d.LatencySummary)
	}
	return r
}

// A run with a topic that does not exist fails after a few seconds.
func TestBenchOfNoTopic(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0)
	ctx := within(t, 20*time.Second) // less than the time to wait for a new topic
	_, err := bench.Run(ctx, bench.Setup{Target: bench.Target{Brokers: []string{b.Kafka}}}, bench.Spec{Topic: "nowhere", Duration: time.Second})
	if err == nil || !strings.Contains(err.Error(), "topic nowhere does not exist") {
		t.Error(err)
	}
}

// The generator runs against the real broker with each way of sending. Every record is
// acknowledged, read back and timed.
func TestBenchRun(t *testing.T) {
	t.Parallel()
	b := startForBench(t)
	const second = time.Second
	for _, spec := range []bench.Spec{
		{Name: "open loop", Rate: 2000 * rateShare, Warmup: second, Duration: effort.Pick(second, 2*second), Size: "1000"},
		{Name: "open loop, batches, partitions, producers, groups", Rate: 5000 * rateShare, Duration: second, BatchRecords: 10, Partitions: 6, Producers: 20, Groups: 2, Consumers: 3},
		{Name: "closed loop", Duration: closedLoopLength, Size: "1000", BatchRecords: 16, Partitions: 3, Idempotent: true},
		{Name: "large", Duration: closedLoopLength, InFlight: effort.Pick(1, 0), Size: "65000", TopicConfigs: map[string]string{"millrace.durability": "os"}},
		{Name: "keys", Rate: 5000 * rateShare, Duration: second, BatchRecords: 10, Partitions: 6, Keys: "zipf:1000:0.99", Size: "lognormal:200:1"},
		{Name: "keys one by one", Rate: 2000 * rateShare, Duration: second, Partitions: 6, Keys: "uniform:100000", Arrivals: "poisson"},
		{Name: "backlog", Rate: 500, Warmup: second, Duration: second, Backlog: effort.Pick[int64](5, 20) << 20, Idempotent: true, BatchRecords: 50, Partitions: 3, Producers: 2},
		{Name: "company", Rate: 500 * rateShare, Duration: second, Idle: 200, Churn: 100},
		{Name: "acks 1", Rate: 500 * rateShare, Duration: second, Acks: "1", Consume: "after"},
		{Name: "acks 0", Rate: 500 * rateShare, Duration: second, Acks: "0"},
		{Name: "gzip", Rate: 500 * rateShare, Duration: second, Codec: "gzip", BatchRecords: 5},
		{Name: "lz4", Rate: 500 * rateShare, Duration: second, Codec: "lz4", BatchRecords: 5},
		{Name: "zstd", Rate: 500 * rateShare, Duration: second, Codec: "zstd", BatchRecords: 5, Idempotent: true},
		{Name: "snappy", Rate: 500 * rateShare, Duration: second, Codec: "snappy", BatchRecords: 5},
	} {
		t.Run(spec.Name, func(t *testing.T) {
			if !effort.Full() && spec.Rate > 0 && !spec.Idempotent {
				spec.InFlight = 1000 // slow answers do not hold the schedule back
			}
			r := runBench(t, b.Kafka, spec)
			if !r.Verdict.Intact() {
				t.Errorf("not intact: %s %q", r.Verdict, r.Verdict.Examples)
			}
			l := r.Load
			if spec.Backlog > 0 {
				// One batch is due every 100 ms. A faster broker has no records during the
				// catch-up.
				if l.CaughtUpAfter == 0 || (r.Latency[bench.LatencyCatchUp] == nil && l.CaughtUpAfter > 200*time.Millisecond) {
					t.Errorf("caught up after %v, %v", l.CaughtUpAfter, r.Latency)
				}
				if made := l.Attempted - int64(spec.Rate*2); made < spec.Backlog/1000 || made > spec.Backlog/1000+200 {
					t.Errorf("a backlog of %d records, %d bytes were asked for", made, spec.Backlog)
				}
				return
			}
			if spec.Churn > 0 && l.Churned < 90 {
				t.Errorf("%d connections were opened and closed", l.Churned)
			}
			if l.Attempted == 0 || l.Attempted != l.Acked || r.Verdict.Consumed != l.Acked*int64(r.Spec.Groups) {
				t.Errorf("attempted %d, acknowledged %d, verified %d of %d groups", l.Attempted, l.Acked, r.Verdict.Consumed, r.Spec.Groups)
			}
			seconds := int(math.Ceil((spec.Warmup + r.Spec.Duration).Seconds()))
			if len(r.Series) != seconds || r.Series[0].Second != -int(spec.Warmup/second) {
				t.Errorf("%d seconds from %d, want %d", len(r.Series), r.Series[0].Second, seconds)
			}
			if spec.Rate == 0 {
				return
			}
			// The schedule is exact, so the number of records and latencies is known.
			if want := int64(spec.Rate * float64(seconds)); l.Attempted != want && spec.Arrivals != "poisson" {
				t.Errorf("%d records were sent, %d were due", l.Attempted, want)
			}
			window := int64(spec.Rate * spec.Duration.Seconds())
			if spec.Arrivals == "poisson" {
				window = l.Attempted
			}
			for name, want := range map[string]int64{bench.LatencyProduce: window, bench.LatencySlip: window, bench.LatencyEndToEnd: window * int64(r.Spec.Groups)} {
				d := r.Latency[name]
				if name == bench.LatencyEndToEnd && spec.Consume == "after" {
					if d != nil {
						t.Errorf("%d records that were read afterwards were timed end to end", d.Count)
					}
				} else if d == nil || d.Count != want {
					t.Errorf("%s: %+v, want %d records", name, d, want)
				}
			}
		})
	}
}

// If the broker dies, the run ends and the verdict reports it. Acknowledged records are on its disk
// and do not count as lost.
func TestBenchBrokerDies(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0)
	r, err := bench.Run(bounded(t), bench.Setup{
		Target: bench.Target{Brokers: []string{b.Kafka}},
		Live: func(l bench.Live) {
			if l.Phase == "measure" {
				b.Kill()
			}
		},
	}, bench.Spec{Rate: 1000, Duration: 3 * time.Second, Producers: 3, Partitions: 2})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%+v, %s, %q", r.Load, r.Verdict, r.Verdict.Examples)
	if r.Sound() || r.Load.Failed == 0 || r.Load.Attempted != r.Load.Acked+r.Load.Failed || len(r.Verdict.Examples) == 0 {
		t.Errorf("%+v, %s, %q", r.Load, r.Verdict, r.Verdict.Examples)
	}
	if r.Verdict.Lost != 0 || r.GoneAfter < 1 || r.GoneAfter > 3 || !strings.Contains(r.Verdict.Examples[0], "became unavailable") {
		t.Errorf("gone after %v s, %s, %q", r.GoneAfter, r.Verdict, r.Verdict.Examples)
	}
}

// afterMetadata is a hook of franz-go that is called after each response with metadata.
type afterMetadata func()

func (f afterMetadata) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, _ kgo.BrokerE2E) {
	if key == wire.KeyMetadata {
		f()
	}
}

// A broker of a cluster may learn of a new topic after the run has asked for it.
func TestBenchWaitsForANewTopic(t *testing.T) {
	t.Parallel()
	brokers := []string{startForBench(t).Kafka}
	create := sync.OnceFunc(func() {
		if err := bench.CreateTopic(bounded(t), bench.Options{Brokers: brokers, Topic: "new"}, nil); err != nil {
			t.Error(err)
		}
	})
	setup := bench.Setup{Target: bench.Target{Brokers: brokers}, Client: []kgo.Opt{kgo.WithHooks(afterMetadata(create))}}
	if _, err := bench.Run(bounded(t), setup, bench.Spec{Topic: "new", Rate: 100, Duration: time.Second / 10}); err != nil {
		t.Error(err)
	}
}

func TestBenchWithAnIdempotentClientEndsWithoutItsBroker(t *testing.T) {
	effort.OnlyFull(t, "the client waits for a minute")
	t.Parallel()
	b := start(t, t.TempDir(), 0)
	r, err := bench.Run(within(t, 5*time.Minute), bench.Setup{
		Target: bench.Target{Brokers: []string{b.Kafka}},
		Live: func(l bench.Live) {
			if l.Phase == "measure" {
				b.Kill()
			}
		},
	}, bench.Spec{Mode: "kgo", Idempotent: true, Rate: 1000, Duration: 3 * time.Second})
	if err != nil || r.Load.Failed == 0 || r.GoneAfter == 0 {
		t.Fatalf("%v, %+v", err, r)
	}
}
