package report

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/base/text"
)

// unreliable marks a percentile with too few samples.
const unreliable = "?"

// samplesAreRequests explains why a table has fewer samples than records.
const samplesAreRequests = "samples: the records of one request share its latency, so they count as one sample"

// Text writes a result for a terminal.
func Text(w io.Writer, r *bench.Result) error {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-11s %s\n", name, fmt.Sprintf(format, args...))
	}
	_, target := name(r)
	if r.Spec.Name != "" {
		target = r.Spec.Name + ", " + target
	}
	if r.Interrupted {
		target += " (interrupted)"
	}
	fmt.Fprintf(&b, "%s: %s\n", target, achieved(r))
	line("load", "%s", load(r))
	line("durability", "%s", durabilityText(r))
	line(verified(r))
	b.WriteByte('\n')
	latencies(&b, r)
	b.WriteByte('\n')
	line("requests", "%s", requests(r))
	if u := usage(r); u.cores.known {
		remote := slices.ContainsFunc(r.Brokers, func(b host.Usage) bool { return b.Metrics != "" })
		user := " (" + u.user.percent() + " in user mode)"
		if remote { // metrics do not have it
			user = ""
		}
		line("broker", "%s cores%s; CPU time: %s s per GB %s, %s us per %s, %s us per record",
			u.cores, user, u.perGigabyte, u.verb, u.perRequest, u.unit, u.perRecord)
		if len(u.threads) > 1 { // threads with one name would only repeat the total
			line("  threads", "cores by thread name: %s", busiest(u, 6))
		}
		if remote {
			line("  memory", "resident %s", u.anon.size())
		} else {
			line("  memory", "private %s (peak %s), mapped files %s; %s written to disk", u.anon.size(), u.peak.size(), u.file.size(), u.written.size())
		}
		if remote || r.Target.Nodes > 1 {
			line("  measured", "%s", measured(r))
		}
	} else {
		line("broker", "resource usage unknown, because no process ids were given and no metrics were found; see --pid and --metrics")
	}
	line("generator", "%s cores; its busiest thread was busy %s of the time", ownCores(r.Own), figure{r.Busy, true}.percent())
	if r.Host.Kernel != "" {
		line("machine", "%s", r.Host)
	}
	if r.Load.Asked == 0 && r.Load.Records > 0 && !r.Interrupted {
		line("limit", "%s", limitText(r))
	}
	for _, c := range remarks(r) {
		for _, why := range c.why {
			line(c.word, "%s", why)
		}
	}
	if wait := windowWait(r); wait > 0 {
		line("note", "the median record waited %s ms for room among the requests in flight, which is most of its latency; "+
			"raise --batch-records, --in-flight or --producers", digits(wait))
	}
	for _, note := range r.Notes {
		line("note", "%s", note)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// achieved describes the requested and the achieved rate in one sentence.
func achieved(r *bench.Result) string {
	l := &r.Load
	s := fmt.Sprintf("%s records/s", text.Thousands(int64(l.Achieved+0.5)))
	if l.Asked > 0 {
		shown := func(rate float64) string {
			if l.Asked < 100 && l.Asked != math.Trunc(l.Asked) {
				return digits(rate)
			}
			return text.Thousands(int64(rate + 0.5))
		}
		s = fmt.Sprintf("%s records/s asked, %s achieved (%s)", shown(l.Asked), shown(l.Achieved), held(r).percent())
	}
	s += fmt.Sprintf(", %s MB/s for %s", digits(l.MegabytesASecond), lasting(l.Elapsed))
	if r.Spec.Warmup > 0 {
		s += " after " + lasting(r.Spec.Warmup) + " of warm-up"
	}
	return s
}

// load describes the workload in one line.
func load(r *bench.Result) string {
	s := &r.Spec
	parts := []string{s.Mode + " mode", "open loop, " + s.Arrivals + " arrivals"}
	if s.Rate == 0 {
		parts[1] = "closed loop"
	}
	keys, codec := "no keys", "no compression"
	if s.Keys != "none" {
		keys = "keys " + s.Keys
	}
	if s.Codec != "none" {
		codec = s.Codec + " compression"
	}
	when := "during"
	if s.Consume == "after" {
		when = "after"
	}
	parts = append(parts, valuesOf(s), keys, codec, text.Counted(s.Partitions, "partition"), text.Counted(s.Producers, "producer"),
		text.Counted(s.BatchRecords, "record")+" per batch", text.Counted(s.InFlight, "request")+" in flight",
		fmt.Sprintf("%s of %s reading %s the run", text.Counted(s.Groups, "group"), text.Counted(s.Consumers, "consumer"), when))
	if s.GroupProtocol {
		parts = append(parts, cmp.Or(s.GroupType, "classic")+" groups")
	}
	if s.Topics > 1 {
		parts = append(parts, "in each of "+text.Counted(s.Topics, "topic"))
	}
	if r.Shards > 0 {
		parts = append(parts, "from "+text.Counted(r.Shards, "generator"))
	}
	if s.Idempotent {
		parts = append(parts, "idempotent")
	}
	if s.Transactions > 0 {
		parts = append(parts, "transactions of "+text.Counted(s.Transactions, "record"))
	}
	if r.Load.Ratio > 0 && s.Codec != "none" {
		parts = append(parts, "compressed "+digits(r.Load.Ratio)+":1")
	}
	if n := r.Load.PreparedBatches; n > 0 {
		parts = append(parts, text.Thousands(int64(n))+" batches prepared before the run")
	}
	return strings.Join(parts, ", ")
}

// verified describes the verification of the records, with its counts.
func verified(r *bench.Result) (word, format, sums string) {
	l := &r.Load
	sums = fmt.Sprintf("%s attempted = %s acked + %s failed; %s consumed by %s: ",
		text.Thousands(l.Attempted), text.Thousands(l.Acked), text.Thousands(l.Failed),
		text.Thousands(l.Consumed), text.Counted(r.Spec.Groups, "group"))
	if r.Errors > 0 {
		sums += text.Counted(r.Errors, "error") + " of requests; "
	}
	v := r.Verdict
	if r.Interrupted {
		found := fmt.Sprintf("not to the end, so lost records are unknown; %d duplicated, %d out of order, %d corrupted",
			v.Duplicated, v.Reordered, v.Corrupted)
		_, sums, _ = strings.Cut(sums, " = ") // the records in flight are neither acked nor failed
		return "verified", "%s", sums + found + strings.Join(append([]string{""}, v.Examples...), "\n            ")
	}
	if !r.Verdict.Intact() {
		return "verified", "%s", sums + "NO: " + r.Verdict.String() + strings.Join(append([]string{""}, r.Verdict.Examples...), "\n            ")
	}
	switch {
	case r.Part != nil:
		return "verified", "%s", sums + fmt.Sprintf("not yet, this is shard %v; millrace bench merge verifies all shards together", r.Part.Shard)
	case r.Spec.GroupType == "share":
		return "verified", "%s", sums + "each unchanged, " + text.Thousands(l.Redelivered) + " delivered again"
	}
	return "verified", "%s", sums + "each once, in order, unchanged"
}

func latencies(b *strings.Builder, r *bench.Result) {
	fmt.Fprintf(b, "%-11s", "latency, ms")
	for _, p := range percentiles {
		fmt.Fprintf(b, " %8s ", p.name)
	}
	fmt.Fprintf(b, " %8s %9s\n", "max", "samples")
	marked, batched := false, false
	for _, w := range rows(r) {
		fmt.Fprintf(b, " %-10s", w.name)
		for _, p := range percentiles {
			mark := " "
			if !p.reliable(w.of) {
				mark, marked = unreliable, true
			}
			fmt.Fprintf(b, " %8s%s", digits(p.at(w.of)), mark)
		}
		fmt.Fprintf(b, " %8s %9s\n", digits(w.of.Max), text.Thousands(w.of.Samples))
		batched = batched || w.of.Samples < w.of.Count
	}
	for _, w := range rows(r) {
		if w.key != bench.LatencyProduce && w.key != bench.LatencyEndToEnd {
			fmt.Fprintf(b, "  %s: %s\n", w.name, w.what)
		}
	}
	if r.Saturated && r.Samples(bench.LatencyProduce) == 0 {
		b.WriteString("  produce: unknown, because the run ended before the queue of the warm-up was sent\n")
	}
	if batched {
		fmt.Fprintf(b, "  %s\n", samplesAreRequests)
	}
	if marked {
		fmt.Fprintf(b, "  %s fewer than %d samples are above it: do not quote\n", unreliable, minAbove)
	}
	for _, w := range rows(r) {
		if w.of.Beyond > 0 {
			fmt.Fprintf(b, "  %s: %s above 60 s counted as 60 s\n", w.name, text.Counted(w.of.Beyond, "sample"))
		}
	}
}

func requests(r *bench.Result) string {
	l := &r.Load
	s := fmt.Sprintf("%s produce requests/s of %s records", rate(r, l.Requests).whole(), per(float64(l.Records), float64(l.Requests)))
	if l.Fetches > 0 {
		s += fmt.Sprintf(", %s fetches/s of %s records", rate(r, l.Fetches).whole(), per(float64(l.Fetched), float64(l.Fetches)))
	}
	if l.Asked > 0 {
		s += fmt.Sprintf("; at most %s due and not acknowledged", text.Counted(l.PeakBacklog, "record"))
	}
	if behind := float64(l.Fetched) / float64(l.Records*int64(r.Spec.Groups)); l.Asked == 0 && r.Spec.Consume == "live" && r.Part == nil && behind < 0.95 {
		s += fmt.Sprintf("; the consumers fell behind and read %s records/s", rate(r, l.Fetched/int64(r.Spec.Groups)).whole())
	}
	if l.CaughtUpAfter > 0 {
		s += "; caught up after " + lasting(l.CaughtUpAfter)
	}
	return s
}

// busiest lists the threads with the highest usage, and the sum of the others.
func busiest(u use, n int) string {
	var parts []string
	rest := 0.0
	for i, t := range u.threads {
		if i < n && t.cores >= 0.0005 {
			parts = append(parts, fmt.Sprintf("%s %.3f", t.name, t.cores))
		} else {
			rest += t.cores
		}
	}
	if rest >= 0.0005 {
		parts = append(parts, fmt.Sprintf("others %.3f", rest))
	}
	return strings.Join(parts, ", ")
}

// remark is a reason why a result must not be quoted.
type remark struct {
	word, means string
	why         []string
}

func remarks(r *bench.Result) []remark {
	all := []remark{
		{"INVALID", "the generator was the bottleneck, so the figures do not describe the broker", r.Invalid},
		{"SATURATED", shortfall(r) + ", so the latencies are not meaningful", saturated(r)},
		{"DISTURBED", "other work on the machine exceeded the limits", r.Disturbed},
		{"COLD", "the broker is a JVM that was still compiling", compiling(r)},
	}
	if r.Interrupted {
		all[0].word, all[0].means = "INTERRUPTED", "the run was ended early, and its records are not verified"
	}
	there := all[:0]
	for _, c := range all {
		if len(c.why) > 0 {
			there = append(there, c)
		}
	}
	return there
}

func compiling(r *bench.Result) []string {
	share, cold := r.Compiling()
	if !cold {
		return nil
	}
	return []string{fmt.Sprintf("the JIT compiler used %.0f %% of the broker's CPU time; use --warm or a longer --warmup", 100*share)}
}

func saturated(r *bench.Result) []string {
	if !r.Saturated {
		return nil
	}
	if l := &r.Load; l.Due > 0 && l.Records > l.Due {
		return []string{fmt.Sprintf("the warm-up left a queue of %s, which is in the latencies; try a longer --warmup or a lower --rate",
			text.Counted(l.Records-l.Due, "record"))}
	}
	if r.Load.Kept() { // only the search for the highest rate marks such a run
		return []string{"the consumers fell behind the producers, so the end-to-end latencies are those of a queue"}
	}
	reached := fmt.Sprintf("%s of %s requested records/s; the latencies are those of a queue",
		rate(r, r.Load.Records).whole(), text.Thousands(int64(r.Load.Asked+0.5)))
	if lower := 0.7 * r.Load.Achieved; !byWindow(r) && lower >= 1 {
		reached += fmt.Sprintf(", so try --rate %.0f/s", lower)
	}
	return []string{reached, "limit: " + limitText(r)}
}

// limitText names the limit of a run that has no rate or has not reached it.
func limitText(r *bench.Result) string {
	limit, why := trial.LimitOf(r)
	return fmt.Sprintf("%s (%s)", limit, why)
}

// byWindow reports whether a run has missed its rate because the bench kept too few records in flight.
func byWindow(r *bench.Result) bool {
	limit, _ := trial.LimitOf(r)
	return r.Saturated && limit == trial.LimitWindow
}

// windowWait returns the ms that the median record has waited for the in-flight window in a run that has
// reached its rate, if that is more than the broker took. Otherwise it returns 0.
func windowWait(r *bench.Result) float64 {
	request := distributionOf(r, bench.LatencyService).P50
	wait := distributionOf(r, bench.LatencyProduce).P50 - request - distributionOf(r, bench.LatencySlip).P50
	if r.Spec.Mode != "raw" || r.Saturated || len(r.Invalid) > 0 || request == 0 || wait <= request { // a real client also lingers
		return 0
	}
	return wait
}

// shortfall says in a few words why a saturated run has missed its rate.
func shortfall(r *bench.Result) string {
	if byWindow(r) {
		return "the bench kept too few records in flight for the rate"
	}
	return "the broker could not keep up with the rate"
}
