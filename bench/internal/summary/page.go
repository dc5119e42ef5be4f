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
)

// pageText is BENCHMARKS.md with a line {{NAME}} for each table and for each generated paragraph.
//
//go:embed page.txt
var pageText string

var placeholder = regexp.MustCompile(`(?m)^\{\{([a-z]+)\}\}\n`)

// Brokers are the names of the columns, in the order of a pair.
var Brokers = [2]string{"Kafka", "Millrace"}

// Quoted lists the rows that the README repeats, by their ids.
var Quoted = []string{"start", "memory", "cpu", "failover", "vanish", "median"}

// quotedOfVolume lists the rows of the modelled volume that the README repeats, with their labels
// there. They need no interval, because their runs are too long to repeat by default.
var quotedOfVolume = []struct{ id, label string }{
	{"keys-p99", "cloud volume, 40 MB/s, p99 of produce"},
	{"peak-throughput", "cloud volume, peak throughput"},
	{"replay-lagging", "cloud volume, throughput of lagging consumers"},
}

// notMeasured takes the place of a table whose steps have not run.
const notMeasured = "This table has not been measured yet.\n"

func (s *Summary) page() (page string, err error) {
	unused := maps.Clone(s.Tables)
	page = placeholder.ReplaceAllStringFunc(pageText, func(line string) string {
		switch name := strings.Trim(line, "{}\n"); name {
		case "lead":
			return s.lead()
		case "marks":
			return s.legend()
		case "machine":
			return s.machines()
		default:
			if s.Tables[name] == nil {
				return notMeasured
			}
			delete(unused, name)
			run := s.Tables[name].Run
			text := s.Tables[name].Markdown(Brokers)
			if name == NeighboursTable {
				text += neighbourGoals(s.Tables[name], missCauses)
			}
			return text + fmt.Sprintf("\nMeasured by `%s` with commit %s on %s.\n", run.Command, run.Commit, run.Date)
		}
	})
	for name := range unused {
		err = errors.Join(err, fmt.Errorf("page.txt has no place for the table %s", name))
	}
	return page, err
}

// all returns the content of all tables, in the order of the page.
func (s *Summary) all() *Table {
	all := new(Table)
	for _, name := range placeholder.FindAllStringSubmatch(pageText, -1) {
		if t := s.Tables[name[1]]; t != nil {
			all.Add(*t)
		}
	}
	return all
}

// quoted returns the rows of Quoted that have an interval and describe the brokers, and then
// those of the volume.
func (s *Summary) quoted() (rows []Row) {
	all := s.all().Rows
	for _, id := range Quoted {
		if at := slices.IndexFunc(all, func(r Row) bool { return r.ID == id }); at >= 0 {
			if _, interval, _ := all[at].ratio(); interval != nil && all[at].Invalid == [2]bool{} {
				rows = append(rows, all[at])
			}
		}
	}
	for _, q := range quotedOfVolume {
		if at := slices.IndexFunc(all, func(r Row) bool { return r.ID == q.id }); at >= 0 {
			row := all[at]
			row.Label = q.label
			rows = append(rows, row)
		}
	}
	return rows
}

// machines returns a list with the machine of each run.
func (s *Summary) machines() string {
	var items []string
	for _, t := range s.Tables {
		items = append(items, wrap(fmt.Sprintf("- `%s`, commit %s: %s.", t.Run.Command, t.Run.Commit, t.Run.Machine), "  "))
	}
	slices.Sort(items)
	return strings.Join(slices.Compact(items), "")
}

// lead returns the paragraph about the runs.
func (s *Summary) lead() string {
	lead := "Each table names the command and the commit that it was measured with.\n"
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

// Marks of figures. legend explains them.
const (
	disturbedMark = " \\*"
	invalidMark   = " †"
	behindMark    = " ‡"
)

// legend explains the marks that the tables have.
func (s *Summary) legend() string {
	tables := s.all().Markdown(Brokers)
	var text string
	for _, m := range []struct{ mark, meaning string }{
		{disturbedMark, "Other work disturbed a row with%s. "},
		{invalidMark, "At a figure with%s the load generator was the limit, so the broker may be faster. "},
		{behindMark, "A broker with%s did not keep up with the load, so its row has no ratio. "},
	} {
		if strings.Contains(tables, m.mark) {
			text += fmt.Sprintf(m.meaning, m.mark)
		}
	}
	if text == "" {
		return ""
	}
	return wrap(text, "")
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
func (r *Row) cell(broker int) string {
	cell := format(r.mean(broker), r.Unit)
	if r.Invalid[broker] {
		cell += invalidMark
	}
	if r.Behind[broker] {
		cell += behindMark
	}
	return cell
}

func (r *Row) label() string {
	if r.Disturbed {
		return r.Label + disturbedMark
	}
	return r.Label
}

// verdict returns the cells with the ratio, its interval and the better broker.
func (r *Row) verdict(brokers [2]string) []string {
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
func (t *Table) Markdown(brokers [2]string) string {
	rows := [][]string{{"figure", brokers[0], brokers[1], "ratio", "from", "to", "better"}}
	for _, r := range t.Rows {
		rows = append(rows, append([]string{r.label(), r.cell(0), r.cell(1)}, r.verdict(brokers)...))
	}
	var table string
	if len(t.Rows) > 0 {
		table = markdown(rows)
	}
	for i, note := range t.Notes {
		if i == 0 && table != "" {
			table += "\n"
		}
		table += wrap("- "+note, "  ")
	}
	return table
}

// UsageMarkdown returns the table with the usage of the processors.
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

// inReadme returns a README with a new section "Figures".
func (s *Summary) inReadme(readme string) (string, error) {
	const heading = "\n## Figures\n"
	before, rest, _ := strings.Cut(readme, heading)
	_, after, found := strings.Cut(rest, "\n## ")
	if !found {
		return "", errors.New("README.md has no section Figures before another section")
	}
	rows := [][]string{{"default settings, in turns on the same machine", "Apache Kafka 4.4", "Millrace", "ratio", "from", "to"}}
	for _, r := range s.quoted() {
		rows = append(rows, append([]string{r.label(), r.cell(0), r.cell(1)}, r.verdict(Brokers)[:3]...))
	}
	table := markdown(rows)
	below := "The load of 50 MB/s has batches of 16 KiB, and medians are latencies from produce to consume. " +
		"The rows for a kill and a vanished host show how long a producer waits for the failover among three nodes. " +
		"The cloud volume is a model with 3,000 IOPS and 125 MiB/s. " +
		"The last two columns are the 95 % interval of the ratio, which a single run lacks. " +
		"Millrace acknowledges a record when it is on disk, and Kafka when it is in the page cache."
	if strings.Contains(table, disturbedMark) {
		below += " Other work disturbed a row with" + disturbedMark + "."
	}
	below += " [BENCHMARKS.md](BENCHMARKS.md) has the machine, the method and all other rows, also those in which Kafka is better."
	return before + heading + table + "\n![The figures of the table as bars](" + defaultsChart + ")\n\n" + wrap(below, "") + "\n## " + after, nil
}
