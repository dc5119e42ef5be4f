package broker

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/replica"
)

// firstRetention is the time from the start to the first run of retention. It is Kafka's default of
// log.initial.task.delay.ms.
const firstRetention = 30 * time.Second

// runBackgroundTasks does the periodic work. Each second it updates recovery points, closes idle
// files, looks for disks that do not answer, and drives the flight recorder and the samples of
// lags. At each log.retention.check.interval.ms it runs retention.
func (n *Node) runBackgroundTasks() {
	defer close(n.background.done)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	retention := n.config.Duration("log.retention.check.interval.ms")
	if retention <= 0 {
		retention = 5 * time.Minute
	}
	due := time.Now().Add(firstRetention)
	stalls := make([]stall, len(n.all))
	ticking := make([]atomic.Bool, len(n.all))
	var ticks sync.WaitGroup
	defer ticks.Wait()
	defer n.recorder.Stop()
	var nextSample atomic.Int64 // on the clock of recorder.Now
	for {
		var asked chan struct{}
		select {
		case <-n.background.stop:
			return
		case <-tick.C:
		case asked = <-n.background.now:
			ticks.Wait()
		}
		for i, d := range n.all {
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
		n.recorder.Tick()
		if now := recorder.Now(); now >= nextSample.Load() {
			nextSample.Store(math.MaxInt64)
			n.observer.run(func() { nextSample.Store(now + int64(n.sampleLags()-time.Second/2)) })
		}
		n.lookForStalls(stalls)
		n.listeners.Tick(time.Now())
		if now := time.Now(); now.After(due) {
			due = now.Add(retention)
			n.retain()
		}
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
		deleted, err := p.Retain(n.now())
		switch {
		case err != nil && !isWait(err) && !p.Log().Failed(): // a failed log is reported elsewhere
			n.log.Error("retention has failed", "topic", p.Topic.Name, "partition", p.Index, "err", err)
		case deleted > 0:
			n.log.Info("retention deleted segments", "topic", p.Topic.Name, "partition", p.Index, "segments", deleted)
		}
		return true
	})
}
