package summary

import (
	"fmt"
	"slices"
	"strings"
)

// ReplicasTable is the name of the table "Three replicas". It has the same figures for each of the
// FsyncReplicas, one setting after the other.
const ReplicasTable = "three-replicas"

// FsyncReplicas has the values of millrace.fsync.replicas that the table compares with Kafka.
var FsyncReplicas = [2]string{"all", "all-but-one"}

// IdleID is the id of the first setting's row with the idle cores.
const IdleID = "idle"

// kafkaStarved reports whether Kafka has lacked CPU time in any run of the table.
func kafkaStarved(t *Table) bool {
	return slices.ContainsFunc(t.Rows, func(r Row) bool {
		return r.ID == IdleID && (r.Behind[0] || slices.ContainsFunc(r.Pairs, func(idle [2]float64) bool { return idle[0] < starvedIdleCores }))
	})
}

// replicasMarkdown returns the figures of Kafka beside those of both settings, and the ratios
// unless Kafka was starved.
func replicasMarkdown(t *Table) string {
	if len(t.Rows) == 0 {
		return notMeasured
	}
	figures := [][]string{{"figure", Brokers[0], "Millrace, `" + FsyncReplicas[0] + "`", "Millrace, `" + FsyncReplicas[1] + "`"}}
	ratios := [][]string{{"Millrace divided by Kafka", "ratio", "interval", "better"}}
	perSetting := len(t.Rows) / len(FsyncReplicas)
	for i, first := range t.Rows[:perSetting] {
		second := t.Rows[perSetting+i]
		first.Label = strings.TrimPrefix(first.Label, FsyncReplicas[0]+", ")
		first.Disturbed = first.Disturbed || second.Disturbed
		figures = append(figures, []string{first.label(), first.cell(0), first.cell(1), second.cell(1)})
		if first.ID == IdleID {
			continue
		}
		for setting, r := range []Row{first, second} {
			ratios = append(ratios, append([]string{first.Label + ", `" + FsyncReplicas[setting] + "`"}, r.verdict(Brokers)...))
		}
	}
	text := markdown(figures)
	switch {
	case !kafkaStarved(t):
		text += "\n" + markdown(ratios)
	case !strings.Contains(text, starvedMark): // the legend explains that mark
		text += "\n" + wrap(fmt.Sprintf("**Kafka was starved of CPU time, so this table gives no ratio.** It left less than %v cores idle "+
			"in a run, or did not keep up, and would be faster on a larger machine.", starvedIdleCores), "")
	}
	return t.withNotes(text)
}
