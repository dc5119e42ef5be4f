package member

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cluster/staleness"
	"github.com/millrace/millrace/meta"
)

// A broker whose heartbeats arrive may still get no metadata. The controller then fences it until it has
// caught up, and the broker serves no clients. Both decide that by themselves, because either may have an
// earlier release. If no other broker gets metadata either, the controller exempts the broker, which then
// keeps serving as it would without a controller.

// staleAfter is the time without new metadata after which a broker is stale. It leaves time to replace
// broken connections by reversed ones. A longer session of brokers replaces it.
const staleAfter = staleness.FenceAfter * time.Millisecond

// staleLimit returns that time in ms.
func (n *local) staleLimit() int64 {
	return max(staleAfter.Milliseconds(), n.o.Config.Int64("broker.session.timeout.ms"))
}

const staleRemedy = "let the controllers connect to this address, and check the MTU of that path and the disk with the metadata log of that broker"

// brokerWatch is the view that the controller has of the metadata of one start of a broker.
type brokerWatch struct {
	epoch int64
	staleness.Watch
}

// withFenceLocked returns the heartbeat with WantFence set if its broker must not lead. That is so while
// it is stale. A fenced broker also stays fenced while Raft has no connection to it. Otherwise an address
// that refuses connections would fence the broker again after each heartbeat. exempt is set if the
// broker keeps serving without metadata.
func (c *Controller) withFenceLocked(im *meta.Image, h *meta.Heartbeat) (_ *meta.Heartbeat, exempt bool) {
	b, l := im.Broker(h.Broker), c.links.to(h.Broker)
	if b == nil || b.Epoch != h.Epoch || l == nil {
		return h, false
	}
	w := c.sessions.watches[b.ID]
	if w == nil || w.epoch != b.Epoch {
		for id := range c.sessions.watches {
			if im.Broker(id) == nil {
				delete(c.sessions.watches, id)
			}
		}
		w = &brokerWatch{epoch: b.Epoch}
		c.sessions.watches[b.ID] = w
	}
	becameStale := w.Note(h.Offset, c.image().Index(), c.o.Now(), c.staleLimit()) && w.Stale()
	if im.Level() >= meta.PathLevel && !b.Fenced && !h.WantShutdown {
		exempt = w.Exempt(func() bool { return c.replaceableLocked(im, w) })
	}
	if becameStale && exempt {
		c.o.Log.Warn("a broker sends heartbeats but applies no metadata; it keeps serving until another broker can take over",
			"broker", b.ID, "address", l.address, "remedy", staleRemedy)
	} else if becameStale {
		c.o.Log.Warn("a broker sends heartbeats but applies no metadata, so it is fenced until it has caught up",
			"broker", b.ID, "address", l.address, "remedy", staleRemedy)
	}
	fenced := *h
	fenced.WantFence = !exempt && (h.WantFence || w.Stale() || (b.Fenced && !l.raft.Connected()))
	return &fenced, exempt
}

// replaceableLocked reports whether any serving broker gets the metadata that the watched one lacks.
func (c *Controller) replaceableLocked(im *meta.Image, w *brokerWatch) (found bool) {
	im.EachBroker(func(b *meta.Broker) bool {
		other := c.sessions.watches[b.ID]
		found = !b.Fenced && (b.ID == c.id || (other != nil && other.CanReplace(&w.Watch)))
		return !found
	})
	return found
}

// ownWatch is the view that a broker has of its own metadata.
type ownWatch struct {
	mu    sync.Mutex
	watch staleness.Watch
	stale atomic.Bool
}

// noteNewest compares the image of this broker with that of the controller, whose index is newest.
func (br *Broker) noteNewest(newest int64, exempt bool) {
	w := &br.ownMetadata
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := w.watch.Note(br.image().Index(), newest, br.o.Now(), br.staleLimit())
	refuses := w.watch.Stale() && !exempt
	refused := w.stale.Swap(refuses)
	switch {
	case !changed && refuses == refused:
	case refuses:
		br.o.Log.Warn("this broker reaches the controller but gets no metadata, so it serves no clients until it has caught up",
			"address", addressOf(br.image().Node(br.id)).Address(), "remedy", staleRemedy)
	case w.watch.Stale():
		br.o.Log.Warn("this broker reaches the controller but gets no metadata; it keeps serving until another broker can take over",
			"address", addressOf(br.image().Node(br.id)).Address(), "remedy", staleRemedy)
	case refused:
		br.o.Log.Info("this broker has caught up with the metadata, and serves clients again")
	default:
		br.o.Log.Info("this broker has caught up with the metadata")
	}
}

// behind returns the time in ms for which the broker has stayed at this image, although the controller
// has a newer one.
func (w *ownWatch) behind(applied int64) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.watch.Behind(applied)
}

// ErrStale closes the connections of clients to a stale broker.
var ErrStale = errors.New("this broker has outdated metadata")

// Stale reports whether the controller has long had metadata that this broker does not get. The broker
// may then know users, permissions and leaderships that have ended. It is false for an exempt broker.
func (br *Broker) Stale() bool { return br.ownMetadata.stale.Load() }
