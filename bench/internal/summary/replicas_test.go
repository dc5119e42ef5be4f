package summary

import (
	"strings"
	"testing"
	"unicode/utf8"
)

// inventedReplicas returns a table in whose last round Kafka has left so many cores idle.
func inventedReplicas(idle float64, behind bool) *Table {
	t := new(Table)
	for i, setting := range FsyncReplicas {
		ms := []float64{4000, 5}[i]
		t.Rows = append(t.Rows,
			Row{Label: setting + ", p99", Unit: "ms", Latency: true, Behind: [2]bool{behind}, Pairs: [][2]float64{{10, ms}, {10, ms}, {10, ms}}},
			Row{ID: IdleID + []string{"", "-second"}[i], Label: setting + ", idle", Unit: "cores", Behind: [2]bool{behind},
				Pairs: [][2]float64{{1, 1.5}, {1, 1.5}, {idle, 1.5}}})
	}
	return t
}

func TestThreeReplicasHaveRatiosOnlyIfKafkaWasNotStarved(t *testing.T) {
	const starved, ratio = "Kafka was starved", "| ratio |"
	for name, c := range map[string]struct {
		table  *Table
		absent string
		want   []string
	}{
		"idle time": {inventedReplicas(1, false), starved, []string{"| p99 | 10.0 ms | 4.00 s | 5.00 ms |", "| idle | 1.00 cores | 1.50 cores |",
			"| p99, `all` | 400 | 400–400 | Kafka |", "| p99, `all-but-one` | 0.500 | 0.500–0.500 | Millrace |"}},
		"one busy run": {inventedReplicas(0.4, false), ratio, []string{starved}},
		"a queue":      {inventedReplicas(1, true), ratio, []string{starved, "| p99 | 10.0 ms ‡ |"}},
	} {
		text := replicasMarkdown(c.table)
		for _, want := range c.want {
			if !strings.Contains(strings.ReplaceAll(text, "\n", " "), want) || strings.Contains(text, c.absent) {
				t.Errorf("%s: the text lacks %q, or has %q:\n%s", name, want, c.absent, text)
			}
		}
		for line := range strings.SplitSeq(text, "\n") {
			if utf8.RuneCountInString(line) > 120 {
				t.Errorf("%s: the line %q is too long", name, line)
			}
		}
	}
}

func TestThePageHasTheTableOfThreeReplicas(t *testing.T) {
	s := invented()
	s.Tables[ReplicasTable] = inventedReplicas(1, false)
	files, err := s.files(repository)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(files["BENCHMARKS.md"], replicasMarkdown(s.Tables[ReplicasTable])) {
		t.Error("the page lacks the table")
	}
}
