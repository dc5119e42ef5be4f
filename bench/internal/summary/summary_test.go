package summary

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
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
	run := Run{Command: "make bench-kafka", Commit: "abc1234", Date: "2026-01-31", Machine: strings.Repeat("a machine ", 30)}
	s := &Summary{Schema: Schema, Tables: map[string]*Table{}}
	for _, name := range placeholder.FindAllStringSubmatch(pageText, -1) {
		if name[1] != "lead" && name[1] != "marks" && name[1] != "machine" {
			s.Tables[name[1]] = &Table{Run: run, Rows: []Row{{Label: "a time", Unit: "ms", Pairs: pairs}}}
		}
	}
	for _, id := range Quoted {
		s.Tables["everyday"].Rows = append(s.Tables["everyday"].Rows, Row{ID: id, Label: "the " + id, Unit: "MB/s", Higher: true, Pairs: pairs})
	}
	s.Tables["everyday"].Usage = []Usage{{Label: "a quiet load", Stolen: [2]float64{0.01, 0}}, {Label: "a load", Stolen: [2]float64{0, 0.09}}}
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
	for _, name := range []string{"BENCHMARKS.md", "README.md", defaultsChart} {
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
		"| x | 100 ms | 49.9 ms | 0.499 | 0.486 | 0.513 | Millrace |":   {Unit: "ms", Pairs: clear},
		"| x \\* | 100 /s | 49.9 /s | 0.499 | 0.486 | 0.513 | Kafka |":  {Unit: "/s", Pairs: clear, Higher: true, Disturbed: true},
		"| x | 100 ms | 49.9 ms † | 0.499 | 0.486 | 0.513 | Millrace |": {Unit: "ms", Pairs: clear, Invalid: [2]bool{false, true}},
		"| x | 2.00 s | 50.0 ms | 0.025 | - | - | - |":                  {Unit: "ms", Pairs: [][2]float64{{2000, 50}}},
		"| x | 100 ms ‡ | 49.9 ms | - | - | - | - |":                    {Unit: "ms", Pairs: clear, Behind: [2]bool{true, false}},
		" | neither |":                  {Unit: "ms", Pairs: [][2]float64{{1, 2}, {2, 1}, {1, 2}, {2, 1}}},
		"| x | - | - | - | - | - | - |": {Unit: "ms"},
	} {
		r.Label = "x"
		if got := (&Table{Rows: []Row{r}}).Markdown(Brokers); !strings.HasSuffix(got, want+"\n") {
			t.Errorf("got\n%swant %s", got, want)
		}
	}
}

func TestThePageExplainsOnlyTheMarksThatItHas(t *testing.T) {
	s := invented()
	s.Tables["java"].Rows[0].Behind[0] = true
	page, err := s.page()
	if err != nil || strings.Count(page, behindMark) != 2 || strings.Contains(page, invalidMark) {
		t.Errorf("%v:\n%s", err, page)
	}
}

func TestTheVolumeNamesItsOwnRunAndIsQuoted(t *testing.T) {
	s := invented()
	s.Tables["volume"] = &Table{
		Run:  Run{Command: "make bench-volume", Commit: "def5678", Date: "2026-02-01", Machine: "another machine"},
		Rows: []Row{{ID: "peak-throughput", Label: "peak", Unit: "MB/s", Pairs: [][2]float64{{200, 100}}}},
	}
	files, err := s.files(repository)
	if err != nil {
		t.Fatal(err)
	}
	for want, path := range map[string]string{
		"| - |\n\nMeasured by `make bench-volume` with commit def5678 on 2026-02-01.": "BENCHMARKS.md",
		"commit def5678: another machine.":                                            "BENCHMARKS.md",
		"| cloud volume, peak throughput | 200 MB/s | 100 MB/s | 0.500 | - | - |":     "README.md",
		"Cloud volume, peak throughput":                                               defaultsChart,
	} {
		if !strings.Contains(files[path], want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}

func TestEveryTableHasItsPlace(t *testing.T) {
	s := invented()
	s.Tables["more"] = s.Tables["java"]
	if _, err := s.page(); err == nil || !strings.Contains(err.Error(), "no place for the table more") {
		t.Error(err)
	}
}

func TestAPartOfTheStepsMakesAPage(t *testing.T) {
	s := invented()
	delete(s.Tables, "java")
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
	files, err := invented().files(repository)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		measuringPage:  "|---|\n| a load | 0.0 % | 9.0 % |\n| a quiet load | 1.0 % | 0.0 % |\n\n",
		productionPage: "one replica | 0.50 |\n| the same over TLS | - |\n",
	} {
		if !strings.Contains(files[path], want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}

func TestTheReadmeQuotesOnlyRowsWithAnInterval(t *testing.T) {
	s := invented()
	rows := s.Tables["everyday"].Rows[1:] // in the order of Quoted
	rows[0].Pairs, rows[1].Invalid[0] = rows[0].Pairs[:3], true
	rows[2].Behind[0] = true
	files, err := s.files(repository)
	if err != nil {
		t.Fatal(err)
	}
	for i, id := range Quoted {
		inTable, inChart := strings.Contains(files["README.md"], "| the "+id+" |"), strings.Contains(files[defaultsChart], "The "+id)
		if want := i > 2; inTable != want || inChart != want {
			t.Errorf("%s is in the table: %v, in the chart: %v, want %v", id, inTable, inChart, want)
		}
	}
}
