package member

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/meta"
)

// handoverWait is the time within which a working controller has ended a handover.
const handoverWait = meta.HandoverTimeoutMs*time.Millisecond + time.Second

// handoverDeadlines is the controller's state for the deadlines of handovers. It is replaced when
// another node becomes the controller.
type handoverDeadlines struct {
	meta.Handovers                            // owned by the quorum's goroutine
	reviewing      atomic.Bool                // a proposal is open
	quiet          atomic.Pointer[meta.Image] // the last image that needed no further review
}

// reviewHandovers ends the handovers that have passed their deadline.
func (c *Controller) reviewHandovers(im *meta.Image) {
	if c.elections.handovers == nil {
		c.elections.handovers = new(handoverDeadlines)
	}
	d := c.elections.handovers
	if im.Level() < meta.HandoverLevel || d.quiet.Load() == im || d.reviewing.Swap(true) {
		return
	}
	var records []meta.Record
	c.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		records = d.Review(im, c.o.Now(), c.Rules())
		if len(records) == 0 && !d.Waiting() {
			d.quiet.Store(im)
		}
		return records, nil
	}, func(_ *meta.Image, err error) {
		d.reviewing.Store(false)
		if err == nil {
			c.logFailedHandovers(records, "the handover has passed its deadline")
		}
	})
}

// logFailedHandovers logs the handovers that a decision has ended without their leaders.
func (c *Controller) logFailedHandovers(records []meta.Record, why string) {
	var cancelled, forced int
	for _, r := range records {
		change, ok := r.(meta.PartitionChangeRecord)
		switch {
		case !ok || change.Handover == nil || *change.Handover != meta.NoHandover:
		case change.Leader == meta.LeaderUnchanged:
			cancelled++
		default:
			forced++
		}
	}
	if cancelled > 0 {
		c.o.Log.Warn("a planned leader change is cancelled, and the leader stays", "partitions", cancelled, "why", why)
	}
	if forced > 0 {
		c.o.Log.Warn("a planned leader change has become a failover: records with acks=1 may be lost, and retries may be stored twice",
			"partitions", forced, "why", why)
	}
}

// AfterHandovers calls done once the handovers that are pending in im have ended, or should have. done
// gets the image of that time. So the response to an operator's request can report its effect. It must
// not be called on an event loop.
func (c *Client) AfterHandovers(im *meta.Image, done func(*meta.Image)) {
	pending := im.PendingHandovers()
	if len(pending) == 0 {
		done(im)
		return
	}
	var expired atomic.Bool
	finish := sync.OnceFunc(func() { done(c.image()) })
	timer := time.AfterFunc(handoverWait, func() {
		expired.Store(true)
		finish()
	})
	c.images.when(func(next *meta.Image) bool {
		if next.Index() >= im.Index() {
			pending = slices.DeleteFunc(pending, func(h meta.PendingHandover) bool { return !h.PendingIn(next) })
		}
		return len(pending) == 0 || expired.Load()
	}, func() {
		timer.Stop()
		finish()
	})
}

// handsOver reports whether a stopping broker has partitions left to hand over. The controller marks
// them in batches, so between two batches none has a mark.
func handsOver(im *meta.Image, broker int32) (found bool) {
	if b := im.Broker(broker); b == nil || b.ShutdownOffset == 0 {
		return false
	}
	im.EachTopic(func(t *meta.Topic) bool {
		found = slices.ContainsFunc(t.Partitions, func(p meta.Partition) bool { return p.Leader == broker && len(p.ISR) > 1 })
		return !found
	})
	return found
}
