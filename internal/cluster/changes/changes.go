// Package changes turns changes of the cluster's metadata into events. The active controller
// reports the decisions that clients have requested (decisions.go), and the state of brokers and
// partitions (cluster.go).
//
// Both arrive on the quorum's goroutine, which only passes on the immutable images and records.
// Another goroutine describes them.
package changes

import (
	"errors"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// A Watcher adds the events of the controller to the list of its node.
type Watcher struct {
	list   *events.List
	config *config.Config
	// newcomers has the brokers that have registered for the first time and have not served yet.
	// Only the jobs of the list use it, which run one at a time.
	newcomers map[int32]bool

	mu      sync.Mutex
	fencing map[int32]string // reason of the proposal that fences a broker
}

// NewWatcher returns a watcher. The configuration supplies the defaults of settings.
func NewWatcher(list *events.List, c *config.Config) *Watcher {
	return &Watcher{list: list, config: c, newcomers: map[int32]bool{}, fencing: map[int32]string{}}
}

// Origin says who has requested a decision.
type Origin struct {
	Client *events.Client // nil: unknown
	// How continues the cause of each event, such as "on first use". It may be empty.
	How string
	// Moves is the kind of event for changed partitions. Without one they are only a side effect.
	Moves events.Kind
}

// Watch returns a Propose that reports its decisions when they are durable. A repeated request has
// no records, so it is reported once.
func (w *Watcher) Watch(propose forward.Propose, from Origin) forward.Propose {
	return func(decide func(*meta.Image, int64) ([]meta.Record, error), done func(*meta.Image, error)) {
		d := &decision{config: w.config, from: from}
		propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
			records, err := decide(im, now)
			if err == nil {
				d.before, d.records = im, records
			}
			return records, err
		}, func(im *meta.Image, err error) {
			// The next controller may commit the records, and does not know their client.
			d.isInDoubt = errors.Is(err, quorum.ErrLeadershipLost) || errors.Is(err, quorum.ErrClosed)
			if len(d.records) > 0 && (err == nil || d.isInDoubt) {
				d.at = time.Now()
				w.list.Later(func() { d.describe(w.list.Add) })
			}
			done(im, err)
		})
	}
}

// Fencing notes why the controller proposes to fence a broker, which the image does not say.
func (w *Watcher) Fencing(broker int32, why string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fencing[broker] = why
}

// takeFencing returns the argument of Fencing once, or "".
func (w *Watcher) takeFencing(broker int32) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	why := w.fencing[broker]
	delete(w.fencing, broker)
	return why
}

// ImageChanged reports the changes of brokers, leaders and in-sync replicas. Only the active
// controller calls it. A single node has no such changes except its own starts and stops.
func (w *Watcher) ImageChanged(old, new *meta.Image) {
	if old.NodeCount() <= 1 {
		return
	}
	at := time.Now()
	add := func(e events.Event) {
		e.At = at
		w.list.Add(e)
	}
	w.list.Later(func() {
		w.describeBrokers(old, new, add)
		describePartitions(old, new, add)
	})
}
