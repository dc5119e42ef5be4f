// Package summary holds the figures of the runs beside Apache Kafka, and makes the documents from
// them: BENCHMARKS.md with its chart, the sizing, and the how-to about tuning. page.txt has the
// text of BENCHMARKS.md, and tuning.txt that of the how-to.
package summary

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/bench/trial"
)

// Schema is the version of the file.
const Schema = "millrace.bench.summary/v4"

// Path is the place of the summary in the repository.
const Path = "bench/results/summary.json"

// Summary has everything that the documents show. All its figures are of one run.
type Summary struct {
	Schema string `json:"schema"`
	// Small is set for a run that only tries the machinery. Its figures mean nothing.
	Small  bool              `json:"small,omitempty"`
	Run    Run               `json:"run,omitzero"`
	Tables map[string]*Table `json:"tables"` // tables by their name in page.txt, and those of the manual
}

// Run says where the figures come from.
type Run struct {
	Command string `json:"command"`
	Commit  string `json:"commit"`
	Date    string `json:"date"`
	Machine string `json:"machine"`
}

// Table has the rows of one table, and remarks below it.
type Table struct {
	Rows  []Row    `json:"rows,omitempty"`
	Notes []string `json:"notes,omitempty"`
	Usage []Usage  `json:"usage,omitempty"` // CPU utilisation of each workload
	// History names the steps that were measured again. No document shows it.
	History []string `json:"history,omitempty"`

	// These tables have figures of their own kind instead of rows.
	Sick    Sick              `json:"sick,omitempty"`
	Curve   []CurvePoint      `json:"curve,omitempty"`
	Sizings []Sizing          `json:"sizings,omitempty"`
	Effects map[string]Effect `json:"effects,omitempty"` // by the name of the TuningCommand

	ReplicaIOPS []IOPSPoint `json:"replica_iops,omitempty"`
}

// Add appends the content of another table.
func (t *Table) Add(part Table) {
	t.Rows = append(t.Rows, part.Rows...)
	t.Notes = append(t.Notes, part.Notes...)
	t.Usage = append(t.Usage, part.Usage...)
	t.History = append(t.History, part.History...)
	t.Curve = append(t.Curve, part.Curve...)
	t.Sizings = append(t.Sizings, part.Sizings...)
	t.ReplicaIOPS = append(t.ReplicaIOPS, part.ReplicaIOPS...)
	t.Sick = merged(t.Sick, part.Sick)
	t.Effects = merged(t.Effects, part.Effects)
}

func merged[M ~map[string]V, V any](into, from M) M {
	if into == nil {
		return maps.Clone(from)
	}
	maps.Copy(into, from)
	return into
}

// table returns a table, which is empty if it was not measured.
func (s *Summary) table(name string) *Table { return cmp.Or(s.Tables[name], new(Table)) }

// row returns the row with an id, if it has figures.
func (s *Summary) row(id string) (Row, bool) {
	rows := s.all().Rows
	at := slices.IndexFunc(rows, func(r Row) bool { return r.ID == id && len(r.Pairs) > 0 })
	if at < 0 {
		return Row{}, false
	}
	return rows[at], true
}

// Row is one figure of both brokers.
type Row struct {
	ID     string `json:"id,omitempty"` // the name by which another document quotes the row
	Label  string `json:"label"`
	Unit   string `json:"unit"`
	Higher bool   `json:"higher_is_better,omitempty"`
	// Latency is set for a percentile of the latency of records.
	Latency bool `json:"latency,omitempty"`
	// Pairs has the figures of Kafka and Millrace in each pair of runs.
	Pairs [][2]float64 `json:"pairs"`
	// Disturbed is set if other processes, or a neighbour on the hypervisor, took CPU time.
	Disturbed bool `json:"disturbed,omitempty"`
	// Invalid says for each broker whether the generator was the limit in most of its runs.
	Invalid [2]bool `json:"invalid,omitzero"`
	// Behind says for each broker whether it did not keep up with the rate. The row then has no ratio.
	Behind [2]bool `json:"behind,omitzero"`
	// Idle has the mean idle cores in the runs of each broker, for a latency. 0: they are not known.
	Idle [2]float64 `json:"idle_cores,omitzero"`
}

