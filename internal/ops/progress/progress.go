// Package progress passes the state of a long operation to its caller, which shows it.
package progress

import (
	"fmt"
	"time"
)

// Event is a message, or the state of the copies. An event with neither says that the copies have
// ended.
type Event struct {
	Message string
	Copies  *Totals
}

// Func receives the events of an operation, one at a time.
type Func func(Event)

// Tell sends a message.
func (f Func) Tell(format string, args ...any) { f(Event{Message: fmt.Sprintf(format, args...)}) }

// Totals says how much of a plan has been copied. The bytes are those at the time of the plan.
type Totals struct {
	Replicas, DoneReplicas int
	Bytes, DoneBytes       int64
	Elapsed                time.Duration
}

// Share returns the part that is done, from 0 to 1.
func (t *Totals) Share() float64 {
	if t.Bytes > 0 {
		return min(float64(t.DoneBytes)/float64(t.Bytes), 1)
	}
	return float64(t.DoneReplicas) / float64(max(t.Replicas, 1))
}

// stalledAfter is the time without progress after which the caller gets a note.
const stalledAfter = time.Minute

// Counter counts the copies of one plan.
type Counter struct {
	report Func
	totals Totals // totals of the copies that have ended
	begin  time.Time

	most     int64 // largest number of copied bytes so far
	advanced time.Time
}

// NewCounter returns a counter for copies of that many replicas and bytes.
func NewCounter(report Func, replicas int, bytes int64) *Counter {
	now := time.Now()
	return &Counter{report: report, totals: Totals{Replicas: replicas, Bytes: bytes}, begin: now, advanced: now}
}

// Complete counts replicas whose copy has ended.
func (c *Counter) Complete(replicas int, size int64) {
	c.totals.DoneReplicas += replicas
	c.totals.DoneBytes += int64(replicas) * size
	c.advanced = time.Now()
}

// Drop takes the replicas of a deleted partition out of the totals.
func (c *Counter) Drop(replicas int, size int64) {
	c.totals.Replicas -= replicas
	c.totals.Bytes -= int64(replicas) * size
}

// Done returns the replicas and the bytes of the copies that have ended.
func (c *Counter) Done() (replicas int, bytes int64) {
	return c.totals.DoneReplicas, c.totals.DoneBytes
}

// Report sends the totals. partial has the bytes of the copies that have not ended.
func (c *Counter) Report(partial int64) {
	t, now := c.totals, time.Now()
	t.DoneBytes += partial
	t.Elapsed = now.Sub(c.begin)
	if t.DoneBytes > c.most {
		c.most, c.advanced = t.DoneBytes, now
	} else if now.Sub(c.advanced) > stalledAfter {
		c.advanced = now
		c.report.Tell("note: the copies do not catch up; the throttle must be above the rate at which producers write to these partitions")
	}
	c.report(Event{Copies: &t})
}

// End says that no further totals follow.
func (c *Counter) End() { c.report(Event{}) }
