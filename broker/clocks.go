package broker

import (
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cluster/wallclock"
	"github.com/millrace/millrace/internal/cluster/walltime"
	"github.com/millrace/millrace/netio"
)

// clocks has the two times of a node, both in ms. The package clock says which one to use.
type clocks struct {
	monotonic clock.Monotonic
	givenWall func() int64 // Options.Now
	skipped   func() int64 // Options.skipped
	// wallClock corrects timestamps, and tells all deleters whether they may trust the time.
	wallClock *wallclock.Clock
}

// maxGivenStep is the largest step of Options.Now on a single node that is no jump, in ms. Programs
// move that clock on purpose, to make records expire.
const maxGivenStep = 31 * walltime.MaxDowntime

// start starts the clocks of a node.
func (c *clocks) start(o *Options, node int32) {
	*c = clocks{monotonic: clock.Start(), givenWall: o.Now, skipped: o.skipped}
	w := wallclock.Options{
		NodeID: node, Wall: clock.Wall, Monotonic: c.now, Boot: clock.SinceBoot,
		MaxStep: walltime.Tolerance, InCluster: o.Config.Voters() != nil, Log: o.Log,
	}
	if o.Now != nil {
		w.Wall = o.Now
	}
	if o.Now != nil && !w.InCluster {
		w.MaxStep = maxGivenStep
	}
	if o.skipped != nil {
		w.Boot = func() int64 { return clock.SinceBoot() + o.skipped() }
	}
	c.wallClock = wallclock.New(w)
}

// now returns the monotonic time.
func (c *clocks) now() int64 { return c.at(time.Now()) }

// nowOn returns the monotonic time at which the event loop of a connection woke up. It must be
// called on that event loop.
func (c *clocks) nowOn(conn *netio.Conn) int64 { return c.at(conn.WokenAt()) }

func (c *clocks) at(t time.Time) int64 {
	if c.skipped != nil {
		return c.monotonic.At(t) + c.skipped()
	}
	return c.monotonic.At(t)
}

// wall returns the time since 1970. It is that of the other nodes if the clock of this one is wrong.
func (c *clocks) wall() int64 { return c.wallAt(time.Now()) }

// wallOn is to wall what nowOn is to now.
func (c *clocks) wallOn(conn *netio.Conn) int64 { return c.wallAt(conn.WokenAt()) }

func (c *clocks) wallAt(t time.Time) int64 {
	if c.givenWall != nil {
		return c.wallClock.Stamp(c.givenWall(), c.at(t))
	}
	return c.wallClock.Stamp(t.UnixMilli(), c.at(t))
}

// expiryTime is wall for a deletion by time. While the clock is not trusted it is 0, at which nothing
// has expired.
func (c *clocks) expiryTime() int64 {
	wall := c.wall()
	if c.wallClock.MayExpire() {
		return wall
	}
	return 0
}

// microsOn is nowOn in microseconds, the unit of quotas.
func (c *clocks) microsOn(conn *netio.Conn) int64 { return c.nowOn(conn) * 1000 }
