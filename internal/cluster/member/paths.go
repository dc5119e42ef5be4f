package member

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// brokenPaths is the controller's state for the network paths that brokers report as broken.
type brokenPaths struct {
	current   atomic.Pointer[meta.BrokenPaths]
	reviewing atomic.Bool // a proposal is open
	quiet     *meta.Image // the last image that needed no change; it belongs to Member.run
}

func (p *brokenPaths) load() meta.BrokenPaths {
	if current := p.current.Load(); current != nil {
		return *current
	}
	return nil
}

// reviewPaths moves the partitions that a broken path stalls to replicas that reach each other.
func (c *Controller) reviewPaths(im *meta.Image) {
	p := &c.paths
	c.sessions.Lock()
	broken := c.sessions.BrokenPaths(im, c.o.Now())
	c.sessions.Unlock()
	if !slices.Equal(broken, p.load()) {
		p.current.Store(new(broken))
		p.quiet = nil
	}
	if len(broken) == 0 || p.quiet == im || p.reviewing.Load() {
		return
	}
	if len(meta.AvoidBrokenPaths(im, c.Rules())) == 0 {
		p.quiet = im
		return
	}
	var records []meta.Record
	p.reviewing.Store(true)
	c.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		records = meta.AvoidBrokenPaths(im, c.Rules())
		return records, nil
	}, func(_ *meta.Image, err error) {
		p.reviewing.Store(false)
		if err == nil && len(records) > 0 {
			c.o.Log.Warn("network paths between brokers are broken, so partitions continue on replicas that reach each other",
				"paths", broken, "partitions", len(records))
		}
	})
}

// ReportedPaths returns the broken paths that this node has found, and on a voter also those in the
// heartbeats of other brokers. It includes the serving brokers to which this node cannot connect.
func (c *Controller) ReportedPaths() []meta.Path {
	im, now := c.image(), time.Now()
	c.sessions.Lock()
	paths := c.sessions.ReportedPaths(im, c.o.Now())
	c.sessions.Unlock()
	im.EachBroker(func(b *meta.Broker) bool {
		l, path := c.links.toBroker(b.ID), meta.Path{From: c.id, To: b.ID}
		if l != nil && !b.Fenced && l.outage.reportable(now) && !l.ask.Connected() && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
		return true
	})
	// A refusal means that the process has ended. The exception is a broker that a controller leaves
	// unfenced, for which the refusal comes from a firewall.
	return slices.DeleteFunc(paths, func(p meta.Path) bool {
		l := c.links.to(p.To)
		return l != nil && l.outage.refused(now) && (im.Broker(p.To) == nil || c.quorum.Leader() == quorum.NoLeader)
	})
}
