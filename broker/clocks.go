package broker

import (
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/netio"
)

// clocks has the two times of a node, both in ms. The package clock says which one to use.
type clocks struct {
	monotonic clock.Monotonic
	givenWall func() int64 // Options.Now
	skipped   func() int64 // Options.skipped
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

// wall returns the time since 1970.
func (c *clocks) wall() int64 {
	if c.givenWall != nil {
		return c.givenWall()
	}
	return clock.Wall()
}

// wallOn is to wall what nowOn is to now.
func (c *clocks) wallOn(conn *netio.Conn) int64 {
	if c.givenWall != nil {
		return c.givenWall()
	}
	return conn.Now()
}

// microsOn is nowOn in microseconds, the unit of quotas.
func (c *clocks) microsOn(conn *netio.Conn) int64 { return c.nowOn(conn) * 1000 }
