package summary

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/bench/trial"
)

// pageText is BENCHMARKS.md with a line {{NAME}} for each table and for each generated paragraph.
//
//go:embed page.txt
var pageText string

var placeholder = regexp.MustCompile(`(?m)^\{\{([a-z-]+)\}\}\n`)

// Brokers are the names of the columns, in the order of a pair.
var Brokers = [2]string{"Kafka", "Millrace"}

// PerfTestFlags has the flags of kafka-producer-perf-test besides the broker and the topic.
const PerfTestFlags = "--num-records 100000000 --record-size 1000 --throughput -1"

// vanishTable is the name of the table about a host that vanishes. A client's wait is a sum of its
// timeouts, so a mean of the runs would be a time that no run has taken.
const vanishTable = "vanish"

// notMeasured takes the place of a table whose steps have not run.
const notMeasured = "This table has not been measured yet.\n"

func (s *Summary) page() (page string, err error) {
	unused := maps.Clone(s.Tables)
	delete(unused, SizingTable)
	delete(unused, TuningTable)
	page = placeholder.ReplaceAllStringFunc(s.measuredText(), func(line string) string {
		switch name := strings.Trim(line, "{}\n"); name {
		case "lead":
			return s.lead()
		case "marks":
			return wrap(legend(s.all().Markdown(Brokers)), "")
		case "machine":
			return wrap(cmp.Or(s.Run.Machine, "No machine has been measured yet")+".", "")
		case "perftest-command":
			return "kafka-producer-perf-test.sh --bootstrap-server localhost:9092 --topic test \\\n  " + PerfTestFlags + "\n"
		case "serial-stages": // addStages replaces it
			return line
		default:
			if s.Tables[name] == nil {
				return notMeasured
			}
			delete(unused, name)
			switch name {
			case ReplicasTable:
				return replicasMarkdown(s.Tables[name])
			case vanishTable:
				return rangesMarkdown(s.Tables[name])
			}
			return s.Tables[name].Markdown(Brokers)
		}
	})
	for name := range unused {
		err = errors.Join(err, fmt.Errorf("page.txt has no place for the table %s", name))
	}
	return page, err
}

// subsection matches a heading of the third level with its text, which ends before the next heading.
var subsection = regexp.MustCompile(`(?m)^### .*\n(?:(?:[^#\n].*)?\n)*`)

// measuredText returns pageText without the subsections whose table was not measured.
func (s *Summary) measuredText() string {
	return subsection.ReplaceAllStringFunc(pageText, func(text string) string {
		if name := placeholder.FindStringSubmatch(text); name != nil && s.Tables[name[1]] == nil {
			return ""
		}
		return text
	})
}

// all returns the content of the tables that compare with Kafka, in the order of the page.
func (s *Summary) all() *Table {
	all := new(Table)
	for _, name := range placeholder.FindAllStringSubmatch(pageText, -1) {
		if t := s.Tables[name[1]]; t != nil {
			all.Add(*t)
		}
	}
	return all
}

// lead returns the paragraph about the run.
func (s *Summary) lead() string {
	if len(s.Tables) == 0 {
		return "`make bench-kafka` measures all tables that compare with Kafka.\n"
	}
	lead := wrap(fmt.Sprintf("The tables that compare with Kafka were measured by `%s` with commit %s on %s.",
		s.Run.Command, s.Run.Commit, s.Run.Date), "")
	if s.Small {
		lead += "\n**This run had SMALL=1. Its figures mean nothing.**\n"
	}
	return lead
}

// unbreakable matches a word or a link.
var unbreakable = regexp.MustCompile(`\[[^\]]*\]\(\S*|\S+`)

// wrap breaks a paragraph into lines of at most 120 columns. The lines after the first begin with
// indent. An empty paragraph has no line.
func wrap(paragraph, indent string) string {
	var lines []string
	for _, word := range unbreakable.FindAllString(paragraph, -1) {
		switch last := len(lines) - 1; {
		case last < 0:
			lines = append(lines, word)
		case utf8.RuneCountInString(lines[last]+" "+word) > 120:
			lines = append(lines, indent+word)
		default:
			lines[last] += " " + word
		}
	}
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}

// Marks of figures. legend explains them.
const (
	disturbedMark = " \\*"
	invalidMark   = " †"
	behindMark    = " ‡"
	starvedMark   = " ¶"
	wideMark      = " §"
)

// legend explains the marks that some tables have.
func legend(tables string) (text string) {
	for _, m := range []struct{ mark, meaning string }{
		{disturbedMark, "Other work disturbed a row with%s. "},
		{invalidMark, "At a figure with%s the load generator was the limit, so the broker may be faster. "},
		{behindMark, "A broker with%s did not keep up with the load, so its times are those of a queue. "},
		{starvedMark, "A broker with%s left less than 0.5 cores idle, so its times include waits for a CPU, and give no ratio. "},
		{wideMark, "A row with%s is rough: it has no interval, or one wider than a factor of three. "},
	} {
		if strings.Contains(tables, m.mark) {
			text += fmt.Sprintf(m.meaning, m.mark)
		}
	}
	return text
}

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
func (r *Row) cell(broker int) string { return format(r.mean(broker), r.Unit) + r.marks(broker) }

