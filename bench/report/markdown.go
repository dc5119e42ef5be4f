package report

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/trial"
)

// Markdown writes a table for each suite. It has a row for each figure and a column for each
// target. Further columns hold the ratios of the last target to each of the others. The headline
// metric has a confidence interval of 95 %, and its ratio is in parentheses if there is no
// significant difference. The other ratios have no interval and should not be quoted.
//
// Comparisons, sweeps, peaks and single runs outside a suite get tables of their own.
func Markdown(w io.Writer, d Document) error {
	var b strings.Builder
	for i, s := range d.Suites {
		if i > 0 {
			b.WriteByte('\n')
		}
		markdownSuite(&b, s)
	}
	markdownOthers(&b, d)
	if b.Len() == 0 {
		return errors.New("there are no results to report")
	}
	_, err := io.WriteString(w, strings.TrimPrefix(b.String(), "\n"))
	return err
}

func markdownSuite(b *strings.Builder, s *trial.SuiteResult) {
	last := s.Targets[len(s.Targets)-1]
	b.WriteString("| workload | figure |")
	for _, t := range s.Targets {
		b.WriteString(" " + t + " |")
	}
	for _, t := range s.Targets[:len(s.Targets)-1] {
		b.WriteString(" " + last + " / " + t + " |")
	}
	b.WriteString(" n |\n|" + strings.Repeat("---|", 2*len(s.Targets)+2) + "\n")
	for _, c := range s.Cells {
		label := c.Cell
		for _, name := range figuresOf(c) {
			m, err := trial.MetricNamed(name)
			if err != nil {
				continue // a metric of a later version
			}
			if markdownRow(b, s, c, m, label) {
				label = ""
			}
		}
	}
	b.WriteByte('\n')
	for _, c := range s.Cells {
		fmt.Fprintf(b, "- %s: %s.", c.Cell, c.What)
		for _, t := range s.Targets {
			if why := c.Left[t]; why != "" && why != trial.FloorCannot {
				fmt.Fprintf(b, " %s: %s.", t, why)
			}
		}
		if v := c.Variant["floor"]; v != "" {
			fmt.Fprintf(b, " Minimal reference broker: %s.", strings.TrimPrefix(v, "floor/"))
		}
		if n := c.Vain(); n > 0 {
			fmt.Fprintf(b, " Runs repeated: %d.", n)
		}
		b.WriteByte('\n')
	}
}

// figuresOf returns the names of the most important figures of a workload, beginning with the
// headline metric.
func figuresOf(c trial.CellResult) []string {
	names := []string{c.Headline}
	add := func(more ...string) {
		for _, name := range more {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	switch {
	case strings.HasPrefix(c.Headline, bench.LatencyEndToEnd):
		add("e2e.p50", "e2e.p99", "e2e.p99.9", "cpu_per_request", "cores", "disk_per_byte")
	case c.Headline == "cpu_per_gb_out":
		add("e2e.p99", "caught_up")
	case c.Headline == "cores":
		add("rss_anon")
	case c.Headline == "create":
		add("delete", "anon_per_partition")
	case c.Headline == "transactions":
		add("commit.p50", "commit.p99", "cores")
	case c.Headline == "first_ack", c.Headline == "create_topic":
	default:
		add("cpu_per_request", "throughput", "produce.p50", "produce.p99", "disk_per_byte")
	}
	return names
}

// markdownRow writes the row of a figure. It reports whether any target has the figure.
func markdownRow(b *strings.Builder, s *trial.SuiteResult, c trial.CellResult, m trial.Metric, label string) bool {
	var figures, ratios []string
	some, n := false, 0
	for i, t := range s.Targets {
		text := "-"
		if v, ok := c.Figure(t, m.Name); ok {
			text, some = m.Format(v), true
		}
		figures = append(figures, text)
		if i == len(s.Targets)-1 {
			break
		}
		text = "-"
		if r := ratioTo(c, t, m.Name); r != nil && r.N > 0 {
			n = max(n, r.N)
			text = fmt.Sprintf("%.2f", r.Ratio)
			a, _ := c.Figure(t, m.Name)
			if b, _ := c.Figure(s.Targets[len(s.Targets)-1], m.Name); a > 0 && b > 0 {
				text = fmt.Sprintf("%.2f", b/a) // the figures in this row
			}
			if m.Name == c.Headline && r.Interval != nil {
				text = fmt.Sprintf("**%s** %.2f-%.2f", text, r.Interval.Low, r.Interval.High)
			}
			if m.Name == c.Headline && (r.Difference == trial.None || r.Difference == trial.TooFew) {
				text = "(" + strings.ReplaceAll(text, "**", "") + ")"
			}
		}
		ratios = append(ratios, text)
	}
	if some {
		fmt.Fprintf(b, "| %s | %s | %s | %d |\n", label, m.Words, strings.Join(append(figures, ratios...), " | "), n)
	}
	return some
}

// ratioTo returns the figure of the last target divided by that of a.
func ratioTo(c trial.CellResult, a, metric string) *trial.Ratio {
	for _, p := range c.Compared {
		if p.A != a {
			continue
		}
		for i := range p.Metrics {
			if p.Metrics[i].Metric == metric {
				return &p.Metrics[i]
			}
		}
	}
	return nil
}
