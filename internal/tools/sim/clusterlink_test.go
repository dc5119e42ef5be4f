package sim

import (
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

func TestLinkedTopics(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	for _, unclean := range []bool{false, true} {
		var all Sum
		for s, worlds := *seed, effort.Pick(4, 200); all.Worlds < worlds; s++ {
			if !isOutageSeed(s) || !isLinked(s) || allowsUnclean(s) != unclean {
				continue
			}
			r, err := Run(Options{Seed: s, Nodes: Fewest})
			if err != nil {
				t.Fatalf("%v\n%s prints the story", err, err.(*Violation).Replay())
			}
			all.add(&r)
		}
		t.Logf("%d worlds with %d acknowledgements, %d unclean elections and %d kept batches", all.Worlds, all.Acked, all.Unclean, all.Kept)
		if effort.Full() && unclean && all.Kept == 0 {
			t.Error("no replica has truncated a committed batch")
		}
	}
}
