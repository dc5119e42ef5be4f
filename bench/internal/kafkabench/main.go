//go:build linux

// Kafkabench measures every table of BENCHMARKS.md beside Apache Kafka, and writes the documents.
// The make targets bench-kafka, bench-neighbours, bench-volume and bench-vanish each run one of its
// suites in the root of the repository, and replace only the tables that they have measured.
//
// The run consists of steps. Each step measures both brokers in turns and stores its rows in a
// file, so an interrupted run continues with the next step. All steps must be of one build.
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
	dir     string // directory for the results of the steps
	binary  string
	old     string // a binary of Millrace that takes the place of Kafka, or ""
	commit  string
	suite   string
	profile string // the profile of the modelled volume
	small   bool
	pairs   int      // pairs of runs in each step; 0: the step's own number
	only    []string // names of tables or of steps; empty: all

	running map[int][2]*cluster // running clusters by the number of nodes
	brokers [2]*cluster         // clusters of the current step
	java    *javaClients        // nil before the first step that needs them

	volume   *volume.Volume // nil before the first step that needs it
	onVolume [2]*cluster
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
	flag.StringVar(&s.dir, "dir", "dist/bench-kafka", "directory for the results of the steps")
	flag.StringVar(&s.binary, "millrace", "bin/millrace", "the binary to measure")
	flag.StringVar(&s.old, "old", "", "compare with this binary of Millrace instead of Kafka, and store nothing")
	flag.IntVar(&s.pairs, "pairs", 0, "pairs of runs in each step; 0: 1, 4 or 6, as the step has it")
	flag.StringVar(&s.commit, "commit", "", "the commit of the binary")
	flag.BoolVar(&s.small, "small", false, "only try the machinery with tiny loads, and write the documents to DIR/page")
	flag.StringVar(&s.suite, "suite", kafkaSuite, "the steps to run: kafka, neighbours, volume or vanish")
	flag.StringVar(&s.profile, "profile", pageProfile, "the disk of the suite volume: cloud, small, laptop or free")
	serveVolume := flag.Bool("serve-volume", false, "act as the disk of the suite volume, which starts this process itself")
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
	case *serveVolume:
		err = volume.Serve(s.profile, !s.small)
	case *pageOnly:
		var stored *summary.Summary
		if stored, err = summary.Read("."); err == nil {
			err = stored.Write(".", ".")
		}
	case *partial:
		err = s.writeDocuments()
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
	Suite string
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
		f := host.Read(os.TempDir())
		machine := fmt.Sprintf("%s, %s. An fdatasync of 4 KiB takes %.0f us", f, f.Go, f.Costs.Sync)
		run := summary.Run{Command: "make bench-" + s.suite, Commit: s.commit, Date: time.Now().UTC().Format(time.DateOnly), Machine: machine}
		if s.pairs > 0 {
			run.Command += fmt.Sprint(" PAIRS=", s.pairs)
		}
		return start{run, s.suite, s.small}, nil
	})
	if err == nil && (first.Commit != s.commit || first.Small != s.small) {
		return fmt.Errorf("%s has steps of commit %s (small: %v): remove it, or choose another DIR", s.dir, first.Commit, first.Small)
	}
	return err
}

// selected returns the steps that the user has named, or all.
func (s *session) selected() ([]step, error) {
	steps := s.steps()
	for _, name := range s.only {
		if !slices.ContainsFunc(steps, func(st step) bool { return st.is(name) }) {
			var known []string
			for _, st := range steps {
				known = append(known, st.table+"-"+st.name)
			}
			return nil, fmt.Errorf("there is no table and no step %s: the steps are %s", name, strings.Join(known, " "))
		}
	}
	return slices.DeleteFunc(steps, func(st step) bool { return len(s.only) > 0 && !slices.ContainsFunc(s.only, st.is) }), nil
}

// writesPage reports whether the run measures its suite as the page describes it.
func (s *session) writesPage() bool {
	return s.old == "" && len(s.only) == 0 && s.profile == pageProfile
}

