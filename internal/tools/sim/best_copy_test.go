package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// allowsUnclean repeats the first random choices of Run.
func allowsUnclean(seed uint64) bool {
	r := rand.New(rand.NewPCG(seed, 1))
	r.IntN(8) // the number of nodes
	return settle(r, Fewest).unclean
}

// Unclean elections take the best log, and the other replicas keep the committed records that it lacks.
func TestUncleanElections(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	var all Sum
	for s, worlds := *seed, effort.Pick(5, 200); all.Worlds < worlds || (all.Kept == 0 && all.Worlds < 200); s++ {
		if !isOutageSeed(s) || !allowsUnclean(s) { // only the seeds with outages are sure to have the newest level
			continue
		}
		r, err := Run(Options{Seed: s, Nodes: Fewest})
		if err != nil {
			t.Fatalf("%v\n%s prints the story", err, err.(*Violation).Replay())
		}
		all.add(&r)
	}
	t.Logf("%d unclean elections in %d worlds, with %d kept batches", all.Unclean, all.Worlds, all.Kept)
	if all.Kept == 0 {
		t.Error("no replica has truncated a committed batch")
	}
}
