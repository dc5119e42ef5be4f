package trial

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
)

func TestStolenTimeThatFollowsATargetIsKept(t *testing.T) {
	const runs = 2 + 16 // the probes and four blocks
	for name, c := range map[string]struct {
		stolen func(run int, target string) bool
		others time.Duration
		runs   int // 0: there is no verdict
		note   string
	}{
		"one target":      {stolen: func(_ int, target string) bool { return target == "b" }, runs: runs, note: "10.0 % with b: that follows b"},
		"both":            {stolen: func(int, string) bool { return true }, runs: runs, note: "both brokers cause that"},
		"a neighbour":     {stolen: func(run int, _ string) bool { return run == 5 }, runs: runs + 1, note: "left out: 1"},
		"other processes": {stolen: func(int, string) bool { return true }, others: 5 * time.Second, note: "left out"},
	} {
		g := newRig(1, 0.05)
		g.spoil = func(run int, target string, r *bench.Result) {
			r.Machine = host.Machine{Elapsed: 10 * time.Second, Cores: 2, User: r.BrokerCPU() + c.others}
			if c.stolen(run, target) {
				r.Machine.Steal, r.Disturbed = 2*time.Second, []string{"steal"}
			}
		}
		found, err := do(t, g.ab())
		if err != nil {
			t.Fatal(err)
		}
		if notes := strings.Join(found.Notes, "\n"); found.Sound() != (c.runs > 0) || (c.runs > 0 && len(g.runs) != c.runs) || !strings.Contains(notes, c.note) {
			t.Errorf("%s: %q after %d runs, want %d and the note %q:\n%s", name, found.Headline, len(g.runs), c.runs, c.note, notes)
		}
	}
}
