package bench

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/bench/host"
)

// fingerprints caches the fingerprints of this machine by data directory, because taking one needs
// 0.25 s.
var fingerprints sync.Map

// fingerprint describes this machine and the file system of the broker's data. If the broker runs
// elsewhere, it describes the file system of the working directory.
func fingerprint(pids []int) host.Fingerprint {
	dir := host.DataDir(pids)
	f, known := fingerprints.Load(dir)
	if !known {
		f, _ = fingerprints.LoadOrStore(dir, host.Read(dir))
	}
	return f.(host.Fingerprint)
}

// measurements returns a result without a verdict, after every part of the run has ended.
func (r *run) measurements(w *watch) *Result {
	c := r.collect
	res := &Result{
		Schema: ResultSchema, Version: r.setup.Version, Started: r.clock.zero.Add(r.span.begin), Command: r.setup.Command, Target: r.topic.target, Spec: r.spec,
		Latency: map[string]*Distribution{}, Series: c.series, intervals: c.intervals,
		Notes: r.setup.Notes, NetworkWait: r.network.share(),
	}
	res.Target.Pids = r.pids()
	for k, name := range kindNames {
		if c.total[k].histogram.TotalCount() > 0 {
			res.Latency[name] = NewDistribution(c.total[k])
		}
	}
	elapsed := r.span.to - r.span.from
	in := &c.window
	res.Load = Load{
		Acked: c.whole.acked, Failed: c.whole.failed, Consumed: c.whole.consumed, Unsent: r.unsent.Load(),
		Elapsed: elapsed, Records: in.acked, Bytes: in.bytes, Requests: in.requests,
		Fetched: in.consumed, FetchedBytes: in.fetchedSize, Fetches: in.fetches,
		Redelivered: r.redelivered.Load(),
		Asked:       r.spec.Rate, Achieved: float64(in.acked) / elapsed.Seconds(), MegabytesASecond: float64(in.bytes) / 1e6 / elapsed.Seconds(),
		PeakBacklog: c.peak,
	}
	if slip := res.Latency[LatencySlip]; r.spec.Rate > 0 && slip != nil {
		res.Load.Due = slip.Count
	}
	if r.spec.Rate > 0 {
		res.Load.Due += r.unsent.Load()
	}
	res.countSamples()
	if c.whole.sent > 0 && r.spec.Codec != "none" {
		res.Load.Ratio = float64(c.whole.raw) / float64(c.whole.sent)
	}
	if r.prepared != nil {
		res.Load.PreparedBatches = len(r.prepared.batches)
	}
	if r.spec.Backlog > 0 {
		res.Load.CaughtUpAfter = r.caughtUp()
	}
	if r.churn != nil {
		res.Load.Churned = r.churn.opened.Load()
		if n := r.churn.failed.Load(); n > 0 {
			r.errors.note("%d of the connections that were opened and closed failed, first: %v", n, *r.churn.first.Load())
		}
	}
	for _, b := range r.sentLogs {
		for i := range b.partitions {
			res.Load.Attempted += b.partitions[i].next
		}
	}
	res.Busy = math.Float64frombits(r.busiest.Load())
	w.fill(res)
	res.Host = fingerprint(r.pids())
	return res
}

const leaderMovedAdvice = "a leader moved during the run, as after a demotion or a restart, and mode raw does not follow it: " +
	"use --mode kgo, or set millrace.demotion.enable=false on the brokers"

// result assembles the result of a complete run.
func (r *run) result(w *watch) *Result {
	c, res := r.collect, r.measurements(w)
	res.Errors = r.errors.n.Load()
	res.Verdict = Verdict{Failed: res.Load.Failed, Examples: r.errors.mu.first}
	for _, group := range r.trackers {
		for _, t := range group {
			if r.setup.Shard.Count > 1 || r.setup.Unread {
				res.Verdict.Add(t.found)
			} else {
				res.Verdict.Add(t.verdict(partOf(r.sentLogs, t.topic, r.spec.Producers)))
			}
		}
	}
	if r.setup.Shard.Count > 1 {
		res.Part = r.part()
		res.Load.Asked *= float64(len(res.Part.Sent)) / float64(r.producers())
	}
	if early := c.whole.early; early > 0 {
		res.ClocksDiffer = true
		res.Invalid = append(res.Invalid,
			fmt.Sprintf("a record arrived %v before it was due: the clocks of the shards differ, so synchronise them", early.Round(time.Microsecond)))
	}
	moved := r.spec.Mode == "raw" && r.errors.leaderMoved.Load()
	if away := r.away(); away || (res.Verdict.NotRead > 0 && !moved) {
		res.GoneAfter = respondedFor(c.series, r.spec.Warmup)
		words := fmt.Sprintf("a broker became unavailable %.0f s after the start of the run", res.GoneAfter)
		if n := res.Verdict.NotRead; n > 0 {
			words += fmt.Sprintf("; %d acknowledged records could not be read and may still be on its disk", n)
		}
		res.Verdict.Examples = append([]string{words}, res.Verdict.Examples...)
	}
	if moved {
		res.Verdict.Examples = append([]string{leaderMovedAdvice}, res.Verdict.Examples...)
	}
	if l := &res.Load; l.Attempted != l.Acked+l.Failed {
		res.Verdict.example("attempted %d records, but %d were acknowledged and %d failed: the generator miscounted", l.Attempted, l.Acked, l.Failed)
		res.Verdict.Failed += max(l.Attempted-l.Acked-l.Failed, 1)
	}
	res.judge()
	return res
}

