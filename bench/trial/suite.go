package trial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/bench"
)

// SuiteSchema is the version of the document.
const SuiteSchema = "millrace.bench.suite/v1"

// Subject is a target of a suite.
type Subject struct {
	bench.Target
	// Variants replaces the single broker. A short run selects the best variant for each cell. The
	// results have the subject's name.
	Variants []bench.Target
	// Start is the command that starts such a broker in the foreground. It may contain {dir} and
	// {port}. A command to run first may precede it, separated by "--". Cells that need it are left
	// out when it is empty.
	Start []string
	// Floor marks a bench/floor, which takes part only in cells that allow it.
	Floor bool
}

// Suite runs a table of workloads alternately against one or more targets. It can be interrupted
// and resumed.
type Suite struct {
	Name    string
	Cells   []Cell
	Targets []Subject // the last one is compared with each of the others
	// default: 2, which gives four pairs; with a single target 1, which is one run
	Blocks int
	// Again limits the number of disturbed or invalid runs of a cell that are repeated. Default: 4,
	// negative: none.
	Again  int
	Allow  bool // use disturbed runs, and say so in the results
	Settle time.Duration
	Seed   uint64
	Files  *Files // nil: keep results only in memory
	Warm   bool   // warm up the targets before the first new run
	Run    Run
	// Configs returns the topic settings for a durability. May be nil.
	Configs func(t bench.Target, durability string) (map[string]string, error)
	// Ours reports whether Cell.Ours applies to a target. nil: no target.
	Ours func(t bench.Target) bool
	// Measure runs cells without a load. Default: func Measure.
	Measure  func(ctx context.Context, cell Cell, s Subject, spec bench.Spec) (*bench.Result, error)
	Progress func(Step)
}

// SuiteResult is the result of a suite.
type SuiteResult struct {
	Schema  string       `json:"schema"`
	Name    string       `json:"name"`
	Version string       `json:"version,omitempty"`
	Started time.Time    `json:"started"`
	Command []string     `json:"command,omitempty"`
	Targets []string     `json:"targets"`
	Warmed  []Warmed     `json:"warmed,omitempty"`
	Cells   []CellResult `json:"cells"`
}

// FloorCannot is the reason for leaving the minimal reference broker out of a cell that it does
// not support. Result files contain this text.
const FloorCannot = "a floor cannot do it"

// CellResult is the result of one cell.
type CellResult struct {
	Cell       string            `json:"cell"`
	What       string            `json:"what"`
	Headline   string            `json:"headline"` // name of a metric
	Durability map[string]string `json:"durability,omitempty"`
	// reasons for the targets that were left out
	Left map[string]string `json:"left_out,omitempty"`
	// selected variants, by target
	Variant map[string]string `json:"variant,omitempty"`
	// the error that ended the cell early
	Error string `json:"error,omitempty"`
	// Error is a failed verification
	Lost bool `json:"lost,omitempty"`
	// medians, by target and metric
	Figures  map[string]map[string]float64 `json:"figures"`
	Segments []Segment                     `json:"segments"`
	// Compared compares the last target with each of the others. The runs are those in Segments.
	Compared []*Comparison `json:"comparisons,omitempty"`
}

func (s Suite) withDefaults() Suite {
	if s.Blocks == 0 {
		s.Blocks = 2
		if len(s.Targets) == 1 {
			s.Blocks = 1
		}
	}
	s.Again = cmp.Or(s.Again, 4)
	s.Settle = cmp.Or(s.Settle, time.Second)
	s.Seed = cmp.Or(s.Seed, 1)
	if s.Configs == nil {
		s.Configs = func(bench.Target, string) (map[string]string, error) { return nil, nil }
	}
	if s.Ours == nil {
		s.Ours = func(bench.Target) bool { return false }
	}
	if s.Measure == nil {
		s.Measure = Measure
	}
	if s.Progress == nil {
		s.Progress = func(Step) {}
	}
	return s
}

// Do runs the cells. If a cell fails, its result contains the error and the next one is run. If ctx
// ends, Do returns the results so far with the error.
func (s Suite) Do(ctx context.Context) (*SuiteResult, error) {
	s = s.withDefaults()
	if len(s.Targets) == 0 || len(s.Cells) == 0 {
		return nil, errors.New("a suite needs at least one target and one cell")
	}
	if err := s.Files.ready(); err != nil {
		return nil, err
	}
	found := &SuiteResult{Schema: SuiteSchema, Name: s.Name, Started: time.Now().UTC()}
	for _, t := range s.Targets {
		found.Targets = append(found.Targets, t.Name)
	}
	warm := s.Warm
	run := s.Run
	s.Run = func(ctx context.Context, t bench.Target, spec bench.Spec) (*bench.Result, error) {
		if warm {
			warm = false // the warm-up itself calls s.Run, too
			for _, t := range s.Targets {
				if t.Floor {
					continue
				}
				w, err := s.warm(ctx, t)
				if err != nil {
					return nil, err
				}
				found.Warmed = append(found.Warmed, w)
			}
		}
		return run(ctx, t, spec)
	}
	for _, c := range s.Cells {
		r, err := s.cell(ctx, c)
		if err != nil && len(r.Segments) == 0 {
			return found, err // interrupted before its first run
		}
		found.Cells = append(found.Cells, r)
		for _, g := range r.Segments {
			found.Version = g.Result.Version
		}
		if err != nil {
			return found, err
		}
		if s.Files != nil {
			if err := writeJSON(filepath.Join(s.Files.Dir, "suite.json"), found.withoutResults()); err != nil {
				return found, err
			}
		}
	}
	return found, nil
}

