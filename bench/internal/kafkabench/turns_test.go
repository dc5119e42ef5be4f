package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/bench/internal/summary"
)

func TestTurnsRepeatAndMark(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(run, kind int) sample
		runs  int
		want  string // pairs, disturbed, invalid
	}{
		"quiet":                {func(int, int) sample { return sample{} }, 8, "4 false [false false]"},
		"disturbed once":       {func(run, _ int) sample { return sample{disturbed: run == 2} }, 9, "4 false [false false]"},
		"always disturbed":     {func(int, int) sample { return sample{disturbed: true} }, 11, "4 true [false false]"},
		"one pair is invalid":  {func(run, _ int) sample { return sample{invalid: run <= 4} }, 11, "3 false [false false]"},
		"only this row":        {func(_, kind int) sample { return sample{limited: map[int]bool{0: kind == kafka}} }, 8, "4 false [true false]"},
		"one broker's invalid": {func(_, kind int) sample { return sample{invalid: kind == millrace} }, 11, "4 false [false true]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			runs := 0
			rows, err := new(session).inTurns(t.Context(), make([]summary.Row, 1), func(kind int) (sample, error) {
				runs++
				one := c.spoil(runs, kind)
				one.values = []float64{float64(1 + kind)}
				return one, nil
			})
			r := rows[0]
			if got := fmt.Sprint(len(r.Pairs), r.Disturbed, r.Invalid); err != nil || got != c.want || runs != c.runs || r.Pairs[1] != [2]float64{1, 2} {
				t.Errorf("%s: %s after %d runs (%v), want %s after %d", name, got, runs, err, c.want, c.runs)
			}
		})
	}
}

func TestOnlyAFinishedStepIsKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "step.json")
	for i, c := range []struct {
		err  error
		want int
	}{{errors.New("interrupted"), 0}, {nil, 1}, {nil, 1}} {
		if got, err := stored(path, func() (int, error) { return i, c.err }); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("call %d: %d, %v", i, got, err)
		}
	}
}