// storesSteps reports whether the page can be written from the steps, now or with -partial.
func (s *session) storesSteps() bool { return s.writesPage() || (s.old == "" && s.suite == kafkaSuite) }

// prepareSuite fails early if the machine cannot run the suite.
func (s *session) prepareSuite(ctx context.Context) error {
	switch s.suite {
	case kafkaSuite, neighboursSuite:
		return nil
	case volumeSuite:
		return volume.Check(s.profile)
	case vanishSuite:
		return enterOwnNetwork(ctx)
	}
	return fmt.Errorf("there is no suite %q: the suites are kafka, neighbours, volume and vanish", s.suite)
}

func (s *session) run(ctx context.Context) error {
	if err := s.prepareSuite(ctx); err != nil {
		return err
	}
	steps, err := s.selected()
	if err == nil && s.storesSteps() {
		err = s.begin()
	}
	if err != nil {
		return err
	}
	defer s.stopAll()
	var all summary.Table
	var failures []error
	for i, st := range steps {
		log.Printf("step %d of %d: %s-%s", i+1, len(steps), st.table, st.name)
		part, err := s.measureStep(ctx, st)
		if err != nil {
			failures = append(failures, fmt.Errorf("%s-%s: %w", st.table, st.name, err))
			if ctx.Err() != nil {
				break
			}
			log.Print(failures[len(failures)-1])
			s.stopAll() // the other steps continue with new brokers
		}
		all.Add(part)
	}
	fmt.Printf("%s\n%s", all.Markdown(s.names()), all.UsageMarkdown(s.names()))
	switch {
	case !s.writesPage():
		return errors.Join(failures...)
	case len(failures) > 0:
		return fmt.Errorf("%w\nthe same command continues with the missing steps, and `make bench-page DIR=%s` writes the finished tables",
			errors.Join(failures...), s.dir)
	}
	return s.writeDocuments()
}

// measureStep returns the rows of a step. It does not measure a stored step again.
func (s *session) measureStep(ctx context.Context, st step) (summary.Table, error) {
	measure := func() (summary.Table, error) {
		if err := s.needBrokers(ctx, st.nodes); err != nil {
			return summary.Table{}, err
		}
		return st.measure(ctx)
	}
	if !s.storesSteps() {
		return measure()
	}
	return stored(s.fileOf(st), measure)
}

func (s *session) fileOf(st step) string { return filepath.Join(s.dir, st.table+"-"+st.name+".json") }

// writeDocuments updates the summary and the documents from the steps in the directory. A table
// that lacks a step keeps its earlier run, if it has one.
func (s *session) writeDocuments() error {
	first, err := stored(filepath.Join(s.dir, "start.json"), func() (start, error) { return start{}, fmt.Errorf("%s has no steps", s.dir) })
	if err != nil {
		return err
	}
	all, err := summary.Read(".")
	if err != nil {
		return err
	}
	all.Small = first.Small
	s.suite = first.Suite
	measured := map[string]*summary.Table{}
	incomplete := map[string]bool{}
	for _, st := range s.steps() {
		part, err := stored(s.fileOf(st), func() (summary.Table, error) { return summary.Table{}, fs.ErrNotExist })
		if errors.Is(err, fs.ErrNotExist) {
			incomplete[st.table] = true
			continue
		}
		if err != nil {
			return err
		}
		if measured[st.table] == nil {
			measured[st.table] = &summary.Table{Run: first.Run}
		}
		measured[st.table].Add(part)
	}
	for name, table := range measured {
		if incomplete[name] && all.Tables[name] != nil {
			log.Printf("the table %s lacks a step, and keeps its earlier run", name)
			continue
		}
		all.Tables[name] = table
	}
	to := "."
	if first.Small {
		to = filepath.Join(s.dir, "page")
	}
	log.Printf("writing %s", filepath.Join(to, "BENCHMARKS.md"))
	return all.Write(".", to)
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