// away reports whether the end offset of some partition was unavailable after the run.
func (r *run) away() bool {
	return slices.ContainsFunc(r.trackers[0], func(t *tracker) bool { return t.end < 0 })
}

// respondedFor returns the number of seconds, warm-up included, until the last second in which a
// broker acknowledged or returned records.
func respondedFor(series []Second, warmup time.Duration) float64 {
	for i := len(series) - 1; i >= 0; i-- {
		if series[i].Acked+series[i].Consumed > 0 {
			return warmup.Seconds() + float64(series[i].Second+1)
		}
	}
	return 0
}

// Limits within which the generator does not distort the results.
const (
	slipFloor = 1.0  // ms: a lateness below this at p99 is ignored
	slipShare = 0.10 // tolerated lateness, as a share of the p99 of the produce latency
	busyLimit = 0.95 // share of the window that one thread may be busy
	// heldShare is the share of the due records that must be acknowledged in the window.
	heldShare = 0.995
	// debtTime is the longest queue, in seconds, that the warm-up may leave to the window. The
	// latencies of a longer queue would be those of the queue.
	debtTime = 0.1
)

// mayBeLate returns the highest acceptable lateness of the generator for a given produce latency.
// Both are p99 values in ms.
func mayBeLate(produce float64) float64 { return max(slipFloor, slipShare*produce) }

// pausesExplain reports whether the generator was late because the hypervisor paused the machine.
// Such pauses delay the broker as well, and make the run disturbed. A generator that lacks
// processor time is late for most records, or for longer than all pauses together.
func (r *Result) pausesExplain(slip *Distribution) bool {
	return r.Machine.Stolen() > host.MaxSteal && slip.P50 <= slipFloor && slip.P99 <= r.Machine.Steal.Seconds()*1000
}

// judge decides whether the figures describe the broker. It checks that the generator kept its
// schedule and had processor time to spare.
func (r *Result) judge() {
	l := &r.Load
	if slip, produce := r.Latency[LatencySlip], r.Latency[LatencyProduce]; slip != nil && produce != nil {
		if limit := mayBeLate(produce.P99); slip.P99 > limit && !r.pausesExplain(slip) {
			r.Invalid = append(r.Invalid, fmt.Sprintf("the generator was late by %g ms at p99 (limit %g ms): give it more processor time or lower the rate",
				math.Round(100*slip.P99)/100, math.Round(100*limit)/100))
		}
	}
	if r.Busy > busyLimit {
		r.Invalid = append(r.Invalid,
			fmt.Sprintf("a thread of the generator was busy %.0f %% of the time: the broker may be faster than measured", 100*r.Busy))
	}
	if l.Asked == 0 || l.Failed > 0 {
		return
	}
	// Random arrivals deviate from the nominal rate, so the number of records that were due is the
	// reference.
	due, records := float64(l.Due), float64(l.Records)
	short, debt := heldShare*due-records, records-due
	switch {
	case l.Due == 0:
		r.Invalid = append(r.Invalid, "no record was due during the measurement: measure longer or raise the rate")
	case debt > max((1-heldShare)*due, debtTime*l.Asked):
		// the window began with the queue of the warm-up, which is in its latencies
		r.Saturated = true
	case short <= 0:
	case float64(l.PeakBacklog) >= short:
		// The records waited for room among the requests in flight, or for their acknowledgement. The
		// generator is to blame only if they were never due.
		r.Saturated = true
	default:
		r.Invalid = append(r.Invalid, fmt.Sprintf("%.1f records/s were requested and %.1f reached, but the broker was not the limit", l.Asked, l.Achieved))
	}
}
