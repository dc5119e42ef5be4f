package sim

import (
	"flag"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

var outages = flag.Int("sim.outages", 0, "number of outages in TestOutages; 0: by the level of the tests")

// All brokers end, and one loses the end of its log. No committed record is lost.
func TestOutages(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	count := *outages
	if count == 0 {
		count = effort.Pick(12, 500)
	}
	var all Sum
	for s := *seed; all.Outages < count; s++ {
		if !isOutageSeed(s) {
			continue
		}
		r, err := Run(Options{Seed: s, Nodes: Fewest})
		if err != nil {
			t.Fatalf("%v\n%s prints the story", err, err.(*Violation).Replay())
		}
		all.add(&r)
	}
	t.Logf("%d outages in %d worlds with %d committed records", all.Outages, all.Worlds, all.Committed)
}