// withoutResults returns a copy that refers to the result files.
func (r *SuiteResult) withoutResults() *SuiteResult {
	short := *r
	short.Cells = append([]CellResult(nil), r.Cells...)
	for i := range short.Cells {
		c := &short.Cells[i]
		c.Segments = append([]Segment(nil), c.Segments...)
		for j := range c.Segments {
			c.Segments[j].Result = nil
		}
	}
	return &short
}

// Intact reports whether all cells passed the verification.
func (r *SuiteResult) Intact() bool {
	return !slices.ContainsFunc(r.Cells, func(c CellResult) bool { return c.Lost })
}

// Sound reports whether no run failed and each target has figures for each cell, unless it was left
// out.
func (r *SuiteResult) Sound() bool {
	for _, c := range r.Cells {
		if c.Error != "" {
			return false
		}
		for _, t := range r.Targets {
			if c.Left[t] == "" && c.Figures[t] == nil {
				return false
			}
		}
	}
	return true
}

// Vain returns the number of unused runs.
func (c *CellResult) Vain() (n int) {
	for _, g := range c.Segments {
		if !g.Used {
			n++
		}
	}
	return n
}

// cell runs one cell. It returns only errors of ctx. Other errors are in the result.
func (s Suite) cell(ctx context.Context, c Cell) (CellResult, error) {
	r := CellResult{Cell: c.Name, What: c.What, Headline: c.Headline, Left: map[string]string{},
		Durability: map[string]string{}, Figures: map[string]map[string]float64{}}
	var in []Subject
	var specs []bench.Spec
	for _, t := range s.Targets {
		spec, why := s.prepare(c, t)
		if why != "" {
			r.Left[t.Name] = why
			continue
		}
		if len(t.Variants) > 0 {
			best, err := s.choose(ctx, c, t, spec)
			if ctx.Err() != nil {
				return r, ctx.Err()
			}
			if err != nil {
				r.Left[t.Name] = err.Error()
				continue
			}
			r.Variant = map[string]string{t.Name: best.Name}
			best.Name = t.Name
			t.Target = best
		}
		in, specs = append(in, t), append(specs, spec)
	}
	if len(in) == 0 {
		return r, ctx.Err()
	}
	for len(in) > 0 {
		var err error
		if r.Segments, err = s.blocks(c, in, specs).do(ctx); err == nil {
			break
		}
		if ctx.Err() != nil {
			return r, ctx.Err()
		}
		r.Error = err.Error()
		var lost *VerificationError
		r.Lost = errors.As(err, &lost)
		var failed *runError
		if !errors.As(err, &failed) {
			break
		}
		r.Left[failed.target] = err.Error() // the other targets continue and keep their results
		at := slices.IndexFunc(in, func(t Subject) bool { return t.Name == failed.target })
		in, specs = slices.Delete(in, at, at+1), slices.Delete(specs, at, at+1)
	}
	if len(in) == 0 {
		return r, nil
	}
	s.summarize(c, &r, in)
	return r, nil
}

// blocks returns the runs of a cell on the given targets.
func (s Suite) blocks(c Cell, in []Subject, specs []bench.Spec) *blocks {
	b := blocks{cell: c.Name, n: s.Blocks, retries: s.Again, allow: s.Allow, settle: s.Settle, seed: s.Seed, files: s.Files, progress: s.Progress,
		spec: func(i int, seed uint64) bench.Spec { spec := specs[i]; spec.Seed = seed; return spec },
		run: func(ctx context.Context, t bench.Target, spec bench.Spec) (*bench.Result, error) {
			if c.Kind == LoadKind {
				return s.load(ctx, c, t, spec)
			}
			for _, subject := range in {
				if subject.Name == t.Name {
					return s.Measure(ctx, c, subject, spec)
				}
			}
			return nil, fmt.Errorf("unknown target %s", t.Name)
		}}
	for _, t := range in {
		b.targets = append(b.targets, t.Target)
	}
	return &b
}

// load runs a workload. If the cell requires it, a separate run counts the broker's system calls.
func (s Suite) load(ctx context.Context, c Cell, t bench.Target, spec bench.Spec) (*bench.Result, error) {
	r, err := s.Run(ctx, t, spec)
	// the calls are valid even if the generator was the limit
	if err != nil || !c.Calls || r.Errors > 0 || !r.Verdict.Intact() {
		return r, err
	}
	calls, err := callsPerRequest(ctx, s.Run, t, spec)
	switch {
	case errors.Is(err, errNoTrace):
	case err != nil:
		return nil, err
	default:
		r.Figures = map[string]float64{"calls_per_request": calls}
	}
	return r, nil
}

