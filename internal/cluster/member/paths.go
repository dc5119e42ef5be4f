package member

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/meta"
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
// heartbeats of other brokers.
func (c *Controller) ReportedPaths() meta.BrokenPaths {
	c.sessions.Lock()
	defer c.sessions.Unlock()
	return c.sessions.ReportedPaths(c.image(), c.o.Now())
}
