package summary

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRunsWithASickNodeAreMergedIntoThePage(t *testing.T) {
	root := t.TempDir()
	if err := invented().Write(repository, root); err != nil {
		t.Fatal(err)
	}
	store := func(column string, longest ...float64) {
		runs := SickRuns{Commit: "abc1234", Date: "2026-01-31"}
		for _, ms := range longest {
			runs.Runs = append(runs.Runs, SickRun{Follows: Waits{Longest: ms}, Leads: Waits{Longest: 10 * ms}})
		}
		if err := StoreSick(root, column, "stuck", runs); err != nil {
			t.Fatal(err)
		}
	}
	store(SickMillrace, 5)
	store(SickKafka, 81)
	store(SickMillrace, 900, 100, 120)
	page, err := os.ReadFile(filepath.Join(root, "BENCHMARKS.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| stuck, longest | 81.0 ms | 120 ms |", "| stuck, longest | 810 ms | 1.20 s |", "the median of 3 runs with commit abc1234"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if stale, err := Stale(root); err != nil || len(stale) > 0 {
		t.Errorf("new files differ: %v, %v", stale, err)
	}
}
