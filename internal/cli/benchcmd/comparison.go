package benchcmd

import (
	"fmt"
	"io"
	"strconv"

	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
)

// printComparison prints the headline, and then the figures behind it.
func printComparison(w io.Writer, c *trial.Comparison) error {
	if _, err := fmt.Fprintf(w, "%s\n\n", c.Headline); err != nil {
		return err
	}
	rows := [][]string{{"FIGURE", "UNIT", c.A, c.B, "RATIO", "INTERVAL", "PAIRS", "VERDICT"}}
	for _, m := range c.Metrics {
		row := []string{m.Metric, m.Unit, trial.Digits(m.A), trial.Digits(m.B), trial.Digits(m.Ratio), "-", strconv.Itoa(m.N), verdict(m.Difference, c.B)}
		if m.N == 0 {
			row[2] = "-"
			row[3] = "-"
			row[4] = "-"
		}
		if m.Interval != nil {
			row[5] = trial.Digits(m.Interval.Low) + " to " + trial.Digits(m.Interval.High)
		}
		rows = append(rows, row)
	}
	// The figures of the few valid runs would suggest a verdict.
	if invalid, _ := c.InvalidRuns(); invalid == 0 || c.Sound() {
		if err := cli.PrintTable(w, rows); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	_, err := fmt.Fprintf(w, "%-11s %s %s, %s %s\n", "durability", c.A, c.Durability[0], c.B, c.Durability[1])
	for _, note := range c.Notes {
		if err == nil {
			_, err = fmt.Fprintf(w, "%-11s %s\n", "note", note)
		}
	}
	return err
}

func verdict(d trial.Difference, b string) string {
	switch d {
	case trial.Better, trial.Worse:
		return b + " is " + string(d)
	case trial.None:
		return "no difference"
	}
	return "too few pairs"
}

// figure formats a number with four significant digits.
func figure(v float64) string {
	if v >= 10000 {
		return cli.Thousands(int64(v + 0.5))
	}
	return strconv.FormatFloat(v, 'g', 4, 64)
}
