// Package telemetry is the broker's side of client telemetry (KIP-714). It tells clients which
// metrics to push, keeps the newest push of each instance, and counts the broker's own time for the
// requests of each client. Package verdict compares the two.
//
// Everything is in memory, and ends with the last subscription. The package starts no goroutine.
package telemetry

import (
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Options of a Collector.
type Options struct {
	NodeID   int32
	MaxBytes int           // telemetry.max.bytes
	Now      func() int64  // ns on the clock of the traces of requests
	Random   func() uint64 // source of random numbers for the ids of instances
	Log      *slog.Logger
}

// A Collector has the telemetry of one node. Any goroutine may call its methods.
type Collector struct {
	o        Options
	settings map[string]map[string]string  // settings of each subscription; the caller of Apply owns it
	current  atomic.Pointer[subscriptions] // nil without a subscription

	// mu guards the fields below, and those of the instances. It is not held while a push is
	// decoded.
	mu        sync.Mutex
	instances map[instanceKey]*instance
	byUse     list.List[instance] // the one that was used longest ago is first
	series    int                 // number of series of all instances
	busyUntil int64               // pushes before this time exceed bytesPerSecond
	nextSweep int64
	nextLog   int64
	stats     Stats

	tallies tallies
}

// subscriptions is immutable.
type subscriptions struct {
	all []*config.Subscription
}

// Stats has the counters of a node since its start, and the present sizes of its tables.
type Stats struct {
	Subscriptions, Instances, Series int
	Pushes                           map[wire.Code]int64 // pushes by the code of the response
	// These count the things that a limit has left out.
	EvictedInstances, DroppedSeries, UncountedClients int64

	Reported []Reported // reports of the running instances, sorted by their ids
}

// New returns a collector without subscriptions.
func New(o Options) *Collector {
	return &Collector{o: o, busyUntil: math.MinInt64} // the clock may begin at 0, and the budget is full at once
}

// Active reports whether a subscription exists.
func (c *Collector) Active() bool { return c.current.Load() != nil }

// Apply takes the subscriptions from a cluster image. One goroutine calls it.
func (c *Collector) Apply(im *meta.Image) {
	if c.settings == nil && !im.HasSubscriptions() {
		return
	}
	settings := map[string]map[string]string{}
	im.EachSubscription(func(name string, set map[string]string) bool {
		settings[name] = set
		return true
	})
	if maps.EqualFunc(settings, c.settings, maps.Equal) {
		return
	}
	c.settings = settings
	if len(settings) == 0 {
		c.settings = nil
		c.forget()
		return
	}
	next, shortest := new(subscriptions), config.MostPushInterval
	for name, set := range settings {
		s, err := config.ParseSubscription(set)
		if err != nil { // a controller of another release has accepted it
			c.o.Log.Warn("a subscription to client metrics is ignored", "subscription", name, "err", err)
			continue
		}
		next.all, shortest = append(next.all, s), min(shortest, s.Interval)
	}
	c.tallies.restart(stepFor(shortest))
	c.current.Store(next)
}

// forget ends the collection.
func (c *Collector) forget() {
	c.mu.Lock()
	c.current.Store(nil)
	c.instances = nil
	c.byUse = list.List[instance]{}
	c.series = 0
	c.mu.Unlock()
	c.tallies.restart(0)
}

const sweepEvery = 10 * time.Second

// Tick removes the clients that have been silent for long. It is called about once a second.
func (c *Collector) Tick() {
	if !c.Active() {
		return
	}
	now := c.o.Now()
	c.mu.Lock()
	due := now >= c.nextSweep
	if due {
		c.nextSweep = now + int64(sweepEvery)
		for _, in := range c.instances {
			if time.Duration(now-in.used) > lifetime(in.interval, in.terminated) {
				c.removeLocked(in)
			} else if in.newest != nil && in.newest.expired(now) {
				c.dropPushLocked(in)
			}
		}
	}
	c.mu.Unlock()
	if due {
		c.tallies.sweep(now)
	}
}

// pushes returns the newest push of each instance that is still pushing, or has just ended.
func (c *Collector) pushes(now int64) []*kept {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]*kept, 0, len(c.instances))
	for _, in := range c.instances {
		if in.newest != nil && !in.newest.expired(now) {
			all = append(all, in.newest)
		}
	}
	return all
}

// Part returns the part of this node for verdict.Join, without its pauses.
func (c *Collector) Part() diagnosis.Part {
	now := c.o.Now()
	part := diagnosis.Part{Node: c.o.NodeID}
	for _, k := range c.pushes(now) {
		push := k.Push
		push.Age = time.Duration(max(now-k.at, 0))
		part.Pushes = append(part.Pushes, push)
	}
	c.tallies.addTo(&part, now)
	return part
}

// Reported has the metrics of an instance that are not among the values for package verdict.
type Reported struct {
	ClientID, Instance string
	Series             []Series // must not be changed
}

// Stats returns the counters and the reported metrics.
func (c *Collector) Stats() Stats {
	var reported []Reported
	for _, k := range c.pushes(c.o.Now()) {
		if !k.Closed && len(k.series) > 0 {
			reported = append(reported, Reported{k.ID, k.Instance, k.series})
		}
	}
	slices.SortFunc(reported, func(a, b Reported) int { return strings.Compare(a.Instance, b.Instance) })
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Reported = reported
	s.Pushes = maps.Clone(s.Pushes)
	s.Instances = len(c.instances)
	s.Series = c.series
	s.UncountedClients = c.tallies.refused.Load()
	if current := c.current.Load(); current != nil {
		s.Subscriptions = len(current.all)
	}
	return s
}
