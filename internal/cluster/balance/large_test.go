//go:build unix

package balance

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/effort"
)

// The limit is for processor time, which other programs on the machine hardly change.
func TestLargeCluster(t *testing.T) {
	used := func() time.Duration {
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // the arguments are valid
		return time.Duration(usage.Utime.Nano())
	}
	for _, shape := range []struct{ old, racks, leaving int }{{20, 1, 0}, {3, 3, 0}, {24, 3, 0}, {30, 5, 5}} {
		r := rand.New(rand.NewPCG(effort.Seed(t), 1))
		c := newCluster(r, 30, shape.old, shape.racks, effort.Pick(5_000, 100_000), three, skewed(r))
		for i := range shape.leaving {
			c.nodes[i].State = Leaving
		}
		begin := used()
		after, err := Even(c.nodes, c.partitions)
		took := used() - begin
		if err != nil {
			t.Fatal(err)
		}
		replicas, leaders, bytes := c.totals(after)
		t.Logf("%+v: %d partitions, %d moves, planned in %v", shape, len(after), copies(c.partitions, after), took)
		// Nodes of different racks may have no replicas to trade. Each is then within a tenth of the mean.
		if spread(replicas) > 1 || spread(leaders) > 1 || spread(bytes) > slices.Max(bytes)/int64(10/min(shape.racks, 2)) {
			t.Errorf("%+v: replicas differ by %d, leaders by %d; bytes %v", shape, spread(replicas), spread(leaders), bytes)
		}
		if effort.Pick(false, true) && took > 2*time.Second {
			t.Errorf("%+v: planned in %v", shape, took)
		}
	}
}
