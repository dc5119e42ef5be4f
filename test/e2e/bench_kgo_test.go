package e2e

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// Mode kgo fulfils the same requirements as mode raw: every record is acknowledged, read back and
// timed.
func TestBenchRunOfARealClient(t *testing.T) {
	t.Parallel()
	b := startForBench(t)
	const second = time.Second
	for _, spec := range []bench.Spec{
		{Name: "open loop", Rate: 2000 * rateShare, Warmup: second, Duration: effort.Pick(second, 2*second), Size: "1000"},
		{Name: "batches, partitions, producers, groups", Rate: 5000 * rateShare, Duration: second, BatchRecords: 10, Linger: 2 * time.Millisecond, Partitions: 6, Producers: 4, Groups: 2, Consumers: 3},
		{Name: "group protocol", Rate: 2000 * rateShare, Duration: second, Partitions: 6, Groups: 2, Consumers: 3, GroupProtocol: true},
		{Name: "closed loop", Duration: closedLoopLength, Size: "1000", BatchRecords: 16, Partitions: 3, Idempotent: true},
		{Name: "keys", Rate: 3000 * rateShare, Duration: second, Partitions: 6, Keys: "zipf:1000:0.99", Size: "lognormal:200:1", Arrivals: "bursty:30"},
		{Name: "acks 1, lz4, half random", Rate: 2000, Duration: second, Acks: "1", Codec: "lz4", Entropy: 0.5, BatchRecords: 100, Linger: 20 * time.Millisecond, Consume: "after"},
		{Name: "backlog", Rate: 500, Warmup: second / 2, Duration: second, Partitions: 2, Backlog: 1_000_000},
		{Name: "acks 0", Rate: 500 * rateShare, Duration: second, Acks: "0"},
	} {
		t.Run(spec.Name, func(t *testing.T) {
			spec.Mode = "kgo"
			r := runBench(t, b.Kafka, spec)
			if !r.Verdict.Intact() {
				t.Errorf("not intact: %s %q", r.Verdict, r.Verdict.Examples)
			}
			l := r.Load
			if spec.Backlog > 0 {
				made := l.Attempted - int64(spec.Rate*(spec.Warmup+spec.Duration).Seconds())
				if l.CaughtUpAfter == 0 || made < 1000 || r.Verdict.Consumed != l.Acked {
					t.Errorf("a backlog of %d records, caught up after %v; %d acknowledged, %d verified", made, l.CaughtUpAfter, l.Acked, r.Verdict.Consumed)
				}
				return
			}
			if l.Attempted == 0 || l.Attempted != l.Acked || r.Verdict.Consumed != l.Acked*int64(r.Spec.Groups) {
				t.Errorf("attempted %d, acknowledged %d, verified %d of %d groups", l.Attempted, l.Acked, r.Verdict.Consumed, r.Spec.Groups)
			}
			// Only the window counts, and a busy machine may get no answer before its end.
			answered := effort.Full() || (l.Records > 0 && l.Fetched > 0) || (spec.Consume == "after" && l.Records > 0)
			if answered && (l.Requests == 0 || (l.Fetches == 0 && spec.Consume != "after")) {
				t.Errorf("%d requests, %d fetches", l.Requests, l.Fetches)
			}
			if spec.Codec == "lz4" && (l.Ratio < 1.3 || l.Ratio > 2) {
				t.Errorf("half random bytes were compressed to one %.2fth", l.Ratio)
			}
			if spec.Rate == 0 {
				return
			}
			if want := int64(spec.Rate * (spec.Warmup + spec.Duration).Seconds()); l.Attempted != want {
				t.Errorf("%d records were sent, %d were due", l.Attempted, want)
			}
			window := int64(spec.Rate * spec.Duration.Seconds())
			for name, want := range map[string]int64{bench.LatencyProduce: window, bench.LatencySlip: window, bench.LatencyEndToEnd: window * int64(r.Spec.Groups)} {
				if name == bench.LatencyEndToEnd && spec.Consume == "after" {
					want = 0
				}
				if d := r.Latency[name]; (d == nil && want > 0) || (d != nil && d.Count != want) {
					t.Errorf("%s: %+v, want %d records", name, d, want)
				}
			}
		})
	}
}

// The clients would repeat their requests to leave the group for an hour.
func TestInterruptedBenchDoesNotWaitForAStoppedCluster(t *testing.T) {
	t.Parallel()
	for _, groupType := range []string{"classic", "consumer", "share"} {
		t.Run(groupType, func(t *testing.T) {
			t.Parallel()
			node := start(t, t.TempDir(), 0, "group.initial.rebalance.delay.ms=0")
			if _, err := kadm.NewClient(node.Client()).CreateTopic(bounded(t), 1, 1, nil, "t"); err != nil {
				t.Fatal(err)
			}
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			running, ended := make(chan struct{}), make(chan error, 1)
			begin := sync.OnceFunc(func() { close(running) })
			onLive := func(live bench.Live) {
				if live.Verified > 0 {
					begin()
				}
			}
			setup := bench.Setup{Target: bench.Target{Brokers: []string{node.Kafka}}, Live: onLive,
				Client: []kgo.Opt{kgo.RequestRetries(1 << 30), kgo.RetryTimeout(time.Hour)}}
			spec := bench.Spec{Mode: "kgo", GroupProtocol: true, GroupType: groupType, Topic: "t", Rate: 20, Duration: time.Minute}
			go func() {
				_, err := bench.Run(ctx, setup, spec)
				ended <- err
			}()
			select {
			case <-running:
			case err := <-ended:
				t.Fatal(err)
			}
			node.Stop()
			interrupt()
			select {
			case err := <-ended:
				if !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			case <-time.After(wait.Limit):
				t.Error("the run has not ended")
			}
		})
	}
}
