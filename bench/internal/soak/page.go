package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench/report/chart"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/testing/page"
)

// Paths in the repository.
const (
	storedResult = "bench/results/soak.json"
	pagePath     = "docs/soak.md"
	chartPath    = "docs/soak.svg"
)

const marker = "<!-- `make bench-soak-page` writes everything below this line. -->\n"

// publish stores a result in the repository at root, with its page and its chart.
func publish(from, root string) error {
	files, err := documents(from, root)
	if err != nil {
		return err
	}
	for path, text := range files {
		if err := replaceFile(filepath.Join(root, path), text); err != nil {
			return err
		}
	}
	return nil
}

// documents returns the texts of the repository's files for a result, by their paths.
func documents(from, root string) (map[string]string, error) {
	r, err := readResult(from)
	if err != nil {
		return nil, err
	}
	old, err := os.ReadFile(filepath.Join(root, pagePath))
	if err != nil {
		return nil, err
	}
	introduction, _, found := strings.Cut(string(old), marker)
	if !found {
		return nil, fmt.Errorf("%s lacks the line %s", pagePath, marker)
	}
	encoded, err := r.encode()
	return map[string]string{storedResult: encoded, chartPath: r.draw(), pagePath: introduction + marker + "\n" + r.report()}, err
}

// span names the length of some samples.
func (r *result) span(samples int) string {
	if seconds := samples * r.Interval; seconds%60 != 0 || seconds == 60 {
		return fmt.Sprint(seconds, " seconds")
	}
	return fmt.Sprint(samples*r.Interval/60, " minutes")
}

// progress describes the last sample in one line.
func (r *result) progress() string {
	s := r.Samples[len(r.Samples)-1]
	var all node
	for _, n := range s.Nodes {
		all.add(n)
	}
	return fmt.Sprintf("%s: %.1f MB/s, p99 %s; at most %s, %d descriptors and %s of disk a node; CPU: run %.0f %%, others %.0f %%, stolen %.0f %%",
		r.span(len(r.Samples)), s.Rate, chart.Millis(s.P99), chart.Bytes(float64(all.Memory)), all.Descriptors, chart.Bytes(float64(all.Disk)),
		s.CPU.Nodes+s.CPU.Generator+s.CPU.Kernel, s.CPU.Others, s.CPU.Stolen)
}

// report returns the verdict and the figures in Markdown.
func (r *result) report() string {
	var b strings.Builder
	say := func(format string, args ...any) { b.WriteString(page.Paragraph(fmt.Sprintf(format, args...)) + "\n") }
	fmt.Fprintf(&b, "## A run of %s\n\n", r.span(len(r.Samples)))
	say("The figures come from one run of `%s` (commit %s, %s) on this machine: %s.", r.Command, r.Commit, r.Date, r.Machine)
	if failures := r.failures(); len(failures) == 0 {
		say("**The run has passed.** No figure drifts, and no record is lost.")
	} else {
		say("**The run has not passed.**")
		for _, f := range failures {
			b.WriteString(page.Item(f))
		}
		b.WriteString("\n")
	}
	if len(r.Samples) == 0 {
		return b.String()
	}
	b.WriteString("![The figures of the run over time](soak.svg)\n\n")
	r.writeLoad(&b)
	if first, length := r.parts(); length > 0 {
		say("The warm-up lasts %s. The columns \"early\" and \"late\" are the medians of the next %[2]s and of the last %[2]s. "+
			"Of the three nodes, the table has the one that came closest to its limit.", r.span(first), r.span(length))
	}
	b.WriteString("| figure | early | late | limit of late | highest sample |\n|---|---|---|---|---|\n")
	for _, f := range figures {
		s := slices.MaxFunc(f.series(r.Samples), func(a, b series) int { return cmp.Compare(r.shareOfLimit(f, a), r.shareOfLimit(f, b)) })
		cells := "- | - | -"
		if early, late, ok := r.medians(s.values); ok {
			cells = f.format(early) + " | " + f.format(late) + " | " + f.format(f.limit(early))
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", f.name, cells, f.format(slices.Max(s.values)))
	}
	return b.String()
}

// writeLoad writes the tables of the work that the run has done, and of its CPU time.
func (r *result) writeLoad(b *strings.Builder) {
	count := func(what string, n int64) { fmt.Fprintf(b, "| %s | %s |\n", what, text.Thousands(n)) }
	b.WriteString("| load | figure |\n|---|---|\n")
	fmt.Fprintf(b, "| throughput of the stream | %.1f MB/s |\n", r.mean(func(s sample) float64 { return s.Rate }))
	if r.Stream != nil {
		count("records of the stream that were verified", int64(r.Stream.Consumed))
		count("records of the stream that were lost", int64(r.Stream.Lost))
		count("keys of the compacted topic that had their last value", int64(r.Keys))
	}
	for i, name := range groupNames {
		joins := sum(r.Samples, func(s sample) float64 { return float64(s.GroupJoins[i]) })
		records := sum(r.Samples, func(s sample) float64 { return float64(s.GroupRecords[i]) })
		count(fmt.Sprintf("members that joined the group `%s` and read records", name), int64(joins))
		count(fmt.Sprintf("records that the group `%s` read", name), int64(records))
	}
	b.WriteString("\n| CPU time | mean share of all cores |\n|---|---|\n")
	for _, user := range cpuUsers {
		fmt.Fprintf(b, "| %s | %.1f %% |\n", user.name, r.mean(user.share))
	}
	b.WriteString("\n")
}

// shareOfLimit returns the late value of a series divided by its limit, or 0 if the run is too short.
func (r *result) shareOfLimit(f figure, s series) float64 {
	early, late, _ := r.medians(s.values)
	return late / f.limit(early)
}
