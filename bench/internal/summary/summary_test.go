package summary

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const repository = "../../.."

func TestTablesAreThoseOfTheSummary(t *testing.T) {
	s, err := Read(repository)
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip("there is no summary: make bench-kafka writes it")
	}
	if err != nil || s.Small {
		t.Fatalf("the summary is of a small run, or cannot be read: %v", err)
	}
	if stale, err := Stale(repository); err != nil || len(stale) > 0 {
		t.Errorf("%v differ from %s (%v): edit page.txt instead, and run make bench-page", stale, Path, err)
	}
}

// invented returns a summary with every table of the page.
func invented() *Summary {
	pairs := [][2]float64{{100, 50}, {110, 54}, {90, 46}, {101, 50}}
	run := Run{Command: "make bench-kafka", Commit: "abc1234", Date: "2026-01-31", Machine: strings.Repeat("a machine ", 30) + "An fdatasync of 4 KiB takes 230 us"}
	s := &Summary{Schema: Schema, Run: run, Tables: map[string]*Table{}}
	for _, name := range placeholder.FindAllStringSubmatch(pageText, -1) {
		if !slices.Contains([]string{"lead", "marks", "machine", "perftest-command", "serial-stages", ReplicasTable, CurveTable}, name[1]) {
			s.Tables[name[1]] = &Table{Rows: []Row{{Label: "a time", Unit: "ms", Pairs: pairs}}}
		}
	}
	for _, id := range []string{LoadedMemoryID, LaggingMemoryID} {
		s.Tables["everyday"].Rows = append(s.Tables["everyday"].Rows, Row{ID: id, Label: "the " + id, Unit: "MB/s", Higher: true, Pairs: pairs})
	}
	s.Tables[CurveTable] = inventedCurve(1, 2, 2.1, 1)
	return s
}

func TestAnEditedFigureIsFound(t *testing.T) {
	root := t.TempDir()
	if err := invented().Write(repository, root); err != nil {
		t.Fatal(err)
	}
	if stale, err := Stale(root); err != nil || len(stale) > 0 {
		t.Fatalf("new files differ: %v, %v", stale, err)
	}
	for _, name := range []string{"BENCHMARKS.md", productionPage} {
		path := filepath.Join(root, name)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.SplitSeq(string(text), "\n") {
			if strings.HasSuffix(name, ".md") && utf8.RuneCountInString(line) > 120 {
				t.Errorf("%s has the long line %q", name, line)
			}
		}
		if err := os.WriteFile(path, []byte(strings.Replace(string(text), "49.9 MB/s", "99.9 MB/s", 1)), 0o644); err != nil {
			t.Fatal(err)
		}
		if stale, _ := Stale(root); !slices.Contains(stale, name) {
			t.Errorf("a changed figure in %s is not found: %v", name, stale)
		}
	}
}

