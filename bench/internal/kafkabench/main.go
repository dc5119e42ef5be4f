// Kafkabench measures every table of BENCHMARKS.md beside Apache Kafka, and writes the documents.
// `make bench-kafka` runs it in the root of the repository.
//
// The run consists of steps. Each step measures both brokers in turns and stores its rows in a
// file, so an interrupted run continues with the next step. All steps must be of one build.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/internal/summary"
)

// session holds what all steps share.
type session struct {
	dir      string // for the results of the steps
	binary   string
	commit   string
	small    bool
	only     []string    // names of tables or of steps; empty: all
	brokers  [2]*cluster // Kafka and Millrace; nil before the first step that needs them
	warmedUp bool        // Kafka has had its first, long warm-up
}

func main() {
	var s session
	flag.StringVar(&s.dir, "dir", "dist/bench-kafka", "directory for the results of the steps")
	flag.StringVar(&s.binary, "millrace", "bin/millrace", "the binary to measure")
	flag.StringVar(&s.commit, "commit", "", "the commit of the binary")
	flag.BoolVar(&s.small, "small", false, "only try the machinery with tiny loads, and write the documents to DIR/page")
	only := flag.String("steps", "", "measure only these tables or steps, such as groups or groups-share, and print them")
	pageOnly := flag.Bool("page", false, "measure nothing, and write the documents from the stored summary")
	flag.Parse()
	s.only = strings.Fields(*only)
	log.SetFlags(log.Ltime)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if *pageOnly {
		var stored *summary.Summary
		if stored, err = summary.Read("."); err == nil {
			err = stored.Write(".", ".")
		}
	} else {
		err = s.run(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// start describes the run to which the steps in a directory belong.
type start struct {
	Commit, Date, Machine string
	Small                 bool
}

func (s *session) run(ctx context.Context) error {
	if s.commit == "" || !s.small && len(s.only) == 0 && strings.HasSuffix(s.commit, "-dirty") {
		return fmt.Errorf("the page names one commit, and the binary is of %q: commit the changes first", s.commit)
	}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	first, err := stored(filepath.Join(s.dir, "start.json"), func() (start, error) {
		f := host.Read(os.TempDir())
		machine := fmt.Sprintf("%s, %s. An fdatasync of 4 KiB takes %.0f us", f, f.Go, f.Costs.Sync)
		return start{s.commit, time.Now().UTC().Format(time.DateOnly), machine, s.small}, nil
	})
	if err != nil {
		return err
	}
	if first.Commit != s.commit || first.Small != s.small {
		return fmt.Errorf("%s has steps of commit %s (small: %v): remove it, or choose another DIR", s.dir, first.Commit, first.Small)
	}
	all := &summary.Summary{
		Schema: summary.Schema, Commit: first.Commit, Date: first.Date, Machine: first.Machine, Small: s.small, Tables: map[string]*summary.Table{},
	}
	defer s.stopBrokers()
	steps := s.steps()
	for _, name := range s.only {
		if !slices.ContainsFunc(steps, func(st step) bool { return st.is(name) }) {
			return fmt.Errorf("there is no table and no step %s", name)
		}
	}
	steps = slices.DeleteFunc(steps, func(st step) bool { return len(s.only) > 0 && !slices.ContainsFunc(s.only, st.is) })
	var failures []error
	for i, st := range steps {
		part, err := stored(filepath.Join(s.dir, st.table+"-"+st.name+".json"), func() (summary.Table, error) {
			log.Printf("step %d of %d: %s, %s", i+1, len(steps), st.table, st.name)
			if err := s.needBrokers(ctx, st.nodes); err != nil {
				return summary.Table{}, err
			}
			return st.measure(ctx)
		})
		if err != nil {
			if failures = append(failures, fmt.Errorf("%s-%s: %w", st.table, st.name, err)); ctx.Err() != nil {
				break
			}
			log.Print(failures[len(failures)-1])
			s.stopBrokers() // the other steps continue with new brokers
			continue
		}
		for _, row := range part.Rows {
			if len(row.Pairs) == 0 {
				log.Printf("warning: no pair of runs has the figure %q, because a broker fell behind or had too few requests; "+
					"remove %s-%s.json to measure it again", row.Label, st.table, st.name)
			}
		}
		if all.Tables[st.table] == nil {
			all.Tables[st.table] = &summary.Table{}
		}
		t := all.Tables[st.table]
		t.Rows, t.Notes, t.Curves = slices.Concat(t.Rows, part.Rows), slices.Concat(t.Notes, part.Notes), slices.Concat(t.Curves, part.Curves)
	}
	if len(failures) > 0 {
		return fmt.Errorf("%w\nthe finished steps are in %s, and the same command continues with the others", errors.Join(failures...), s.dir)
	}
	if len(s.only) > 0 {
		for _, name := range slices.Sorted(maps.Keys(all.Tables)) {
			fmt.Printf("%s\n%s\n", name, all.Tables[name].Markdown())
		}
		return nil
	}
	to := "."
	if s.small {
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
