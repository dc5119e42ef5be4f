package broker

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
)

// A demoted node first fails the probe for rolling restarts, and is then fenced although no ISR waits for it.
func TestADemotedNodeWithAHungDiskLagsAndIsFenced(t *testing.T) {
	effort.OnlyFull(t, "waits for the fence and for a long session")
	forBothRoles(t, func(t *testing.T, c *sickCluster) {
		c.enableDemotions()
		c.disk.stuck.Store(true)
		c.produce(dial(t, c.sick), "t", c.partition)
		c.untilOthersServe()
		wait.For(t, "the lag", func() bool { return c.sick.View().Lagging() != "" })
		c.untilFencedAndBack()
		wait.For(t, "the end of the lag", func() bool { return c.sick.View().Lagging() == "" })
	})
}

// The write to the metadata log blocks before any sync begins.
func TestAnIdleNodeWithAFrozenDiskIsFenced(t *testing.T) {
	effort.OnlyFull(t, "waits for the fence and for a long session")
	t.Parallel()
	c := newSickCluster(t, false)
	c.enableDemotions()
	c.disk.frozen.Store(true)
	c.enableDemotions() // any decision makes the node write
	c.untilFencedAndBack()
}

func (c *sickCluster) untilFencedAndBack() {
	c.t.Helper()
	wait.For(c.t, "the fence", func() bool { return strings.Contains(c.sick.View().Unready(), "fenced") })
	c.disk.release()
	c.untilAll("three brokers", func(im *meta.Image) bool { return unfenced(im) == 3 })
}
