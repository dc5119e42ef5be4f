//go:build linux

// Kafkabench measures every table of BENCHMARKS.md that compares with Apache Kafka, and the figures
// for sizing and tuning in the manual. It then writes the documents. `make bench-kafka` runs it in
// the root of the repository.
//
// The run consists of steps. Each step stores its rows in a file, so an interrupted run continues
// with the next step. All steps must be of one build, and the documents show no other figures.
//
// With -old it compares two builds of Millrace instead, and only prints the tables. `make
// bench-against` runs that.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/internal/volume"
)

// session holds what all steps share.
type session struct {
	dir     string // directory for the results of the steps; "": they are only printed
	binary  string
	old     string // a binary of Millrace that takes the place of Kafka, or ""
	commit  string
	profile string // the profile of the modelled volume
	small   bool
	pairs   int      // pairs of runs in each step; 0: the step's own number
	only    []string // names of tables or of steps; empty: those of the documents

	replicasRate int // records a second in the step three-replicas

	frequentRetention bool // a selected step needs retentionInterval
	retentionOnVolume bool // the same for the brokers on the volume

	running map[int][2]*cluster // running clusters by the number of nodes
	brokers [2]*cluster         // clusters of the current step
	java    *javaClients        // nil before the first step that needs them

	volume   *volume.Volume // nil before the first step that needs it
	onVolume [2]*cluster

	own ownClusters // zero unless such clusters run
}

func (s *session) binaries() [2]string { return [2]string{s.old, s.binary} }

func (s *session) names() [2]string {
	if s.old != "" {
		return [2]string{"old", "new"}
	}
	return summary.Brokers
}