// starvedIdleCores is the number of idle cores below which the latencies of a run are mostly waits
// for a CPU.
const starvedIdleCores = 0.5

func (r *Row) starved(broker int) bool {
	return r.Idle[broker] > 0 && r.Idle[broker] < starvedIdleCores
}

// Usage has the mean shares of the machine's CPU time in the runs of a workload, for each broker.
type Usage struct {
	Label   string     `json:"label"`
	Broker  [2]float64 `json:"broker"`
	Machine [2]float64 `json:"machine"` // all processes, the kernel and the interrupts
	Stolen  [2]float64 `json:"stolen"`
	Follows [2]bool    `json:"stolen_follows"` // see trial.StealFollows
}

// mean returns the geometric mean of a broker's figures, or 0 without any.
func (r *Row) mean(broker int) float64 {
	if len(r.Pairs) == 0 {
		return 0
	}
	sum := 0.0
	for _, pair := range r.Pairs {
		sum += math.Log(pair[broker])
	}
	return math.Exp(sum / float64(len(r.Pairs)))
}

// ratio returns Millrace's figure divided by Kafka's. ok is false without any pair, and if a
// figure only shows the length of a queue or the lack of CPU time.
func (r *Row) ratio() (ratio float64, interval *trial.Interval, ok bool) {
	if len(r.Pairs) == 0 || r.Behind != [2]bool{} || r.starved(0) || r.starved(1) {
		return 0, nil, false
	}
	var ratios []float64
	for _, pair := range r.Pairs {
		ratios = append(ratios, pair[1]/pair[0])
	}
	ratio, interval = trial.MeanRatio(ratios)
	if len(ratios) == 3 {
		interval = intervalOfThree(ratio, ratios)
	}
	return ratio, interval, true
}

// intervalOfThree returns the 95 % interval of the geometric mean of three ratios. Package trial
// gives none for so few. It takes the wider one of Student's interval and a bootstrap, and with three
// values that is always Student's.
func intervalOfThree(mean float64, ratios []float64) *trial.Interval {
	const student = 4.303 // the quantile 0.975 with two degrees of freedom
	squares := 0.0
	for _, ratio := range ratios {
		squares += math.Pow(math.Log(ratio/mean), 2)
	}
	factor := math.Exp(student * math.Sqrt(squares/2/3))
	return &trial.Interval{Low: mean / factor, High: mean * factor, Level: 0.95, Method: "t"}
}

// Read reads the summary of a repository.
func Read(root string) (*Summary, error) {
	text, err := os.ReadFile(filepath.Join(root, Path))
	if err != nil {
		return nil, err
	}
	s := new(Summary)
	if err := json.Unmarshal(text, s); err != nil || s.Schema != Schema {
		return nil, errors.Join(fmt.Errorf("%s is not a summary (%s)", Path, Schema), err)
	}
	return s, nil
}

// files returns the content of each file that is made from the summary, by its path. The pages of
// the manual are those of root with new figures.
func (s *Summary) files(root string) (map[string]string, error) {
	stored, err := json.MarshalIndent(s, "", " ")
	if err != nil {
		return nil, err
	}
	files := map[string]string{Path: string(stored) + "\n"}
	if files["BENCHMARKS.md"], err = s.page(); err != nil {
		return nil, err
	}
	if err := addStages(files, root); err != nil {
		return nil, err
	}
	if curve := s.table(CurveTable).Curve; len(curve) > 0 {
		files[curveChart] = drawCurve(curve)
	}
	files[tuningPage] = s.tuning()
	return files, s.addManual(files, root)
}

// Write writes the summary and all files that are made from it below to. It reads the pages of
// the manual from root.
func (s *Summary) Write(root, to string) error {
	files, err := s.files(root)
	if err != nil {
		return err
	}
	for path, content := range files {
		path = filepath.Join(to, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			return err
		}
	}
	return nil
}

// Stale returns the files of a repository that differ from what its summary makes.
func Stale(root string) (paths []string, err error) {
	s, err := Read(root)
	if err != nil {
		return nil, err
	}
	files, err := s.files(root)
	for _, path := range slices.Sorted(maps.Keys(files)) {
		if stored, _ := os.ReadFile(filepath.Join(root, path)); string(stored) != files[path] {
			paths = append(paths, path)
		}
	}
	return paths, err
}
