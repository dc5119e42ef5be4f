package summary

import (
	_ "embed"
	"fmt"
	"strings"

	"github.com/millrace/millrace/bench/trial"
)

// TuningTable is the name under which the summary has the figures of the how-to about tuning.
const TuningTable = "tuning"

const tuningPage = "docs/how-to/tune.md"

// tuningText is the how-to with a line {{NAME}} for the command and for the table.
//
//go:embed tuning.txt
var tuningText string

// Effect has the medians of some runs of `millrace bench run`.
type Effect struct {
	Median      float64 `json:"median_ms"`
	P99         float64 `json:"p99_ms"`
	Cores       float64 `json:"cores"`
	Compression float64 `json:"compression_ratio"`
	Disturbed   bool    `json:"disturbed,omitempty"`
	Invalid     bool    `json:"invalid,omitempty"` // the generator was the limit
	Behind      bool    `json:"behind,omitempty"`  // the broker did not keep up with the rate
}

// TuningCommand is a row of the how-to.
type TuningCommand struct {
	Name  string
	Flags string // flags of `millrace bench run`
}

// baseFlags has the flags to which the rows add their own. It uses a real client, and the other pages
// have no similar load, because two measurements of the same one would contradict each other.
const baseFlags = "--mode kgo --rate 5k/s -P 4 -p 4 --batch-records 16 --data json --warmup 1s --duration 5s"

// tuningRows has the rows with their further flags.
var tuningRows = []TuningCommand{
	{"linger-0", "--linger 0s"},
	{"linger-10", "--linger 10ms"},
	{"linger-lz4", "--linger 10ms -z lz4"},
}

// TuningCommands returns the rows of the how-to with all their flags.
func TuningCommands() (commands []TuningCommand) {
	for _, row := range tuningRows {
		commands = append(commands, TuningCommand{row.Name, baseFlags + " " + row.Flags})
	}
	return commands
}

// tuningMarkdown returns the table of the how-to. It leaves out the rows that were not measured.
func tuningMarkdown(t *Table) string {
	rows := [][]string{{"further flags", "median", "p99", "cores", "compression ratio"}}
	for _, command := range tuningRows {
		e, measured := t.Effects[command.Name]
		if !measured {
			continue
		}
		label, median := "`"+command.Flags+"`", format(e.Median, "ms")
		if e.Disturbed {
			label += disturbedMark
		}
		if e.Invalid {
			median += invalidMark
		}
		if e.Behind {
			median += behindMark
		}
		rows = append(rows, []string{label, median, format(e.P99, "ms"), fmt.Sprintf("%.2f", e.Cores), trial.Digits(e.Compression)})
	}
	if len(rows) == 1 {
		return notMeasured
	}
	table := markdown(rows)
	if marks := legend(table); marks != "" {
		table += "\n" + wrap(marks, "")
	}
	return t.withNotes(table)
}

// tuning returns the how-to.
func (s *Summary) tuning() string {
	return strings.NewReplacer(
		"{{command}}", "millrace bench run -b kafka1:9092 \\\n  "+baseFlags,
		"{{effects}}\n", tuningMarkdown(s.table(TuningTable)),
	).Replace(tuningText)
}