func main() {
	s := session{running: map[int][2]*cluster{}}
	flag.StringVar(&s.dir, "dir", "", "directory for the results of the steps; without it they are only printed")
	flag.StringVar(&s.binary, "millrace", "bin/millrace", "the binary to measure")
	flag.StringVar(&s.old, "old", "", "compare with this binary of Millrace instead of Kafka, and store nothing")
	flag.IntVar(&s.pairs, "pairs", 0, "pairs of runs in each step; 0: as the step has it")
	flag.StringVar(&s.commit, "commit", "", "the commit of the binary")
	flag.BoolVar(&s.small, "small", false, "only try the machinery with tiny loads, and write the documents to DIR/page")
	flag.StringVar(&s.profile, "profile", pageProfile, "the modelled volume: cloud, uneven, narrow, small, laptop or free")
	flag.IntVar(&s.replicasRate, "replicas-rate", defaultReplicasRate, "records a second in the step three-replicas")
	volumeGiB := flag.Int("volume-gib", 8, "the capacity of the volume of -serve-volume in GiB")
	serveVolume := flag.Bool("serve-volume", false, "act as the modelled volume, whose steps start this process itself")
	only := flag.String("steps", "", "measure only these tables or steps, such as java or java-keys, and print them")
	pageOnly := flag.Bool("page", false, "measure nothing, and write the documents from the stored summary")
	partial := flag.Bool("partial", false, "measure nothing, and write the documents from the steps that are in DIR")
	flag.Parse()
	s.only = strings.Fields(*only)
	log.SetFlags(log.Ltime)
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	var err error
	switch {
	case s.pairs < 0:
		err = errors.New("the number of pairs must not be negative")
	case s.replicasRate <= 0:
		err = errors.New("the rate of three-replicas must be positive")
	case s.dir != "" && (s.old != "" || s.profile != pageProfile):
		err = errors.New("the documents compare with Kafka on the profile " + pageProfile + ": omit -dir")
	case *serveVolume:
		err = volume.Serve(s.profile, *volumeGiB<<30, !s.small)
	case *pageOnly:
		var stored *summary.Summary
		if stored, err = summary.Read("."); err == nil {
			err = stored.Write(".", ".")
		}
	case *partial:
		err = s.writeDocuments(".")
	default:
		err = s.run(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// start describes the run to which the steps in a directory belong.
type start struct {
	summary.Run
	Small bool
}

// begin notes the commit and the machine in the directory, or checks that its steps are of this
// commit.
func (s *session) begin() error {
	if s.commit == "" || (!s.small && len(s.only) == 0 && strings.HasSuffix(s.commit, "-dirty")) {
		return fmt.Errorf("the page names one commit, and the binary is of %q: commit the changes first", s.commit)
	}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	first, err := stored(filepath.Join(s.dir, "start.json"), func() (start, error) {
		return start{s.describeRun(), s.small}, nil
	})
	if err == nil && (first.Commit != s.commit || first.Small != s.small) {
		return fmt.Errorf("%s has steps of commit %s (small: %v): remove it, or choose another DIR", s.dir, first.Commit, first.Small)
	}
	return err
}

// describeRun returns the origin of figures that are measured now.
func (s *session) describeRun() summary.Run {
	command := "make bench-kafka"
	if s.pairs > 0 {
		command += fmt.Sprint(" PAIRS=", s.pairs)
	}
	f := host.Read(os.TempDir())
	machine := fmt.Sprintf("%s, %s. An fdatasync of 4 KiB takes %.0f us", f, f.Go, f.Costs.Sync)
	return summary.Run{Command: command, Commit: s.commit, Date: time.Now().UTC().Format(time.DateOnly), Machine: machine}
}

// selected returns the steps that the user has named. The default is the steps of the documents, or
// those that compare two builds.
func (s *session) selected() ([]step, error) {
	steps, names := s.steps(), s.only
	if len(names) == 0 && s.old == "" {
		return slices.DeleteFunc(s.documentSteps(), func(st step) bool { return slices.ContainsFunc(optionalSteps, st.is) }), nil
	}
	if len(names) == 0 {
		names = buildSteps
	}
	for _, name := range names {
		if !slices.ContainsFunc(steps, func(st step) bool { return st.is(name) }) {
			return nil, fmt.Errorf("there is no table and no step %s: the steps are %s", name, steps)
		}
	}
	return slices.DeleteFunc(steps, func(st step) bool { return !slices.ContainsFunc(names, st.is) }), nil
}

// prepare fails early if the machine cannot run the steps.
func (s *session) prepare(ctx context.Context, steps []step) error {
	has := func(name string) bool { return slices.ContainsFunc(steps, func(st step) bool { return st.is(name) }) }
	s.frequentRetention = has("peak")
	s.retentionOnVolume = has(sustainedTable + "-volume")
	if slices.ContainsFunc(steps, step.needsRoot) {
		if err := volume.Check(s.profile); err != nil {
			return err
		}
	}
	if has("vanish") {
		if err := enterOwnNetwork(ctx); err != nil {
			return err
		}
	}
	if s.dir == "" {
		return nil
	}
	return s.begin()
}

func (s *session) run(ctx context.Context) error {
	steps, err := s.selected()
	if err == nil {
		err = s.prepare(ctx, steps)
	}
	if err != nil {
		return err
	}
	defer s.stopAll()
	var all summary.Table
	var failures []error
	first := time.Now()
	for i, st := range steps {
		log.Printf("step %d of %d: %s", i+1, len(steps), st)
		began := time.Now()
		part, err := s.storedStep(ctx, st)
		log.Printf("%s took %v, and all steps so far %v", st, time.Since(began).Round(time.Second), time.Since(first).Round(time.Second))
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", st, err))
		}
		if ctx.Err() != nil {
			failures = append(failures, ctx.Err())
			break
		}
		all.Add(part)
	}
	fmt.Printf("%s\n%s", all.Markdown(s.names()), all.UsageMarkdown(s.names()))
	if s.dir == "" || len(s.only) > 0 || ctx.Err() != nil {
		return errors.Join(failures...)
	}
	return s.finish(".", failures)
}

// finish writes the documents, also if some steps have failed, and returns those failures.
func (s *session) finish(root string, failures []error) error {
	err := s.writeDocuments(root)
	if len(failures) == 0 {
		return err
	}
	missing := fmt.Errorf("the documents lack these steps, which `make bench-kafka COMMIT=%s` measures again", s.commit)
	return errors.Join(append(failures, missing, err)...)
}

// storedStep returns the rows of a step. It does not measure a stored step again.
func (s *session) storedStep(ctx context.Context, st step) (summary.Table, error) {
	if s.dir == "" {
		return s.measureStep(ctx, st)
	}
	return stored(s.fileOf(st), func() (summary.Table, error) { return s.measureStep(ctx, st) })
}

// measureStep gives a step that fails a second attempt with new brokers, because the whole run is
// long and unattended. The summary file then says so. A step that hangs gets none.
func (s *session) measureStep(ctx context.Context, st step) (t summary.Table, err error) {
	for attempt := range 2 {
		t, err = s.attempt(ctx, st)
		if err == nil && attempt > 0 {
			t.History = append(t.History, fmt.Sprintf("The step `%s` ended with an error at first, and was measured again.", st))
		}
		if err == nil || ctx.Err() != nil {
			break
		}
		log.Printf("%s failed: %v", st, err)
		s.stopAll()
		if errors.Is(err, errStepLimit) {
			break
		}
	}
	if s.dir != "" && len(s.only) > 0 && s.pairs > 0 { // the page describes the pairs of the whole run
		t.History = append(t.History, fmt.Sprintf("The step `%s` was measured separately, with `PAIRS=%d`.", st, s.pairs))
	}
	return t, err
}

// stepLimit ends a step that hangs, so that the later ones still run. The longest step takes 16
// minutes. The limit does not apply if the user has chosen the number of pairs.
const stepLimit = 25 * time.Minute

var errStepLimit = fmt.Errorf("the step has taken over %v", stepLimit)

func (s *session) attempt(ctx context.Context, st step) (t summary.Table, err error) {
	if s.pairs == 0 {
		// A step that ends in time must not cancel the context, because the Java clients outlive
		// it.
		limited, cancel := context.WithCancelCause(ctx)
		limit := time.AfterFunc(stepLimit, func() { cancel(errStepLimit) })
		defer limit.Stop()
		ctx = limited
	}
	if err = s.needBrokers(ctx, st); err == nil {
		t, err = st.measure(ctx)
	}
	if err != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	return t, err
}

func (s *session) fileOf(st step) string { return filepath.Join(s.dir, st.String()+".json") }

// writeDocuments replaces the summary and the documents by the steps in the directory. No earlier
// figure remains, so all tables are of one commit. Those of a small run go to the directory
// instead.
func (s *session) writeDocuments(root string) error {
	first, err := stored(filepath.Join(s.dir, "start.json"), func() (start, error) { return start{}, fmt.Errorf("%s has no steps", s.dir) })
	if err != nil {
		return err
	}
	all := &summary.Summary{Schema: summary.Schema, Small: first.Small, Run: first.Run, Tables: map[string]*summary.Table{}}
	for _, st := range s.documentSteps() {
		part, err := stored(s.fileOf(st), func() (summary.Table, error) { return summary.Table{}, fs.ErrNotExist })
		if errors.Is(err, fs.ErrNotExist) {
			log.Printf("the documents lack the step %s", st)
			continue
		}
		if err != nil {
			return err
		}
		if all.Tables[st.table] == nil {
			all.Tables[st.table] = new(summary.Table)
		}
		all.Tables[st.table].Add(part)
	}
	to := root
	if all.Small {
		to = filepath.Join(s.dir, "page")
	}
	log.Printf("writing %s", filepath.Join(to, "BENCHMARKS.md"))
	return all.Write(root, to)
}

// stored returns the value in a file. If there is no such file, it makes the value and stores it.
func stored[T any](path string, produce func() (T, error)) (v T, err error) {
	text, err := os.ReadFile(path)
	if err == nil {
		return v, json.Unmarshal(text, &v)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return v, err
	}
	if v, err = produce(); err != nil {
		return v, err
	}
	if text, err = json.MarshalIndent(v, "", " "); err != nil {
		return v, err
	}
	if err := os.WriteFile(path+".part", text, 0o644); err != nil {
		return v, err
	}
	return v, os.Rename(path+".part", path)
}

// pick returns the value for the scale of the run.
func pick[T any](s *session, full, small T) T {
	if s.small {
		return small
	}
	return full
}
