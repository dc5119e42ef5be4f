package observe

import (
	"fmt"
	"slices"
	"testing"
)

func TestChoiceKeepsTheHighestRanksThatFit(t *testing.T) {
	c := Choice{Most: 10, MostIdle: 3}
	c.Add(Candidate{Name: "working", Active: true, Rank: 1 << 40, Cost: 4})
	c.Add(Candidate{Name: "too large", Active: true, Rank: 1 << 41, Cost: 11})
	const idle = 20_000
	for i := range idle {
		c.Add(Candidate{Name: fmt.Sprint("idle-", i*7919%idle), Rank: int64(i * 7919 % idle), Cost: 1})
		if len(c.kept) > 5000 {
			t.Fatalf("%d candidates are kept", len(c.kept))
		}
	}
	if c.LeastRank < idle-100 {
		t.Errorf("the caller must still measure each group from the rank %d", c.LeastRank)
	}
	var names []string
	for _, g := range c.Finish() {
		names = append(names, g.Name)
	}
	if !slices.Equal(names, []string{"working", "idle-19999", "idle-19998", "idle-19997"}) || c.OmittedActive != 1 || c.OmittedIdle != idle-3 {
		t.Errorf("chosen: %q, omitted: %d active, %d idle", names, c.OmittedActive, c.OmittedIdle)
	}
}

func TestChoicePassesOverNothingWhileAllGroupsFit(t *testing.T) {
	c := Choice{Most: 5000, MostIdle: 5000}
	for i := range 4990 {
		c.Add(Candidate{Name: fmt.Sprint(i), Rank: 10, Cost: 1}) // leaves less than a percent
	}
	for i := range 20_000 {
		c.Add(Candidate{Name: fmt.Sprint("free-", i), Rank: 10})
	}
	if chosen := len(c.Finish()); c.LeastRank != 0 || chosen != 24_990 {
		t.Errorf("%d groups are chosen, and the caller may pass over those below the rank %d", chosen, c.LeastRank)
	}
}