// marks returns the marks that follow the figure of a broker.
func (r *Row) marks(broker int) (marks string) {
	if r.Invalid[broker] {
		marks += invalidMark
	}
	if r.Behind[broker] {
		marks += behindMark
	}
	if r.starved(broker) {
		marks += starvedMark
	}
	return marks
}

// span returns the range from the lowest to the highest figure of a broker's runs.
func (r *Row) span(broker int) string {
	if len(r.Pairs) == 0 {
		return "-"
	}
	byBroker := func(a, b [2]float64) int { return cmp.Compare(a[broker], b[broker]) }
	low := format(slices.MinFunc(r.Pairs, byBroker)[broker], r.Unit)
	high := format(slices.MaxFunc(r.Pairs, byBroker)[broker], r.Unit)
	if low == high {
		return low
	}
	_, unit, _ := strings.Cut(high, " ")
	return strings.TrimSuffix(low, " "+unit) + "–" + high
}

// rangesMarkdown returns a table with the range of each broker's runs, and without ratios.
func rangesMarkdown(t *Table) string {
	rows := [][]string{{"range of the runs", Brokers[0], Brokers[1]}}
	for _, r := range t.Rows {
		rows = append(rows, []string{r.label(), r.span(0) + r.marks(0), r.span(1) + r.marks(1)})
	}
	return t.withNotes(markdown(rows))
}

// cells returns the label of a row and the figures of both brokers. If the table has the CPU
// utilisation for a throughput, that follows each figure, and a shorter label makes room for it.
func (t *Table) cells(r Row) []string {
	at := slices.IndexFunc(t.Usage, func(u Usage) bool { return u.Label+", throughput" == r.Label })
	if at < 0 {
		return []string{r.label(), r.cell(0), r.cell(1)}
	}
	r.Label = t.Usage[at].Label
	cells := []string{r.label()}
	for broker, share := range t.Usage[at].Machine {
		cells = append(cells, fmt.Sprintf("%s (%.0f %%)%s", format(r.mean(broker), r.Unit), 100*min(1, share), r.marks(broker)))
	}
	return cells
}

func (r *Row) label() string {
	if r.Disturbed {
		return r.Label + disturbedMark
	}
	return r.Label
}

// widestInterval is the factor between the ends of an interval above which a row is rough.
const widestInterval = 3

// roughMark returns wideMark if the ratio has a wide interval, or too few runs for one.
func (r *Row) roughMark() string {
	if _, interval, ok := r.ratio(); ok && (interval == nil || interval.High > widestInterval*interval.Low) {
		return wideMark
	}
	return ""
}

// verdict returns the cells with the ratio, its interval and the better broker.
func (r *Row) verdict(brokers [2]string) []string {
	ratio, interval, ok := r.ratio()
	switch {
	case !ok:
		return []string{"-", "-", "-"}
	case interval == nil:
		return []string{trial.Digits(ratio), "-" + r.roughMark(), "-"}
	}
	better := brokers[0]
	if interval.Spans() {
		better = "neither"
	} else if ratio > 1 == r.Higher {
		better = brokers[1]
	}
	return []string{trial.Digits(ratio), trial.Digits(interval.Low) + "–" + trial.Digits(interval.High) + r.roughMark(), better}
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
func (t *Table) Markdown(brokers [2]string) string {
	rows := [][]string{{"figure", brokers[0], brokers[1], "ratio", "interval", "better"}}
	for _, r := range t.Rows {
		rows = append(rows, append(t.cells(r), r.verdict(brokers)...))
	}
	var table string
	if len(t.Rows) > 0 {
		table = markdown(rows)
	}
	if len(t.Curve) > 0 {
		table += curveMarkdown(t.Curve)
	}
	if len(t.Sick) > 0 {
		table += t.Sick.Markdown()
	}
	return t.withNotes(table)
}

// withNotes appends the remarks to the text of a table.
func (t *Table) withNotes(table string) string {
	for i, note := range t.Notes {
		if i == 0 && table != "" {
			table += "\n"
		}
		table += wrap("- "+note, "  ")
	}
	return table
}

// UsageMarkdown returns the table with the CPU utilisation.
func (t *Table) UsageMarkdown(brokers [2]string) string {
	if len(t.Usage) == 0 {
		return ""
	}
	rows := [][]string{{"load", brokers[0], "machine", "stolen", brokers[1], "machine", "stolen", "stolen time follows"}}
	follows := map[[2]bool]string{{false, false}: "-", {true, false}: brokers[0], {false, true}: brokers[1], {true, true}: "both"}
	for _, u := range t.Usage {
		row := []string{u.Label}
		for i := range brokers {
			row = append(row, fmt.Sprintf("%.0f %%", 100*u.Broker[i]), fmt.Sprintf("%.0f %%", 100*u.Machine[i]), fmt.Sprintf("%.1f %%", 100*u.Stolen[i]))
		}
		rows = append(rows, append(row, follows[u.Follows]))
	}
	return markdown(rows)
}