func TestThePageLeavesOtherResultsAlone(t *testing.T) {
	root := t.TempDir()
	other := filepath.Join(root, filepath.Dir(Path), "soak.json")
	if err := errors.Join(os.MkdirAll(filepath.Dir(other), 0o755), os.WriteFile(other, nil, 0o644), invented().Write(repository, root)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(other); err != nil {
		t.Error(err)
	}
}

func TestRowsNameOnlyAWinnerThatTheRunsShow(t *testing.T) {
	clear := [][2]float64{{100, 50}, {110, 54}, {90, 46}, {101, 50}}
	for want, r := range map[string]Row{
		"| x | 100 ms | 49.9 ms | 0.499 | 0.486–0.513 | Millrace |":   {Unit: "ms", Pairs: clear},
		"| x \\* | 100 /s | 49.9 /s | 0.499 | 0.486–0.513 | Kafka |":  {Unit: "/s", Pairs: clear, Higher: true, Disturbed: true},
		"| x | 100 ms | 49.9 ms † | 0.499 | 0.486–0.513 | Millrace |": {Unit: "ms", Pairs: clear, Invalid: [2]bool{false, true}},
		"| x | 2.00 s | 50.0 ms | 0.025 | - § | - |":                  {Unit: "ms", Pairs: [][2]float64{{2000, 50}}},
		"| x | 100 ms ‡ | 49.9 ms | - | - | - |":                      {Unit: "ms", Pairs: clear, Behind: [2]bool{true, false}},
		"| x | 1.00 ms | 4.00 ms | 4.00 | 0.715–22.4 § | neither |":   {Unit: "ms", Pairs: [][2]float64{{1, 2}, {1, 4}, {1, 8}}},
		"| x | 100 ms ¶ | 49.9 ms | - | - | - |":                      {Unit: "ms", Pairs: clear, Idle: [2]float64{0.4, 1}},
		"| x | 100 ms | 49.9 ms ¶ | - | - | - |":                      {Unit: "ms", Pairs: clear, Idle: [2]float64{0.5, 0.4}},
		" | neither |":              {Unit: "ms", Pairs: [][2]float64{{1, 2}, {2, 1}, {1, 2}, {2, 1}}},
		"| x | - | - | - | - | - |": {Unit: "ms"},
	} {
		r.Label = "x"
		if got := (&Table{Rows: []Row{r}}).Markdown(Brokers); !strings.HasSuffix(got, want+"\n") {
			t.Errorf("got\n%swant %s", got, want)
		}
	}
}

func TestThePageExplainsOnlyTheMarksThatItHas(t *testing.T) {
	s := invented()
	s.Tables["bursts"].Rows[0].Behind[0] = true
	page, err := s.page()
	if err != nil || strings.Count(page, behindMark) != 2 || strings.Contains(page, invalidMark) {
		t.Errorf("%v:\n%s", err, page)
	}
}

func TestEveryTableHasItsPlace(t *testing.T) {
	s := invented()
	s.Tables["more"] = s.Tables["bursts"]
	if _, err := s.page(); err == nil || !strings.Contains(err.Error(), "no place for the table more") {
		t.Error(err)
	}
}

func TestAPartOfTheStepsMakesAPage(t *testing.T) {
	s := invented()
	s.Tables[ReplicasTable] = inventedReplicas(1, false)
	delete(s.Tables, "bursts")
	page, err := s.page()
	if err != nil || strings.Count(page, notMeasured) != 1 {
		t.Errorf("%v:\n%s", err, page)
	}
}

func TestAStepWithoutRowsLeavesOnlyItsReason(t *testing.T) {
	if got := (&Table{Notes: []string{"No root."}}).Markdown(Brokers); got != "- No root.\n" {
		t.Errorf("got %q", got)
	}
}

func TestTheManualGetsItsTables(t *testing.T) {
	s := invented()
	points := func(cores ...float64) (all []SizingPoint) {
		for i, c := range cores {
			all = append(all, SizingPoint{Rate: float64(i+1) * 10_000, Cores: c})
		}
		return all
	}
	s.Tables[SizingTable] = &Table{Sizings: []Sizing{
		{"line", true, points(0.3, 0.5, 0.7)}, {"steep", false, points(0.1, 1.2)}, {"falling", true, points(0.4, 0.2)}, {"one", true, points(1)},
	}}
	s.Tables[TuningTable] = &Table{Effects: map[string]Effect{"linger-0": {Median: 1, P99: 2, Compression: 1, Cores: 0.5, Disturbed: true}}}
	files, err := s.files(repository)
	if err != nil {
		t.Fatal(err)
	}
	for want, path := range map[string]string{
		"a node has 49.9 MB/s of private memory":                                                 productionPage,
		"| line | 0.10 | 0.20 per 10 MB/s | 0.30 at 10 MB/s, 0.50 at 20 MB/s, 0.70 at 30 MB/s |": productionPage,
		"| steep | 0.00 | 0.05 per 1,000/s | 0.10 at 10k/s, 1.20 at 20k/s |":                     productionPage,
		"| falling | 0.30 | 0.00 per 10 MB/s |":                                                  productionPage,
		"| one | - | - | - |\n\n":                                                                productionPage,
		"| `--linger 0s` \\* | 1.00 ms | 2.00 ms | 0.50 | 1.00 |":                                tuningPage,
		"Other work disturbed a row":                                                             tuningPage,
	} {
		if !strings.Contains(files[path], want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}

// readmeFigure matches a number with its unit.
var readmeFigure = regexp.MustCompile(`\b\d[\d,.]* (?:%|(?:[KMG]i?B(?:/s)?|[mu]?s|IOPS|cores)\b)`)

func TestEachFigureOfTheReadmeIsInTheBenchmarks(t *testing.T) {
	figures := func(name string) []string {
		text, err := os.ReadFile(filepath.Join(repository, name))
		if err != nil {
			t.Fatal(err)
		}
		prose := regexp.MustCompile("(?s)```.*?```").ReplaceAllString(string(text), "")
		return readmeFigure.FindAllString(strings.Join(strings.Fields(prose), " "), -1)
	}
	quoted, measured := figures("README.md"), figures("BENCHMARKS.md")
	if len(quoted) == 0 {
		t.Error("README.md has no figure")
	}
	for _, figure := range quoted {
		if !slices.Contains(measured, figure) {
			t.Errorf("README.md has %s, which BENCHMARKS.md lacks: copy the new figure, and check its sentence", figure)
		}
	}
}

func TestPeaksHaveTheirUtilisationAndScatteredRunsTheirRange(t *testing.T) {
	s := invented()
	s.Tables["bursts"] = &Table{
		Rows:  []Row{{Label: "a, os, throughput", Unit: "MB/s", Pairs: [][2]float64{{110, 99}}}},
		Usage: []Usage{{Label: "a", Machine: [2]float64{0.1, 0.1}}, {Label: "a, os", Machine: [2]float64{0.92, 0.36}}},
	}
	s.Tables[vanishTable].Rows = []Row{{Label: "wait", Unit: "ms", Pairs: [][2]float64{{50_000, 50_000}, {20_000, 50_000}}}}
	s.Tables[CurveTable].Curve[0].Rows[1].Pairs = [][2]float64{{1, 4000}, {4, 10}}
	page, err := s.page()
	for _, want := range []string{"| 110 MB/s (92 %) | 99.0 MB/s (36 %) |", "| wait | 20.0–50.0 s | 50.0 s |\n",
		"| 10 MB/s | 2.00 ms (1.00–4.00 ms) | 200 ms (10.0 ms–4.00 s) |"} {
		if err != nil || !strings.Contains(page, want) {
			t.Errorf("the page lacks %q: %v", want, err)
		}
	}
}

func TestASubsectionNeedsItsTable(t *testing.T) {
	s := invented()
	s.Tables[ReplicasTable] = inventedReplicas(1, false)
	s.Tables["everyday"].History = []string{"It was measured again."}
	delete(s.Tables, "sustained")
	page, err := s.page()
	if err != nil || !strings.Contains(page, "(docs/page-cache.md).\n\n## Kafka's own perf test") || !strings.Contains(page, "### Many readers") {
		t.Errorf("%v:\n%s", err, page)
	}
	for _, absent := range []string{"The sustained peak", notMeasured, "measured again"} {
		if strings.Contains(page, absent) {
			t.Errorf("the page has %q", absent)
		}
	}
}

// inventedCurve returns a curve at 10, 20, ... MB/s with these medians of Millrace.
func inventedCurve(medians ...float64) *Table {
	t := new(Table)
	for i, ms := range medians {
		p := CurvePoint{Rate: float64(10 * (i + 1))}
		for j, id := range []string{"median", "p99", "median" + OSSuffix, "p99" + OSSuffix} {
			p.Rows = append(p.Rows, Row{ID: id, Unit: "ms", Pairs: [][2]float64{{float64(j + 1), ms * float64(j+1)}}})
		}
		t.Curve = append(t.Curve, p)
	}
	return t
}

func TestTheRestartAndTheCurveReachTheirPages(t *testing.T) {
	s := invented()
	s.Tables["restart"].Rows = []Row{{ID: RestartID, Unit: "ms", Pairs: [][2]float64{{9000, 700}}}}
	files, err := s.files(repository)
	if err != nil {
		t.Fatal(err)
	}
	for want, path := range map[string]string{
		"took 700 ms.": productionPage,
		"| 20 MB/s | 2.00 ms | 4.00 ms | 8.00 ms |": "BENCHMARKS.md",
		"Millrace, no fsync, 20 MB/s: 8.00 ms":      curveChart,
	} {
		if !strings.Contains(strings.Join(strings.Fields(files[path]), " "), want) {
			t.Errorf("%s lacks %q:\n%s", path, want, files[path])
		}
	}
	headings := strings.ReplaceAll(strings.ToLower(files["BENCHMARKS.md"]), " ", "-")
	for _, link := range regexp.MustCompile(`BENCHMARKS\.md#([a-z-]+)`).FindAllStringSubmatch(files[productionPage], -1) {
		if !strings.Contains(headings, "#-"+link[1]+"\n") {
			t.Errorf("the page has no heading for %s", link[0])
		}
	}
}

// The figures of a real run must not break the width, which only a test of the whole repository checks.
func TestTheLongestRowsFitTheWidth(t *testing.T) {
	s := invented()
	s.Tables["readers"].Rows = []Row{{Label: "four groups, p99", Unit: "ms", Latency: true, Disturbed: true,
		Invalid: [2]bool{true, true}, Pairs: [][2]float64{{0.1, 0.1}, {0.5, 0.9}, {0.2, 5}}}}
	s.Tables["bursts"].Rows = []Row{{Label: "cloud volume, large batches, throughput", Unit: "MB/s", Disturbed: true,
		Invalid: [2]bool{true, true}, Pairs: [][2]float64{{100, 10}, {100, 100}, {100, 5000}}}}
	s.Tables["bursts"].Usage = []Usage{{Label: "cloud volume, large batches", Machine: [2]float64{1, 1}}}
	s.Tables["footprint"].Rows = []Row{{Label: "private memory at 100 MB/s, os, if a consumer lags", Unit: "bytes",
		Pairs: [][2]float64{{12e8, 1e6}, {12e8, 1e7}, {12e8, 2e7}}}}
	effects := map[string]Effect{}
	for _, command := range TuningCommands() {
		effects[command.Name] = Effect{0.123, 0.123, 1, 12.3, true, true, true}
	}
	s.Tables[TuningTable] = &Table{Effects: effects}
	files, err := s.files(repository)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"BENCHMARKS.md", tuningPage} {
		for line := range strings.Lines(files[path]) {
			if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > 120 {
				t.Errorf("%s has the long line %q", path, line)
			}
		}
	}
}
