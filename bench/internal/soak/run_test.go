package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// tiny keeps the leaders in place beside other tests, because the stream does not follow them.
func tiny(t *testing.T, length time.Duration) options {
	return options{binary: binary.Path(t), dir: t.TempDir(), rate: 1, length: length, interval: time.Second, settings: []string{brokertest.NoDemotion}}
}

func TestShortRunVerifiesItsRecordsAndDoesNotPass(t *testing.T) {
	t.Parallel()
	o := tiny(t, 2*time.Second)
	r, err := run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if r.Stream == nil || !r.Stream.Intact() || r.Stream.Sent == 0 || r.Keys == 0 || len(r.Errors) > 0 {
		t.Errorf("stream: %v; %d keys; errors: %q", r.Stream, r.Keys, r.Errors)
	}
	if report := r.report(); !strings.Contains(report, "too short") {
		t.Error(report)
	}
	if _, err := os.Stat(filepath.Join(o.dir, "node-1", "data")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the data of a node remains: %v", err)
	}
}

func TestInterruptedRunLeavesItsFigures(t *testing.T) {
	t.Parallel()
	o := tiny(t, time.Hour)
	path := filepath.Join(o.dir, "soak.json")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := run(ctx, o)
		ended <- err
		close(ended)
	}()
	defer func() { cancel(); <-ended }()
	wait.ForNoError(t, "all figures, new members of both groups, and a compacted log on each node", func() error {
		r, err := readResult(path)
		if err != nil {
			return err
		}
		last, written := r.Samples[len(r.Samples)-1:], sum(r.Samples, func(s sample) float64 { return float64(s.Written[compactedTopic]) })
		switch unseen := (&result{Interval: 1, Samples: last}).drifts(); {
		case len(unseen) > 0:
			return errors.New(unseen[0])
		case sum(r.Samples, func(s sample) float64 { return float64(s.GroupJoins[streamTopic]) }) < 2,
			sum(r.Samples, func(s sample) float64 { return float64(s.GroupJoins[compactedTopic]) }) < 2,
			slices.ContainsFunc(last[0].Nodes[:], func(n node) bool {
				return n.LogBytes[compactedTopic] == 0 || float64(n.LogBytes[compactedTopic]) > written/2
			}):
			return errors.New(r.report())
		}
		return nil
	})
	cancel()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	r, err := readResult(path)
	if err != nil {
		t.Fatal(err)
	}
	if report := r.report(); !strings.Contains(report, "has not reached its end") || len(r.Errors) > 0 {
		t.Error(report)
	}
}

func TestBadOptionsNameTheirLimit(t *testing.T) {
	for want, o := range map[string]options{
		"RATE from 1 to 1000": {rate: 0, length: time.Hour, interval: time.Minute},
		"at most 360 MINUTES": {rate: 50, length: 7 * time.Hour, interval: time.Minute},
		"multiple of 1m0s":    {rate: 50, length: 90 * time.Second, interval: time.Minute},
		"whole seconds":       {rate: 50, length: time.Hour},
	} {
		if _, err := run(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
