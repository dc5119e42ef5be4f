package summary

import (
	"strings"
	"testing"
)

func neighbourRow(name string, kafka, millrace float64) Row {
	return Row{ID: NeighbourID(name), Label: name + ", p99", Unit: "ms", Pairs: [][2]float64{{kafka, millrace}}}
}

func TestEachNeighbourGetsAVerdictAndEachMissItsCause(t *testing.T) {
	table := &Table{Rows: []Row{
		neighbourRow(Alone, 1, 2),
		{Label: "alone, maximum", Unit: "ms", Pairs: [][2]float64{{90, 90}}},
		neighbourRow("good", 20, 4),
		neighbourRow("slow", 100, 8),
		neighbourRow("close", 4, 3),
	}}
	const want = `
| neighbour | Millrace's p99 above alone | at most 5 ms | ratio to Kafka's p99 | at most 0.5 |
|---|---|---|---|---|
| good | 2.0 ms | met | 0.200 | met |
| slow | 6.0 ms | **missed** | 0.080 | met |
| close | 1.0 ms | met | 0.750 | **missed** |

- **Slow.** The disk is shared.
- **Close.** ` + unknownCause + "\n"
	if got := neighbourGoals(table, map[string]string{"good": "An earlier miss.", "slow": "The disk is shared."}); got != want {
		t.Errorf("got%s\nwant%s", got, want)
	}
	s := invented()
	s.Tables[NeighboursTable] = table
	if page, err := s.page(); err != nil || !strings.Contains(page, "| slow | 6.0 ms |") {
		t.Errorf("the page lacks the verdicts (%v):\n%s", err, page)
	}
}

func TestEachPublishedMissHasACause(t *testing.T) {
	s, err := Read(repository)
	if err != nil {
		t.Fatal(err)
	}
	if table := s.Tables[NeighboursTable]; table != nil {
		if goals := neighbourGoals(table, missCauses); strings.Contains(goals, unknownCause) {
			t.Errorf("add the causes to missCauses, and run make bench-page:\n%s", goals)
		}
	}
}
