package summary

import (
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/base/text"
)

// pageText is BENCHMARKS.md with a line {{NAME}} for each table and for each generated paragraph.
//
//go:embed page.txt
var pageText string

var placeholder = regexp.MustCompile(`(?m)^\{\{([a-z]+)\}\}\n`)

// brokers are the names of the columns, in the order of a pair.
var brokers = [2]string{"Kafka", "Millrace"}

// Quoted lists the rows that the README repeats, by their ids.
var Quoted = []string{"peak", "latency", "cpu", "memory", "start"}

func (s *Summary) page() (string, error) {
	rows, err := s.quoted()
	if err != nil {
		return "", err
	}
	unused := maps.Clone(s.Tables)
	page := placeholder.ReplaceAllStringFunc(pageText, func(line string) string {
		switch name := strings.Trim(line, "{}\n"); name {
		case "lead":
			return s.lead(rows)
		case "machine":
			return wrap(s.Machine+".", "")
		default:
			if s.Tables[name] == nil {
				err = errors.Join(err, fmt.Errorf("the summary has no table %s", name))
				return line
			}
			delete(unused, name)
			return s.Tables[name].Markdown()
		}
	})
	for name := range unused {
		err = errors.Join(err, fmt.Errorf("page.txt has no place for the table %s", name))
	}
	return page, err
}

// quoted returns the rows of Quoted.
func (s *Summary) quoted() (rows []Row, err error) {
	for _, id := range Quoted {
		at := -1
		if t := s.Tables["defaults"]; t != nil {
			at = slices.IndexFunc(t.Rows, func(r Row) bool { return r.ID == id })
		}
		if at < 0 {
			return nil, fmt.Errorf("the table defaults has no row %s", id)
		}
		rows = append(rows, s.Tables["defaults"].Rows[at])
	}
	if t := s.Tables["curve"]; t == nil || len(t.Curves) != len(brokers) {
		return nil, errors.New("the summary has no curve for each broker")
	}
	return rows, nil
}

// lead returns the first paragraphs.
func (s *Summary) lead(quoted []Row) string {
	peak, latency := quoted[0], quoted[1]
	lead := wrap(fmt.Sprintf("With default settings one node of Millrace takes %s, and one of Apache Kafka 4.4 takes %s. At 5,000 records/s, "+
		"99 %% arrive within %s; with Kafka, %s.", peak.cell(1), peak.cell(0), latency.cell(1), latency.cell(0)), "")
	lead += "\n" + wrap(fmt.Sprintf("Every figure is from one run of `make bench-kafka` with commit %s on %s.", s.Commit, s.Date), "")
	if s.Small {
		lead += "\n**This run had SMALL=1. Its figures mean nothing.**\n"
	}
	return lead
}

