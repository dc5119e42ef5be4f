package e2e

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/wire"
)

// The broker is stopped for S in every period T while records arrive at a fixed rate. Each record
// that is due during a stall is delayed until its end, even if it could not be sent. So the longest
// latency is S, and a share of S/2T of all records is slower than S/2. A generator that waits for
// the broker before it continues would only report a few slow records.
func TestBenchSeesStallsOfTheBroker(t *testing.T) {
	effort.OnlyFull(t, "two runs of 20 s on a quiet machine")
	for _, mode := range []string{"raw", "kgo"} {
		t.Run(mode, func(t *testing.T) {
			const attempts = 3
			for range attempts {
				result, stood := stalled(t, mode)
				less, more := judge(t, result, stood)
				if less != "" {
					t.Fatal(less) // no disturbance can make latencies shorter
				}
				if more == "" {
					return
				}
				// Stalls of the machine look like stalls of the broker. The limits are not relaxed;
				// the run is repeated.
				if len(result.Disturbed) == 0 {
					t.Fatal(more)
				}
				t.Logf("again: %s; %q", more, result.Disturbed)
			}
			t.Skipf("the machine was disturbed in each of %d runs: no stall was missed, whether any was exaggerated cannot be told", attempts)
		})
	}
}

// A proxy holds one request for the time of a stall. All records that are due in the first half of
// that time wait for more than half of it. A busy machine only makes them slower, so the test has
// no upper limit.
func TestBenchTimesRecordsThatWaitBehindAStall(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"raw", "kgo"} {
		t.Run(mode, func(t *testing.T) {
			m := newMeddler(t, func(*wire.ProduceRequest) fate {
				time.Sleep(stall + batch*time.Second/rate)
				return passed
			}, 5)
			r := runBench(t, m.address, bench.Spec{Mode: mode, Rate: rate, Duration: time.Second, BatchRecords: batch,
				TopicConfigs: map[string]string{"millrace.durability": "os"}})
			if !r.Verdict.Intact() || !m.meddled() {
				t.Fatalf("%v %v, after %d requests", r.Verdict, r.Verdict.Examples, m.produced.Load())
			}
			want := stall.Seconds() / 2 // share of the one second of the run
			for _, name := range []string{bench.LatencyProduce, bench.LatencyEndToEnd} {
				d := r.Latency[name]
				if d == nil || d.Count != rate {
					t.Fatalf("%s: %v, want %d records", name, d, rate)
				}
				if share := slower(t, d, stall/2); d.Max < float64(stall.Milliseconds()) || share < 0.8*want {
					t.Errorf("%s: max %.0f ms after a stall of %v; slower than half of it: %.2f %%, want %.2f %%", name, d.Max, stall, 100*share, 100*want)
				}
			}
		})
	}
}

const (
	stall  = 500 * time.Millisecond
	period = 5 * time.Second
	length = 4 * period
	rate   = 2000 // records per second
	// records that are due together; the first one in a stall may be due this much after its start
	batch = 10
)

// stalled runs the generator while the broker is stopped repeatedly. stood is the longest stop.
func stalled(t *testing.T, mode string) (result *bench.Result, stood time.Duration) {
	b := start(t, t.TempDir(), 0)
	defer b.Kill()
	ctx, cancel := context.WithCancel(within(t, 2*time.Minute))
	defer cancel()
	measuring := make(chan struct{})
	begun := false
	live := func(l bench.Live) {
		if l.Phase == "measure" && !begun {
			begun = true
			close(measuring)
		}
	}
	longest := make(chan time.Duration, 1)
	go func() {
		select {
		case <-measuring:
			longest <- halt(ctx, b.Pid(), int(length/period))
		case <-ctx.Done():
			longest <- 0
		}
	}()
	setup := bench.Setup{Target: bench.Target{Brokers: []string{b.Kafka}}, Pids: []int{b.Pid()}, Live: live}
	spec := bench.Spec{Mode: mode, Rate: rate, Warmup: time.Second, Duration: length, BatchRecords: batch}
	if mode == "kgo" {
		// Records that have waited are sent together, so that few others are delayed by them.
		spec.BatchRecords = 100
	}
	result, err := bench.Run(ctx, setup, spec)
	cancel()
	stood = <-longest
	if err != nil {
		t.Fatal(err)
	}
	return result, stood
}

// halt stops the process n times, once in each period. It returns the longest possible duration of
// a stop.
func halt(ctx context.Context, pid, n int) (longest time.Duration) {
	next := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	sleep := func(until time.Time) bool {
		timer.Reset(time.Until(until))
		select {
		case <-timer.C:
			return true
		case <-ctx.Done():
			return false
		}
	}
	for range n {
		if !sleep(next) {
			break
		}
		before := time.Now()
		_ = syscall.Kill(pid, syscall.SIGSTOP)
		// the first record that is due then waits for a whole stall
		again := sleep(time.Now().Add(stall + batch*time.Second/rate))
		_ = syscall.Kill(pid, syscall.SIGCONT)
		longest = max(longest, time.Since(before))
		if !again {
			break
		}
		next = next.Add(period)
	}
	return longest
}

// judge returns the figures that are too low and those that are too high.
func judge(t *testing.T, result *bench.Result, stood time.Duration) (less, more string) {
	if !result.Verdict.Intact() {
		t.Fatalf("%v %v", result.Verdict, result.Verdict.Examples)
	}
	const late = stall / 2
	want := stall.Seconds() / 2 / period.Seconds()
	for _, name := range []string{bench.LatencyProduce, bench.LatencyEndToEnd} {
		d := result.Latency[name]
		if d == nil || d.Count != int64(length.Seconds()*result.Spec.Rate) {
			t.Fatalf("%s: %v, want every record of %v at %v/s", name, d, length, result.Spec.Rate)
		}
		longest, share := time.Duration(d.Max*float64(time.Millisecond)), slower(t, d, late)
		found := fmt.Sprintf("%s: max %v after stalls of %v to %v; slower than %v: %.2f %%, want %.2f %%", name, longest, stall, stood, late, 100*share, 100*want)
		t.Log(found)
		if longest < stall || share < 0.8*want {
			less = found
		}
		if longest > stood+100*time.Millisecond || share > 1.2*want {
			more = found
		}
	}
	return less, more
}

// slower returns the share of latencies above a duration.
func slower(t *testing.T, d *bench.Distribution, than time.Duration) float64 {
	h, err := hdrhistogram.Decode([]byte(d.Histogram))
	if err != nil {
		t.Fatal(err)
	}
	var n int64
	for _, bar := range h.Distribution() {
		if bar.From > than.Microseconds() {
			n += bar.Count
		}
	}
	return float64(n) / float64(h.TotalCount())
}