// choose runs each variant for a second and returns the one with the best headline metric. These
// runs are stored like all others, so a resumed suite selects the same variant.
func (s Suite) choose(ctx context.Context, c Cell, t Subject, spec bench.Spec) (best bench.Target, err error) {
	m, err := MetricNamed(c.Headline)
	if err != nil {
		return best, err
	}
	spec.Warmup, spec.Duration = min(spec.Warmup, time.Second/2), min(spec.Duration, time.Second)
	var of float64
	for i, v := range t.Variants {
		g := Segment{Cell: c.Name, Block: 0, Try: 1, Place: i + 1, Target: v.Name}
		r, _, err := s.Files.loadOrRun(g, spec, true, func(spec bench.Spec) (*bench.Result, error) { return s.Run(ctx, v, spec) })
		if err != nil {
			return best, fmt.Errorf("%s: %w", v.Name, err)
		}
		if f, ok := m.Of(r); ok && r.Verdict.Intact() && (best.Name == "" || (f > of) == m.Higher) {
			best, of = v, f
		}
	}
	if best.Name == "" {
		err = errors.New("none of the variants succeeded")
	}
	return best, err
}

// prepare returns the workload of a cell for a target, or the reason for leaving the target out.
func (s Suite) prepare(c Cell, t Subject) (spec bench.Spec, left string) {
	switch {
	case t.Floor && !c.Floor:
		return spec, FloorCannot
	case c.Kind == StartKind && len(t.Start) == 0:
		return spec, "the start command is missing"
	}
	spec = c.Spec.WithDefaults()
	spec.Name = c.Name
	if c.Durability != "" && !t.Floor {
		configs, err := s.Configs(t.Target, c.Durability)
		if err != nil {
			return spec, err.Error()
		}
		spec.TopicConfigs = merged(spec.TopicConfigs, configs)
	}
	if s.Ours(t.Target) {
		spec.TopicConfigs = merged(spec.TopicConfigs, c.Ours)
	}
	return spec, ""
}

// summarize computes the medians and the comparisons.
func (s Suite) summarize(c Cell, r *CellResult, in []Subject) {
	for _, t := range in {
		var of []*bench.Result
		for _, g := range r.Segments {
			if g.Used && g.Target == t.Name {
				of = append(of, g.Result)
				r.Durability[t.Name] = g.Result.Target.Durability
			}
		}
		if len(of) > 0 {
			r.Figures[t.Name] = medians(of)
		}
	}
	headline, err := MetricNamed(c.Headline)
	if err != nil {
		r.Error = err.Error()
		return
	}
	judged := in[len(in)-1]
	for _, t := range in[:len(in)-1] {
		if judged.Floor || judged.Name != s.Targets[len(s.Targets)-1].Name {
			return // the target to compare with was left out
		}
		if t.Floor {
			// the reference broker never flushes, and neither do the others in these cells
			r.Durability[t.Name] = r.Durability[judged.Name]
		}
		p := &Comparison{Schema: ComparisonSchema, Cell: c.Name, A: t.Name, B: judged.Name, Spec: c.Spec, Seed: s.Seed, Warmed: s.Warm,
			Durability: [2]string{r.Durability[t.Name], r.Durability[judged.Name]}, Segments: r.Segments}
		p.compare(headline)
		p.Segments = nil
		r.Compared = append(r.Compared, p)
	}
}

// Figure returns the figure that a table shows beside the ratios: the mean from which the last
// comparison of the target has its ratio, or else the median of the runs.
func (c *CellResult) Figure(target, metric string) (float64, bool) {
	for _, p := range slices.Backward(c.Compared) {
		at := slices.IndexFunc(p.Metrics, func(r Ratio) bool { return r.Metric == metric && r.A > 0 })
		switch {
		case at < 0:
		case p.A == target:
			return p.Metrics[at].A, true
		case p.B == target:
			return p.Metrics[at].B, true
		}
	}
	v, ok := c.Figures[target][metric]
	return v, ok
}

// medians returns the median of each metric that the results have.
func medians(of []*bench.Result) map[string]float64 {
	all := map[string]float64{}
	for _, m := range metrics() {
		if v := figures(m, of); len(v) > 0 {
			all[m.Name] = median(v)
		}
	}
	return all
}

// Subjects groups targets for a suite. Names such as floor/VARIANT become variants of one subject.
// starts holds the start commands by target name.
func Subjects(targets []bench.Target, starts map[string][]string) (all []Subject) {
	for _, t := range targets {
		group, _, variant := strings.Cut(t.Name, "/")
		if group != "floor" {
			all = append(all, Subject{Target: t, Start: starts[t.Name]})
			continue
		}
		at := slices.IndexFunc(all, func(s Subject) bool { return s.Name == group })
		if at < 0 {
			at = len(all)
			all = append(all, Subject{Target: bench.Target{Name: group}, Floor: true})
		}
		if variant {
			all[at].Variants = append(all[at].Variants, t)
		} else {
			all[at].Target = t
		}
	}
	return all
}
