package engine

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/wire"
)

// A log that forgets a producer appends its next retry a second time. The number of remembered
// producers therefore has two limits, for each log and for the directory. Above the lower one
// (DirOptions.MaxProducers and AllProducers) a log evicts producers that were silent for
// recentProducer. At the upper one a leader refuses new producers. Time counts from the append on
// this broker, because clients choose the timestamps of records freely.
const (
	// recentProducer is the time in ms after an append in which a producer is not evicted. Kafka's
	// clients retry for two minutes by default, and librdkafka for five.
	recentProducer = 5 * 60 * 1000
	// The upper limits are these multiples of the lower ones.
	logProducersFactor = 10
	dirProducersFactor = 4
	// fewProducers is the number of producers that a log may have whatever the directory holds. So a
	// flood in other partitions does not shut out its producers.
	fewProducers = 100
	// evictEvery is the shortest time in ms between two searches for producers to evict.
	evictEvery = 10_000
)

// ErrTooManyProducers means that a new producer is refused until others may be evicted. Clients get
// the code THROTTLING_QUOTA_EXCEEDED, which is retriable.
var ErrTooManyProducers = fmt.Errorf("engine: too many producers have written within five minutes: %w", wire.ThrottlingQuotaExceeded)

// producerCounts are shared by the logs of a directory.
type producerCounts struct {
	remembered, evicted, refused atomic.Int64
}

// ProducerCounts returns the number of producers that the open logs remember. Since the start, the
// limits have evicted and refused the other two numbers.
func (d *Dir) ProducerCounts() (remembered, evicted, refused int64) {
	return d.producers.remembered.Load(), d.producers.evicted.Load(), d.producers.refused.Load()
}

// crowded reports whether the log or the directory is above its lower limit.
func (ps *producers) crowded() bool {
	n := len(ps.byID)
	return ps.max > 0 && n > ps.max || ps.shared != nil && n > windowSize && ps.shared.remembered.Load() > ps.bound
}

// full reports whether the log or the directory has reached its upper limit.
func (ps *producers) full() bool {
	n := len(ps.byID)
	return ps.max > 0 && n/logProducersFactor >= ps.max ||
		ps.shared != nil && n >= fewProducers && ps.shared.remembered.Load()/dirProducersFactor >= ps.bound
}

// setClock sets the time of the following appends.
func (ps *producers) setClock(now int64) {
	ps.now = max(now, 1)
	if ps.loadedAt == 0 {
		ps.loadedAt = ps.now
	}
}

// admit returns ErrTooManyProducers if there is no room for a new producer.
func (ps *producers) admit() error {
	if ps.trim(); !ps.full() {
		return nil
	}
	if ps.shared != nil {
		ps.shared.refused.Add(1)
	}
	return ErrTooManyProducers
}

// trim evicts producers while there are too many, those with the oldest append first. It takes at
// least one eighth, so that it runs rarely. Producers with an open transaction or a recent append
// stay.
//
// Snapshots and batches do not tell the time of an append. A producer from there counts as recent
// when the log is opened, but gives way at the upper limit.
func (ps *producers) trim() {
	full := ps.full()
	if !full && (ps.now == 0 || !ps.crowded()) || ps.now < ps.nextTrim && len(ps.byID) < 2*ps.trimmedTo {
		return
	}
	var old []*producer
	for _, p := range ps.byID {
		if p.txnFirst < 0 && (full && p.appendedAt == 0 || ps.now-cmp.Or(p.appendedAt, ps.loadedAt) >= recentProducer) {
			old = append(old, p)
		}
	}
	slices.SortFunc(old, func(a, b *producer) int {
		x, _ := a.last()
		y, _ := b.last()
		return cmp.Or(cmp.Compare(a.appendedAt, b.appendedAt), cmp.Compare(x.lastOffset, y.lastOffset), cmp.Compare(a.id, b.id))
	})
	wanted := (len(ps.byID) + 7) / 8
	if !full && ps.max > 0 {
		wanted = max(wanted, len(ps.byID)-ps.max)
	}
	ps.nextTrim = 0
	if len(old) < wanted {
		ps.nextTrim = ps.now + evictEvery
	}
	old = old[:min(wanted, len(old))]
	ps.forget(old)
	ps.trimmedTo = len(ps.byID)
	if ps.shared != nil {
		ps.shared.evicted.Add(int64(len(old)))
	}
}

// expire removes the producers that were silent for at least the given number of ms. If the time of
// the last append is unknown, the timestamp of the last batch is compared with wall, as in Kafka.
func (ps *producers) expire(wall, after int64) {
	var old []*producer
	for _, p := range ps.byID {
		silent := wall - p.lastTimestamp
		if p.appendedAt != 0 {
			silent = ps.now - p.appendedAt
		}
		if p.txnFirst < 0 && silent >= after {
			old = append(old, p)
		}
	}
	ps.forget(old)
}
