package replica

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/meta"
)

// metrics counts the traffic of a partition. Appends are counted under Partition.mu, in memory that
// the appender has just used.
type metrics struct {
	bytesIn, recordsIn          atomic.Int64 // totals appended as leader, without duplicates; written under mu
	bytesOut, produces, fetches atomic.Int64
	bytesRejected               atomic.Int64
	// These are counted by Kafka's rules: see CountProduce. 32 bits keep an idle partition below 1 KiB.
	failedProduces, failedFetches atomic.Uint32
}

// Counts is the traffic of partitions since the process started. Produces and Fetches count a
// request once for each partition that it names.
type Counts struct {
	BytesIn, RecordsIn, BytesOut  int64
	Produces, Fetches             int64
	FailedProduces, FailedFetches int64
	BytesRejected                 int64 // see CountRejected
}

// Add adds other counts.
func (c *Counts) Add(o *Counts) {
	c.BytesIn += o.BytesIn
	c.RecordsIn += o.RecordsIn
	c.BytesOut += o.BytesOut
	c.Produces += o.Produces
	c.Fetches += o.Fetches
	c.FailedProduces += o.FailedProduces
	c.FailedFetches += o.FailedFetches
	c.BytesRejected += o.BytesRejected
}

// Counts returns the traffic of the partition. Any goroutine may call it.
func (p *Partition) Counts() Counts {
	m := &p.metrics
	return Counts{m.bytesIn.Load(), m.recordsIn.Load(), m.bytesOut.Load(), m.produces.Load(), m.fetches.Load(),
		int64(m.failedProduces.Load()), int64(m.failedFetches.Load()), m.bytesRejected.Load()}
}

// CountProduce counts one produce request that named the partition. failed means that the client
// did not cause the failure.
func (p *Partition) CountProduce(failed bool) {
	p.metrics.produces.Add(1)
	if failed {
		p.metrics.failedProduces.Add(1)
	}
}

// CountRejected counts the bytes of a batch that was refused because it exceeds max.message.bytes.
func (p *Partition) CountRejected(bytes int) { p.metrics.bytesRejected.Add(int64(bytes)) }

// CountFetch counts one fetch of a client that named the partition, and the bytes that it returned.
// failed has the meaning of CountProduce.
func (p *Partition) CountFetch(bytes int, failed bool) {
	p.metrics.fetches.Add(1)
	if bytes > 0 {
		p.metrics.bytesOut.Add(int64(bytes))
	}
	if failed {
		p.metrics.failedFetches.Add(1)
	}
}

// CountEmptyFetches counts fetches of a session that have had no need to read the partition.
func (p *Partition) CountEmptyFetches(n int64) { p.metrics.fetches.Add(n) }

// countAppendLocked counts one batch.
func (p *Partition) countAppendLocked(bytes, records int64) {
	m := &p.metrics
	m.bytesIn.Store(m.bytesIn.Load() + bytes)
	m.recordsIn.Store(m.recordsIn.Load() + records)
}

// removed adds up the counts of partitions that have left the table, so that sums over all
// partitions never go down.
type removed struct {
	sync.Mutex
	counts Counts
}

func (r *removed) add(p *Partition) {
	c := p.Counts()
	r.Lock()
	r.counts.Add(&c)
	r.Unlock()
}

// Removed returns the traffic of partitions that are not in the table any more.
func (t *Table) Removed() Counts {
	t.gone.Lock()
	defer t.gone.Unlock()
	return t.gone.counts
}

// isrChanges counts the ISR changes that leaders on this broker have requested and the controller
// has made.
type isrChanges struct{ shrinks, expands atomic.Int64 }

// ISRChanges returns how many ISRs have become smaller or larger since the process started, because
// a leader on this broker has asked for it. Replicas that the controller removes by itself, such as
// those of a stopped broker, do not count.
func (t *Table) ISRChanges() (shrinks, expands int64) {
	return t.isrChanges.shrinks.Load(), t.isrChanges.expands.Load()
}

// countISRChange counts a requested change when an image shows it, because the response of the
// controller may be lost. l is the state before that image, or nil if this broker did not lead.
func (t *Table) countISRChange(l *leading, m *meta.Partition, im *meta.Image) {
	if l == nil {
		return
	}
	if slices.ContainsFunc(m.ISR, func(id int32) bool { return !l.inSync(id) && l.inMaximalISR(id) }) {
		t.isrChanges.expands.Add(1)
	}
	if slices.ContainsFunc(l.isr, func(was meta.Member) bool {
		if l.change == nil || l.change.has(was.ID) || slices.Contains(m.ISR, was.ID) {
			return false
		}
		// The controller itself removes brokers that stop, are fenced or register again, and
		// replicas on a failed disk.
		b := im.Broker(was.ID)
		return b != nil && b.Epoch == was.Epoch && !b.Fenced && b.ShutdownOffset == 0 && !im.Offline(m, was.ID)
	}) {
		t.isrChanges.shrinks.Add(1)
	}
}

// Visible returns the first offset that consumers may not see yet. It does not open the log. Before
// the first use since the start, it returns the value that the last run has stored, which is old
// after a crash. A leader that needs no other replica returns the end of its log instead, because
// its first use raises the high watermark to there.
func (p *Partition) Visible() int64 {
	if p.opened.Load() {
		return p.highWatermark.Load()
	}
	p.mu.Lock()
	alone := p.isAloneLocked(p.Topic.Config())
	p.mu.Unlock()
	if alone {
		return p.Log().LogEnd()
	}
	return p.Log().HighWatermark()
}

// Flushes adds the durations of the flushes to c.
func (f *Flusher) Flushes(c *metric.Counts) { f.took.AddTo(c) }
