package trial

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/base/clock"
)

// Segment is one run in a block.
type Segment struct {
	Cell  string `json:"cell,omitempty"`
	Block int    `json:"block"` // counted from 1
	Try   int    `json:"try"`   // counted from 1; an unusable run is repeated
	Place int    `json:"place"` // position in the block, counted from 1
	// Pair is counted from 1. The runs of a pair are close in time and have the same seed.
	Pair   int    `json:"pair"`
	Target string `json:"target"`
	Used   bool   `json:"used"`
	// Why lists the reasons against the run. It may be set for a used run if disturbances are
	// allowed.
	Why    []string      `json:"why,omitempty"`
	File   string        `json:"file,omitempty"` // result file, relative to this document
	Result *bench.Result `json:"result,omitempty"`
}

// blocks runs several targets alternately. A block runs each target twice: in a random order, and
// then in the reverse order, such as A B B A. A steady drift affects all targets equally. Each
// target also follows each other target equally often, so their leftovers, such as dirty pages,
// have the same effect. Each half of a block is one pair.
type blocks struct {
	cell     string
	targets  []bench.Target
	spec     func(target int, seed uint64) bench.Spec
	run      Run
	n        int           // number of blocks
	retries  int           // number of unusable runs that may still be repeated
	allow    bool          // use disturbed runs
	settle   time.Duration // pause between two runs, so that write-back caused by the first does not disturb the second
	seed     uint64
	files    *Files // nil: keep results only in memory
	progress func(Step)
	// stolen says for each target whether the hypervisor took time in an earlier run. Stolen time
	// that returns is taken as a cost of the target, which a repeat would have again or would hide.
	// nil: stolen time always makes a run unusable.
	stolen map[string]bool
}

// do returns all runs, used or not. It ends at the first run that fails or does not pass the
// verification.
func (b *blocks) do(ctx context.Context) (all []Segment, err error) {
	for block := 1; block <= b.n; block++ {
		segments, err := b.block(ctx, block)
		all = append(all, segments...)
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

func (b *blocks) order(block int) []int {
	order := rand.New(rand.NewPCG(b.seed, uint64(block)<<8|1)).Perm(len(b.targets))
	for i := len(order) - 1; i >= 0 && len(order) > 1; i-- { // a single target runs once
		order = append(order, order[i])
	}
	return order
}

// block repeats each run until it is usable. If no more repetitions are allowed, the block ends,
// because the remaining runs would have no partner.
func (b *blocks) block(ctx context.Context, block int) (segments []Segment, err error) {
	order := b.order(block)
	for i, t := range order {
		pair := 2*block - 1
		if i >= len(b.targets) {
			pair++
		}
		s := Segment{Cell: b.cell, Block: block, Place: i + 1, Pair: pair, Target: b.targets[t].Name}
		for s.Try = 1; !s.Used; s.Try++ {
			step := Step{Cell: b.cell, Target: s.Target, Block: block, Blocks: b.n, Place: s.Place, Places: len(order)}
			b.progress(step)
			s.Result, s.File, err = b.files.loadOrRun(s, b.spec(t, b.seed+uint64(pair)), b.allow, func(spec bench.Spec) (*bench.Result, error) {
				if err := clock.Sleep(ctx, b.settle); err != nil {
					return nil, err
				}
				return b.run(ctx, b.targets[t], spec)
			})
			if err != nil {
				return segments, &runError{s.Target, fmt.Errorf("%s, block %d, segment %d: %w", s.Target, block, s.Place, err)}
			}
			ownSteal := b.stolen[s.Target] && onlyStolen(s.Result)
			s.Why, s.Used = rejections(s.Result), (ownSteal || usable(s.Result, b.allow)) && s.Result.Verdict.Intact()
			if b.stolen != nil {
				b.stolen[s.Target] = b.stolen[s.Target] || hasSteal(s.Result)
			}
			segments = append(segments, s)
			step.Result = s.Result
			b.progress(step)
			switch {
			case !s.Result.Verdict.Intact():
				return segments, &VerificationError{Target: s.Target, Verdict: s.Result.Verdict}
			case s.Used:
			case b.retries <= 0:
				return segments, nil
			default:
				b.retries--
				step.Result, step.Why = nil, "repeating the run: "+strings.Join(s.Why, "; ")
				b.progress(step)
			}
		}
	}
	return segments, nil
}

// rejections returns the reasons why a result must not be used.
func rejections(r *bench.Result) (why []string) {
	if r.Interrupted {
		return []string{"the run was interrupted"}
	}
	if r.Errors > 0 {
		why = append(why, fmt.Sprintf("%d requests failed", r.Errors))
	}
	for _, w := range r.Invalid {
		why = append(why, "the generator was the limit: "+w)
	}
	for _, w := range r.Disturbed {
		why = append(why, "the machine was disturbed: "+w)
	}
	return why
}

// usable reports whether a result may be used. If disturbances are allowed, this includes a late
// generator on a disturbed machine.
func usable(r *bench.Result, allowDisturbed bool) bool {
	return len(rejections(r)) == 0 || (allowDisturbed && len(r.Disturbed) > 0 && r.Errors == 0 && !r.ClocksDiffer && !r.Interrupted)
}

// runError is the error of a run that could not be done.
type runError struct {
	target string
	err    error
}

func (e *runError) Error() string { return e.err.Error() }
func (e *runError) Unwrap() error { return e.err }

// VerificationError ends a comparison. The speed of a target that loses or changes records has no
// meaning.
type VerificationError struct {
	Target  string
	Verdict bench.Verdict
}

func (e *VerificationError) Error() string {
	v, cause := e.Verdict, ""
	if v.Failed > 0 && len(v.Examples) > 0 {
		cause = "; " + v.Examples[0]
	}
	if v.NotRead > 0 && v.Lost+v.Duplicated+v.Reordered+v.Corrupted == 0 {
		return fmt.Sprintf("%s became unavailable during the run: %v%s", e.Target, v, cause)
	}
	return fmt.Sprintf("%s failed the verification: %v%s", e.Target, v, cause)
}
