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
	"github.com/millrace/millrace/internal/base/text"
)

// unreliable marks a percentile with too few samples.
const unreliable = "?"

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
		user := " (user " + u.user.percent() + ")"
		if remote { // metrics do not have it
			user = ""
		}
		line("broker", "%s cores%s, %s CPU-s/GB %s, %s us a %s, %s us a record", u.cores, user, u.perGigabyte, u.verb, u.perRequest, u.unit, u.perRecord)
		if len(u.threads) > 0 {
			line("  threads", "%s", busiest(u, 6))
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
	line("generator", "%s cores, busiest thread %s of the window", ownCores(r.Own), figure{r.Busy, true}.percent())
	if r.Host.Kernel != "" {
		line("machine", "%s", r.Host)
	}
	for _, c := range remarks(r) {
		for _, why := range c.why {
			line(c.word, "%s", why)
		}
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
	parts = append(parts, valuesOf(s), "keys "+s.Keys, "codec "+s.Codec, text.Counted(s.Partitions, "partition"), text.Counted(s.Producers, "producer"),
		text.Counted(s.BatchRecords, "record")+" a batch", fmt.Sprintf("%d in flight", s.InFlight),
		fmt.Sprintf("%s of %s, %s", text.Counted(s.Groups, "group"), text.Counted(s.Consumers, "consumer"), s.Consume))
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
	marked := false
	for _, w := range rows(r) {
		fmt.Fprintf(b, " %-10s", w.name)
		for _, p := range percentiles {
			mark := " "
			if !p.reliable(w.of.Count) {
				mark, marked = unreliable, true
			}
			fmt.Fprintf(b, " %8s%s", digits(p.at(w.of)), mark)
		}
		fmt.Fprintf(b, " %8s %9s\n", digits(w.of.Max), text.Thousands(w.of.Count))
	}
	for _, w := range rows(r) {
		if w.key != bench.LatencyProduce && w.key != bench.LatencyEndToEnd {
			fmt.Fprintf(b, "  %s: %s\n", w.name, w.what)
		}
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
		{"SATURATED", "the broker could not keep up with the rate, so the latencies are not meaningful", saturated(r)},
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
	return []string{fmt.Sprintf(
		"%s of %s requested records/s, with the maximum number of requests in flight; the latencies are those of a queue, so try --rate %.0f/s",
		rate(r, r.Load.Records).whole(), text.Thousands(int64(r.Load.Asked+0.5)), 0.7*r.Load.Achieved)}
}
