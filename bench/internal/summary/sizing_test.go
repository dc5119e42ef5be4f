package summary

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"
)

// productionText returns the generated productionPage as one line, and checks its width.
func productionText(t *testing.T, s *Summary) string {
	t.Helper()
	files := map[string]string{}
	if err := s.addManual(files, repository); err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(files[productionPage], "\n") {
		if utf8.RuneCountInString(line) > 120 {
			t.Errorf("the page has the long line %q", line)
		}
	}
	// A later run must find each generated part again, and nothing else in its place.
	root, again := t.TempDir(), map[string]string{}
	if err := os.Mkdir(filepath.Join(root, "docs"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, productionPage), []byte(files[productionPage]), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := s.addManual(again, root); err != nil || again[productionPage] != files[productionPage] {
		t.Errorf("a second generation changes the page (%v):\n%s", err, again[productionPage])
	}
	return strings.Join(strings.Fields(files[productionPage]), " ")
}

func TestTheSizingFollowsItsMeasurements(t *testing.T) {
	measured := func(cores float64) *Summary {
		replicated := Sizing{Label: "three replicas", Batches: true, Points: []SizingPoint{{Rate: 10_000, Cores: 0.6}, {Rate: 20_000, Cores: cores}}}
		return &Summary{Tables: map[string]*Table{
			SizingTable: {Sizings: []Sizing{replicated}, ReplicaIOPS: []IOPSPoint{{40, 0.414}, {20, 0.2}}},
			"readers":   {Rows: []Row{{ID: fourGroupsCPUID, Pairs: [][2]float64{{90, 40}}}}},
		}}
	}
	for name, c := range map[string]struct {
		summary *Summary
		want    []string
	}{
		"measured": {measured(1.2), []string{
			"| three replicas | 0.00 | 0.20 per 10 MB/s | 0.20 at 10 MB/s, 0.40 at 20 MB/s |", "*group* = 0.10 cores per 10 MB/s",
			"| CPU | 2 × (0.00 + 0.20 × 60/10 + 0.10 × 20/10) = 2.8 | 3 cores |", "each added 0.41 IOPS at 40 MB/s and 0.20 IOPS at 20 MB/s."}},
		"cheap": {measured(0.63), []string{
			"(0.19 + 0.01 × 60/10 + 0.10 × 20/10) = 0.9 | 2 cores |"}},
		"not measured": {new(Summary), []string{"| CPU | not measured yet | - |", "thousands of replicas. A smaller volume"}},
	} {
		page := productionText(t, c.summary)
		for _, want := range c.want {
			if !strings.Contains(page, want) {
				t.Errorf("%s: the page lacks %q", name, want)
			}
		}
	}
}
