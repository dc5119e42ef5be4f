//go:build linux && !386 && !arm

package benchcmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/benchrun"
)

// suiteColumns are the figures in the table of a suite. A row has the figures of its workload.
var suiteColumns = []struct{ heading, metric string }{
	{"MB/S", "throughput"}, {"CPU-S/GB", "cpu_per_gb"}, {"US/REQUEST", "cpu_per_request"}, {"CORES", "cores"}, {"DISK B/BYTE", "disk_per_byte"},
	{"P50 MS", ".p50"}, {"P99 MS", ".p99"}, {"P99.9 MS", ".p99.9"},
}

// printSuite prints a row for each workload and target, and then the comparisons and problems.
func printSuite(w io.Writer, s *trial.SuiteResult) error {
	head := []string{"WORKLOAD", "TARGET", "RECORDS/S"}
	for _, col := range suiteColumns {
		head = append(head, col.heading)
	}
	rows := [][]string{append(head, "HEADLINE", "DURABILITY", "STATE")}
	for _, cell := range s.Cells {
		for _, target := range s.Targets {
			rows = append(rows, suiteRow(cell, target))
		}
	}
	if err := cli.PrintTable(w, rows); err != nil {
		return err
	}
	var b strings.Builder
	b.WriteByte('\n')
	for _, cell := range s.Cells {
		fmt.Fprintf(&b, "%-14s %s\n", cell.Cell, cell.What)
		for _, c := range cell.Compared {
			fmt.Fprintf(&b, "%-14s   %s\n", "", c.Headline)
		}
		for _, target := range s.Targets {
			for _, why := range suiteRemarks(cell, target) {
				fmt.Fprintf(&b, "%-14s   %s: %s\n", "", target, why)
			}
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// lastOf returns the last result of a workload on a target.
func lastOf(cell trial.CellResult, target string) (last *bench.Result) {
	for _, g := range cell.Segments {
		if g.Target == target && g.Result != nil {
			last = g.Result
		}
	}
	return last
}

// suiteRemarks returns the reasons why a row is not valid, or only partly.
func suiteRemarks(cell trial.CellResult, target string) (why []string) {
	if cell.Left[target] != "" {
		return []string{"left out: " + cell.Left[target]}
	}
	if cell.Error != "" {
		why = append(why, cell.Error)
	}
	if last := lastOf(cell, target); last != nil {
		state, because := benchrun.StateOf(last)
		for _, b := range because {
			why = append(why, state+", "+b)
		}
	}
	return why
}

// suiteRow returns the row of the last run of a workload on a target.
func suiteRow(cell trial.CellResult, target string) []string {
	row := []string{cell.Cell, target}
	last, state := lastOf(cell, target), "not run"
	switch {
	case cell.Left[target] != "":
		state = "left out"
	case cell.Error != "":
		state = "failed"
	case last != nil:
		state, _ = benchrun.StateOf(last)
	}
	if last == nil {
		return append(row, append(strings.Fields(strings.Repeat("- ", len(suiteColumns)+3)), state)...)
	}
	figures := cell.Figures[target]
	value := func(name string) string {
		m, err := trial.MetricNamed(name)
		if err != nil {
			return "-"
		}
		v, ok := cell.Figure(target, name)
		if !ok && figures == nil {
			v, ok = m.Of(last) // the run is not valid, which its state shows
		}
		if !ok {
			return "-"
		}
		return figure(v)
	}
	row = append(row, figureOr(last.Load.Achieved))
	latency := bench.LatencyProduce
	if d := last.Latency[bench.LatencyEndToEnd]; d != nil && d.Count > 0 {
		latency = bench.LatencyEndToEnd
	}
	for _, col := range suiteColumns {
		if strings.HasPrefix(col.metric, ".") {
			row = append(row, value(latency+col.metric))
		} else {
			row = append(row, value(col.metric))
		}
	}
	headline := cell.Headline + " " + value(cell.Headline)
	if m, err := trial.MetricNamed(cell.Headline); err == nil && m.Unit != "" {
		headline += " " + m.Unit
	}
	return append(row, headline, last.Target.Durability, state)
}

func figureOr(v float64) string {
	if v == 0 {
		return "-"
	}
	return cli.Thousands(int64(v + 0.5))
}
