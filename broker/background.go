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

// firstRetention is the time from the start to the first run of retention. It is Kafka's default of
// log.initial.task.delay.ms.
const firstRetention = 30 * time.Second

// restingTick is the time between two ticks of a single node that has neither clients nor work.
const restingTick = observe.SampleEvery

// runBackgroundTasks does the periodic work. Each second it updates recovery points, closes idle
// files, looks for disks that do not answer, and drives the flight recorder and the samples of
// lags. At each log.retention.check.interval.ms it runs retention.
//
// A single node without clients rests: it ticks less often until a client connects.
func (n *Node) runBackgroundTasks() {
	defer close(n.background.done)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	retention := n.config.Duration("log.retention.check.interval.ms")
	if retention <= 0 {
		retention = 5 * time.Minute
	}
	due := time.Now().Add(firstRetention)
	ticking := make([]atomic.Bool, len(n.disks.All))
	var ticks sync.WaitGroup
	defer ticks.Wait()
	defer n.recorder.Stop()
	var nextSample atomic.Int64 // on the clock of recorder.Now
	var wake <-chan struct{}    // nil unless the node rests
	alone := n.config.Voters() == nil
	for {
		var asked chan struct{}
		clients := false
		select {
		case <-n.background.stop:
			return
		case <-tick.C:
		case <-wake:
			clients = true
		case asked = <-n.background.now:
			ticks.Wait()
		}
		clients = n.hadClients() || clients
		for i, d := range n.disks.All {
			if ticking[i].Swap(true) {
				continue // the disk is slow, but the other directories do not wait for it
			}
			ticks.Go(func() {
				_ = d.Tick(n.now()) // an error takes the directory offline, which is logged there
				ticking[i].Store(false)
			})
		}
		if asked != nil {
			ticks.Wait()
			close(asked)
		}
		if n.recorder.Tick(); !clients {
			n.recorder.ClientsGone()
		}
		if now := recorder.Now(); now >= nextSample.Load() {
			nextSample.Store(math.MaxInt64)
			n.reporter.Go(func(ctx context.Context) { nextSample.Store(now + int64(n.lags.sample(ctx)-time.Second/2)) })
		}
		// Without heartbeats, other brokers take over the leaderships of a stalled disk.
		n.registration.PauseHeartbeats(n.disks.Stalled(n.now()))
		n.listeners.Tick(time.Now())
		if now := time.Now(); now.After(due) {
			due = now.Add(retention)
			n.retain()
		}
		switch {
		case alone && !clients && !n.disks.NeedTicks(n.now()+restingTick.Milliseconds()):
			wake = n.background.connected
			tick.Reset(min(max(time.Until(due), time.Second), restingTick))
		case wake != nil:
			wake = nil
			tick.Reset(time.Second)
		}
	}
}

// clientConnected ends the rest of the background tasks.
func (n *Node) clientConnected() {
	select {
	case n.background.connected <- struct{}{}:
	default:
	}
}

// hadClients reports whether a client is connected, or has connected since the last call.
func (n *Node) hadClients() bool {
	select {
	case <-n.background.connected:
		return true
	default:
		return n.server.Stats().Connections > 0
	}
}

// Tick does the work that is due each second now, such as the check for free space. It returns when
// that is done. It is meant for tests.
func (n *Node) Tick() {
	done := make(chan struct{})
	select {
	case n.background.now <- done:
		<-done
	case <-n.background.done:
	}
}

// retain deletes the segments that the retention settings of their topics no longer keep.
func (n *Node) retain() {
	n.table.Each(func(p *replica.Partition) bool {
		select {
		case <-n.background.stop:
			return false
		default:
		}
		// The log reports its deletions, and its failure.
		if _, err := p.Retain(n.now()); err != nil && !isWait(err) && !p.Log().Failed() && !n.stopping.Load() {
			n.log.Error("retention has failed", "topic", p.Topic.Name, "partition", p.Index, "err", err)
		}
		return true
	})
}
