package sim

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// producer is an idempotent producer. It sends a batch to any broker that claims to lead, until one
// acknowledges it, and only then sends the next one.
type producer struct {
	id     int64
	next   int32        // sequence of the current or next batch
	batch  record.Batch // the current batch, or nil
	count  int32
	places map[int32]int64 // offsets of acknowledged batches, by first sequence
}

// consumer continues from its last offset. It reads from leaders and followers (KIP-392), and never
// in an older epoch than it has seen.
type consumer struct {
	position, latest int64
	epoch            int32
}

func (w *world) meet() {
	for id := range int64(3) {
		w.producers = append(w.producers, &producer{id: 1000 + id, places: map[int32]int64{}})
	}
}

// build makes a batch of a few records.
func (w *world) build(o record.BuildOptions) (batch record.Batch, count int32) {
	w.produced++
	var b record.Builder
	b.Reset(o)
	count = int32(1 + w.r.IntN(3))
	for range count {
		b.Add(w.now, nil, fmt.Appendf(nil, "%d %0*d", w.produced, w.r.IntN(200), 7))
	}
	_, batch, err := b.Build(nil)
	if err != nil {
		w.fail("batch: %v", err)
	}
	return batch, count
}

// produce sends one batch to a broker that believes that it leads.
func (w *world) produce() {
	n := w.anyNode()
	// There are no new batches while the cluster settles. In worlds with transactions their batches
	// are enough.
	if _, leads := n.leads(); !leads || w.healing || w.transactions != nil {
		return
	}
	if n.partition().Topic.Copy().Follows() {
		w.linkSource.copyTo(n)
		return
	}
	if w.r.IntN(2) == 0 {
		batch, _ := w.build(record.BuildOptions{})
		n.append(batch, w.r.IntN(3) > 0, func(engine.Appended) {})
		return
	}
	p := w.producers[w.r.IntN(len(w.producers))]
	if p.batch == nil {
		p.batch, p.count = w.build(record.BuildOptions{Idempotent: true, ProducerID: p.id, BaseSequence: p.next})
	}
	sequence, count := p.next, p.count
	n.append(slices.Clone(p.batch), true, func(a engine.Appended) { w.acknowledged(p, sequence, count, a) })
}

// acknowledged checks that a batch is at the reported offset, and that repeated acknowledgements
// report the same one.
func (w *world) acknowledged(p *producer, sequence, count int32, a engine.Appended) {
	if w.check.unclean {
		if p.next == sequence {
			p.batch, p.next = nil, sequence+count
		}
		return
	}
	at, known := p.places[sequence]
	switch {
	case known && at != a.BaseOffset:
		w.fail("idempotence: sequence %d of producer %d is acknowledged at %d, and was at %d", sequence, p.id, a.BaseOffset, at)
	case a.LastOffset-a.BaseOffset+1 != int64(count):
		w.fail("idempotence: %d records from sequence %d of producer %d are acknowledged at [%d,%d]", count, sequence, p.id, a.BaseOffset, a.LastOffset)
	case known:
	default:
		p.places[sequence] = a.BaseOffset
		if p.next == sequence {
			p.batch, p.next = nil, sequence+count
		}
	}
}

// append sends a batch. told gets the acknowledgement with acks=all.
func (n *node) append(batch record.Batch, all bool, told func(a engine.Appended)) {
	w, life := n.w, n.table
	var a engine.Appended
	acked := func() {
		w.sum.Acked++
		w.check.acked(n, a.LastOffset+1)
		told(a)
	}
	ack := &replica.AckWaiter{Done: func(_ *replica.AckWaiter, err error) {
		if err == nil && n.table == life {
			acked()
		}
	}}
	p := n.partition()
	if p == nil {
		return // the replica was removed by a reassignment
	}
	a, pending, err := p.Append(batch, replica.AppendOptions{All: all, Now: w.now}, ack)
	switch {
	case errors.Is(err, replica.ErrWait):
		p.WhenReady(func() {
			if n.table == life && n.up {
				n.append(batch, all, told)
			}
		})
		return
	case err != nil:
		var code wire.Code
		if !errors.As(err, &code) && !n.tolerant {
			w.fail("broker %d: append: %v", n.id, err)
		}
		return
	}
	w.tell("broker %d appends [%d,%d], acks=all %v, again %v", n.id, a.BaseOffset, a.LastOffset, all, a.Duplicate)
	if w.tiering != nil && !a.Duplicate {
		w.tiering.checkAppend(n, a.BaseOffset)
	}
	if all && !pending {
		acked()
	}
}

// consume reads once. It checks that only committed records are returned, and that neither the
// start nor the end of the log goes back.
func (w *world) consume() {
	n, c := w.anyNode(), &w.consumer
	epoch, leads := n.leads()
	p := n.partition()
	if p == nil || !n.runs() || epoch < c.epoch || w.check.unclean {
		return
	}
	// A lone witness leads in the end, and may be the broker with the loss.
	if leads && w.outage.victim != nil && n.view().Comparison != nil && len(n.view().Comparison.Pending) > 0 {
		return
	}
	c.epoch = epoch
	if latest, err := p.OffsetFor(replica.LatestTimestamp, epoch, false, true); err == nil {
		if latest.Offset < c.latest {
			w.fail("no regression: leader %d says that the end is %d, and it was %d", n.id, latest.Offset, c.latest)
		}
		c.latest = latest.Offset
	}
	var r replica.ReadResult
	err := p.Read(&replica.ReadOptions{Offset: c.position, LeaderEpoch: epoch, LastFetchedEpoch: -1, MaxBytes: 1000, MinOne: true, Block: true,
		Followers: true}, &r)
	if errors.Is(err, wire.OffsetOutOfRange) && leads {
		if c.position >= r.LogStart {
			w.fail("no regression: leader %d has no offset %d, which a consumer has come to: its log begins at %d", n.id, c.position, r.LogStart)
		}
		c.position = r.LogStart
	}
	if err != nil {
		return
	}
	n.watchReplica(p)
	b := make([]byte, r.Slice.Length)
	if _, err := r.Slice.ReadAt(b, 0); err != nil && err != io.EOF {
		b = nil
	}
	r.Slice.Release()
	w.read(n, b)
}

// read checks the records that a consumer has got.
func (w *world) read(n *node, b []byte) {
	w.check.look(n)
	w.check.advance(n)
	for c := &w.consumer; len(b) > 0; {
		batch, rest, err := record.Next(b)
		if err != nil {
			return // an incomplete batch at the end
		}
		if !slices.Contains(w.check.committed, placeOf(batch)) {
			w.fail("consistent reads: a consumer reads %+v from broker %d, which is not committed", placeOf(batch), n.id)
		}
		w.sum.Read += int64(batch.Count())
		c.position, b = batch.NextOffset(), rest
	}
}
