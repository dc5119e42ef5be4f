package sim

import (
	"flag"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

var tieredSeeds = flag.Int("sim.tiered", 0, "number of seeds with a bucket in TestTieredSeeds; 0: by the level of the tests")

// Every eighth cluster has transactions.
func TestTieredSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	count := *tieredSeeds
	if count == 0 {
		count = effort.Pick(16, 400)
	}
	var all Sum
	for s, runs := *seed, 0; runs < count || (runs < 10*count && len(unreached(all.Bucket)) > 0); s++ {
		if !isTiered(s) {
			continue
		}
		runs++
		r, err := Run(Options{Seed: s, Transactions: runs%8 == 0})
		if err != nil {
			t.Fatalf("%v\n%s prints the story", err, err.(*Violation).Replay())
		}
		all.add(&r)
	}
	t.Logf("%d worlds, %d events: %+v", all.Worlds, all.Events, all.Bucket)
	for _, name := range unreached(all.Bucket) {
		t.Errorf("no seed has reached the case %s", name)
	}
}
