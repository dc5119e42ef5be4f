// Package trial draws conclusions from benchmark runs:
//   - AB decides which of two targets is better, and by how much.
//   - Compare finds changes between old and new results.
//   - Sweep measures latency by rate, or finds the highest rate at which objectives hold.
//   - Max finds the highest throughput and its limit.
//   - Suite runs a table of workloads.
//   - Gate checks the results of a suite against a list of goals.
//
// The caller provides the function that runs a workload, so the tests can use invented results.
//
// These rules apply everywhere. Only runs that alternate within one session are compared. Unusable
// runs are listed but never used. The headline metric is chosen before the first run. If the data
// do not support a verdict, none is given.
package trial

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/bench"
)

// Run runs a workload against a target. It returns an error if the run could not be done. A failed
// verification is part of the result.
type Run func(ctx context.Context, target bench.Target, spec bench.Spec) (*bench.Result, error)

// Step is the start (Result is nil) or the end of a run, for reports of progress.
type Step struct {
	Cell          string // name of the workload in a suite
	Target        string
	Block, Blocks int // counted from 1
	Place, Places int // position of the run in its block, counted from 1; number of runs in the block
	Result        *bench.Result
	Why           string // reason for a repetition or for the judgement of a rate
}

// ParseTarget parses NAME=HOST:PORT[,HOST:PORT...]. Without NAME= the address is also the name.
func ParseTarget(s string) (bench.Target, error) {
	name, brokers, named := strings.Cut(s, "=")
	if !named {
		name, brokers = s, s
	}
	t := bench.Target{Name: name, Brokers: strings.Split(brokers, ",")}
	for _, b := range t.Brokers {
		if i := strings.LastIndexByte(b, ':'); name == "" || i < 1 || i == len(b)-1 {
			return bench.Target{}, fmt.Errorf("target %q: want NAME=HOST:PORT, for example kafka=127.0.0.1:9092", s)
		}
	}
	return t, nil
}
