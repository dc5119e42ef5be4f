package broker

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/replica"
)

// restingTick is the time between two ticks of a single node that has neither clients nor work.
const restingTick = observe.SampleEvery

// runBackgroundTasks does the periodic work. Each second it updates recovery points, closes idle
// files, looks for disks that do not respond, and drives the flight recorder and the samples of
// lags. At each log.retention.check.interval.ms it runs retention.
//
// A single node without clients rests: it ticks less often until a client connects.
func (h *brokerHalf) runBackgroundTasks() {
	defer close(h.background.done)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	retention := h.config.Duration("log.retention.check.interval.ms")
	if retention <= 0 {
		retention = 5 * time.Minute
	}
	due := time.Now().Add(h.config.Duration("log.initial.task.delay.ms"))
	ticking := make([]atomic.Bool, len(h.disks.All))
	var ticks sync.WaitGroup
	defer ticks.Wait()
	defer h.recorder.Stop()
	var nextSample atomic.Int64 // time on the clock of recorder.Now
	var wake <-chan struct{}    // nil unless the node rests
	alone := h.config.Voters() == nil
	for {
		var asked chan struct{}
		clients := false
		select {
		case <-h.background.stop:
			return
		case <-tick.C:
		case <-wake:
			clients = true
		case asked = <-h.background.now:
			ticks.Wait()
		}
		clients = h.hadClients() || clients
		for i, d := range h.disks.All {
			if ticking[i].Swap(true) {
				continue // the disk is slow, but the other directories do not wait for it
			}
			ticks.Go(func() {
				_ = d.Tick(h.now()) // an error takes the directory offline, which is logged there
				ticking[i].Store(false)
			})
		}
		if asked != nil {
			ticks.Wait()
			close(asked)
		}
		if h.image().NodeCount() <= 1 {
			h.table.Tick(h.now()) // repeats the repairs; in a cluster the heartbeats call it
		}
		h.recorder.Tick()
		if !clients {
			h.recorder.ClientsGone()
		}
		if now := recorder.Now(); now >= nextSample.Load() {
			nextSample.Store(math.MaxInt64)
			h.reporter.Go(func(ctx context.Context) {
				nextSample.Store(now + int64(h.lags.sample(ctx, h.onLagSample)-time.Second/2))
			})
		}
		if alone {
			h.registration.Look() // in a cluster the heartbeats do that
		}
		h.sessions.Tick(h.now())
		h.listeners.Tick(time.Now())
		h.clientListeners.Tick(time.Now())
		h.metrics.telemetry.Tick()
		if h.tier != nil {
			h.tier.Tick()
		}
		if now := time.Now(); now.After(due) {
			due = now.Add(retention)
			h.wallClock.Store()
			h.retain()
		}
		h.retained.Drain(h.events.Add)
		switch {
		case alone && !clients && !h.disks.NeedTicks(h.now()+restingTick.Milliseconds()):
			wake = h.background.connected
			tick.Reset(min(max(time.Until(due), time.Second), restingTick))
		case wake != nil:
			wake = nil
			tick.Reset(time.Second)
		}
	}
}

// clientConnected ends the rest of the background tasks.
func (h *brokerHalf) clientConnected() {
	select {
	case h.background.connected <- struct{}{}:
	default:
	}
}

// hadClients reports whether a client is connected, or has connected since the last call.
func (h *brokerHalf) hadClients() bool {
	select {
	case <-h.background.connected:
		return true
	default:
		return h.server.Stats().Connections > 0
	}
}

// Tick does the work that is due each second now, such as the check for free space. It returns when
// that is done. It is meant for tests.
func (n *Node) Tick() {
	done := make(chan struct{})
	select {
	case n.broker.background.now <- done:
		<-done
	case <-n.broker.background.done:
	}
}

// retain deletes the segments that the retention settings of their topics no longer keep.
func (h *brokerHalf) retain() {
	h.table.Each(func(p *replica.Partition) bool {
		select {
		case <-h.background.stop:
			return false
		default:
		}
		if h.tier != nil && h.tier.Retain(p) {
			return true
		}
		// The log reports its deletions, and its failure.
		before := p.LogStart()
		segments, err := p.Retain(h.now())
		if _, leads := p.Leads(); leads && segments > 0 && p.LogStart() > before {
			h.noteRetention(p, p.LogStart()-before, p.Log().Size())
		}
		if err != nil && !isWait(err) && !p.Log().Failed() && !h.stopping.Load() {
			h.log.Error("retention has failed", "topic", p.Topic.Name, "partition", p.Index, "err", err)
		}
		return true
	})
}