// wrap breaks a paragraph into lines of at most 120 columns. The lines after the first begin with
// indent.
func wrap(paragraph, indent string) string {
	var lines []string
	for word := range strings.FieldsSeq(paragraph) {
		switch last := len(lines) - 1; {
		case last < 0:
			lines = append(lines, word)
		case utf8.RuneCountInString(lines[last]+" "+word) > 120:
			lines = append(lines, indent+word)
		default:
			lines[last] += " " + word
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// Marks of figures. page.txt explains them.
const (
	disturbedMark = " \\*"
	invalidMark   = " †"
)

// format returns a figure with its unit. Times and sizes get the unit that suits their magnitude.
func format(v float64, unit string) string {
	switch {
	case v == 0:
		return "-"
	case unit == "ms" && v >= 1000:
		v, unit = v/1000, "s"
	case unit == "bytes":
		v, unit = v/1e6, "MB"
	}
	return trial.Digits(v) + " " + unit
}

// cell returns the figure of a broker.
func (r *Row) cell(broker int) string {
	if r.Invalid[broker] {
		return format(r.mean(broker), r.Unit) + invalidMark
	}
	return format(r.mean(broker), r.Unit)
}

func (r *Row) label() string {
	if r.Disturbed {
		return r.Label + disturbedMark
	}
	return r.Label
}

// verdict returns the cells with the ratio, its interval and the better broker.
func (r *Row) verdict() []string {
	ratio, interval, ok := r.ratio()
	switch {
	case !ok:
		return []string{"-", "-", "-", "-"}
	case interval == nil:
		return []string{trial.Digits(ratio), "-", "-", "-"}
	}
	better := brokers[0]
	if interval.Spans() {
		better = "neither"
	} else if ratio > 1 == r.Higher {
		better = brokers[1]
	}
	return []string{trial.Digits(ratio), trial.Digits(interval.Low), trial.Digits(interval.High), better}
}

func markdown(rows [][]string) string {
	var b strings.Builder
	for i, row := range rows {
		b.WriteString("| " + strings.Join(row, " | ") + " |\n")
		if i == 0 {
			b.WriteString("|" + strings.Repeat("---|", len(row)) + "\n")
		}
	}
	return b.String()
}

// Markdown returns the table with its remarks.
func (t *Table) Markdown() string {
	rows := [][]string{{"figure", brokers[0], brokers[1], "ratio", "from", "to", "better"}}
	for _, r := range t.Rows {
		rows = append(rows, append([]string{r.label(), r.cell(0), r.cell(1)}, r.verdict()...))
	}
	if len(t.Curves) > 0 {
		rows = t.curveRows()
	}
	table := markdown(rows)
	for i, note := range t.Notes {
		if i == 0 {
			table += "\n"
		}
		table += wrap("- "+note, "  ")
	}
	return table
}

func (t *Table) curveRows() [][]string {
	rows := [][]string{{"records/s", brokers[0] + ", p99", brokers[1] + ", p99"}}
	for i, first := range t.Curves[0].Points {
		row := []string{text.Thousands(int64(first.Rate))}
		for _, c := range t.Curves {
			row = append(row, c.Points[i].cell())
		}
		rows = append(rows, row)
	}
	knees := []string{"knee"}
	for _, c := range t.Curves {
		knee := format(c.Knee, "records/s")
		if c.Bounded != "broker" && c.Knee > 0 {
			knee = "at least " + knee
		}
		knees = append(knees, knee)
	}
	return append(rows, knees)
}

func (p Point) cell() string {
	cell := format(p.P99, "ms")
	if !p.KeptUp {
		cell = "fell behind"
	}
	if p.Invalid {
		return cell + invalidMark
	}
	if p.Disturbed {
		return cell + disturbedMark
	}
	return cell
}

// inReadme returns a README with a new section "Figures".
func (s *Summary) inReadme(readme string) (string, error) {
	const heading = "\n## Figures\n"
	before, rest, _ := strings.Cut(readme, heading)
	_, after, found := strings.Cut(rest, "\n## ")
	if !found {
		return "", errors.New("README.md has no section Figures before another section")
	}
	quoted, err := s.quoted()
	if err != nil {
		return "", err
	}
	rows := [][]string{{"default settings, in turns on one machine", "Apache Kafka 4.4", "Millrace"}}
	below := "The chart has batches of 16 records and one run for each rate, so it differs from the row of single records. " +
		"Millrace acknowledges a record when it is on disk, and Kafka when it is in the page cache."
	for _, r := range quoted {
		rows = append(rows, []string{r.label(), r.cell(0), r.cell(1)})
	}
	table := markdown(rows)
	if strings.Contains(table, disturbedMark) {
		below += " A row with" + disturbedMark + " has disturbed runs."
	}
	if strings.Contains(table, invalidMark) {
		below += " At a figure with" + invalidMark + " the load generator was the limit."
	}
	below += " [BENCHMARKS.md](BENCHMARKS.md) has the machine, the method and all other rows, also those in which Kafka is better."
	return before + heading + table + "\n![p99 from produce to consume, by rate](" + curveChart + ")\n\n" + wrap(below, "") + "\n## " + after, nil
}
