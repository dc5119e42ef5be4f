package summary

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// SickPath is the place of the result of `make bench-sick` in the repository.
const SickPath = "bench/results/sick.json"

// The columns of the tables about a sick node. Only in the last one the sick node is the controller.
const (
	SickKafka      = "Kafka"
	SickMillrace   = "Millrace"
	SickController = "Millrace, sick controller"
)

// Sick has the measurements with one sick node, by column and by fault.
type Sick map[string]map[string]SickRuns

// SickRuns has the runs of one system with one fault.
type SickRuns struct {
	Commit  string    `json:"commit"`
	Date    string    `json:"date"`
	Machine string    `json:"machine"`
	Runs    []SickRun `json:"runs"`
}

// SickRun has the times of the partitions that the sick node follows, and of the one that it leads.
type SickRun struct {
	Follows Waits `json:"follows"`
	Leads   Waits `json:"leads"`
}

// Waits describes the times to the acknowledgement in ms.
type Waits struct {
	Median  float64 `json:"median"`
	P99     float64 `json:"p99"`
	Longest float64 `json:"longest"`
	Over50  int     `json:"over_50_ms"` // number of records
}

type sickRow struct{ fault, figure string }

const over50 = "records over 50 ms"

var (
	followsRows = []sickRow{{"none", "median"}, {"none", "p99"}, {"slow", "median"}, {"stall", "p99"}, {"stuck", "longest"}, {"pause", "p99"},
		{"hang", "longest"}, {"freeze", "longest"}}
	leadsRows = []sickRow{{"slow", "median"}, {"stall", "p99"}, {"stall", over50}, {"stuck", "longest"}, {"pause", "p99"}, {"pause", over50},
		{"freeze", "longest"}}
)

// ReadSick reads the stored result of a repository. It is empty before the first measurement.
func ReadSick(root string) (Sick, error) {
	s := Sick{}
	text, err := os.ReadFile(filepath.Join(root, SickPath))
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", SickPath, err)
	}
	return s, nil
}

// StoreSick replaces the runs of one column and fault in the stored result, and writes the documents.
func StoreSick(root, column, fault string, runs SickRuns) error {
	s, errSick := ReadSick(root)
	summary, errSummary := Read(root)
	if err := errors.Join(errSick, errSummary); err != nil {
		return err
	}
	if s[column] == nil {
		s[column] = map[string]SickRuns{}
	}
	s[column][fault] = runs
	text, err := json.MarshalIndent(s, "", " ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(root, SickPath), append(text, '\n'), 0o644); err != nil {
		return err
	}
	return summary.Write(root, root)
}

// addSick puts the stored result of root into the page, and adds that result to the files.
func addSick(files map[string]string, root string) error {
	s, err := ReadSick(root)
	if err != nil {
		return err
	}
	files["BENCHMARKS.md"] = strings.Replace(files["BENCHMARKS.md"], "{{sick-node}}\n", s.Markdown(), 1)
	if len(s) == 0 {
		return nil
	}
	text, err := os.ReadFile(filepath.Join(root, SickPath))
	files[SickPath] = string(text)
	return err
}

// Markdown returns both tables, and the origin of their figures.
func (s Sick) Markdown() string {
	if len(s) == 0 {
		return "These figures are not measured yet.\n"
	}
	columns := []string{SickKafka, SickMillrace, SickController}
	table := func(role string, of []sickRow, waits func(SickRun) Waits) string {
		rows := [][]string{append([]string{"the sick node " + role}, columns...)}
		for _, r := range of {
			row := []string{strings.Replace(r.fault, "none", "no fault", 1) + ", " + r.figure}
			for _, column := range columns {
				row = append(row, s[column][r.fault].cell(r.figure, waits))
			}
			rows = append(rows, row)
		}
		return markdown(rows) + "\n"
	}
	page := table("follows", followsRows, func(r SickRun) Waits { return r.Follows }) + table("leads", leadsRows, func(r SickRun) Waits { return r.Leads })
	for _, column := range columns {
		var origins []string
		for _, r := range s[column] {
			runs := fmt.Sprintf("the median of %d runs", len(r.Runs))
			if len(r.Runs) == 1 {
				runs = "one run"
			}
			origins = append(origins, fmt.Sprintf("%s with commit %s on %s", runs, r.Commit, r.Date))
		}
		if len(origins) > 0 {
			slices.Sort(origins)
			page += wrap(fmt.Sprintf("- %s: %s.", column, strings.Join(slices.Compact(origins), ", or ")), "  ")
		}
	}
	return page
}

// cell returns the median of a figure in all runs.
func (r SickRuns) cell(figure string, waits func(SickRun) Waits) string {
	var all []float64
	for _, run := range r.Runs {
		w := waits(run)
		all = append(all, map[string]float64{"median": w.Median, "p99": w.P99, "longest": w.Longest, over50: float64(w.Over50)}[figure])
	}
	if len(all) == 0 {
		return "-"
	}
	slices.Sort(all)
	median := (all[(len(all)-1)/2] + all[len(all)/2]) / 2
	if figure == over50 {
		return fmt.Sprintf("%.0f", median)
	}
	return format(median, "ms")
}
