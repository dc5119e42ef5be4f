package sim

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// reader reads the committed records of a partition, from its leader and its followers.
type reader struct {
	position int64
	aborted  []engine.AbortedTxn
	last     map[producerEpoch]int32 // sequence of the last batch
	history  []place                 // all batches below position
	visible  map[int64]bool          // base offsets of batches; true if the batch has committed records
}

func (r *reader) read(w *world, partition int32) {
	n := w.anyNode()
	if !n.runs() || n.known == nil {
		return
	}
	p := n.table.Lookup(dataTopic, partition)
	if p == nil {
		return
	}
	var is replica.ReadResult
	err := p.Read(&replica.ReadOptions{Offset: r.position, LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1000, MinOne: true, Block: true,
		Followers: true, Committed: true}, &is)
	if err != nil || is.Slice.Length == 0 {
		return // a follower may be behind
	}
	r.aborted, err = p.AbortedIn(r.aborted[:0], r.position, &is)
	b := make([]byte, is.Slice.Length)
	if err == nil {
		_, err = is.Slice.ReadAt(b, 0)
	}
	is.Slice.Release()
	if err != nil && !errors.Is(err, io.EOF) {
		if !n.tolerant && !errors.Is(err, replica.ErrWait) {
			w.fail("broker %d: read of partition %d: %v", n.id, partition, err)
		}
		return
	}
	r.take(w, n, partition, b)
}

// take checks the batches that a consumer of committed records gets.
func (r *reader) take(w *world, n *node, partition int32, b []byte) {
	if r.visible == nil {
		r.visible = map[int64]bool{}
	}
	eachBatch(b, r.aborted, func(batch record.Batch, visible bool) {
		r.position = batch.NextOffset()
		r.history = append(r.history, placeOf(batch))
		r.visible[batch.BaseOffset()] = visible
		if visible {
			w.transactions.committed(n, partition, batch)
		}
	})
}

// eachBatch calls f for the whole batches in b. visible is false for markers, and for the batches
// that Kafka's clients drop as aborted.
func eachBatch(b []byte, aborted []engine.AbortedTxn, f func(batch record.Batch, visible bool)) {
	drops := map[int64]bool{} // keyed by producer ID
	for batch, rest, err := record.Next(b); err == nil; batch, rest, err = record.Next(rest) {
		for len(aborted) > 0 && aborted[0].FirstOffset < batch.NextOffset() {
			drops[aborted[0].ProducerID], aborted = true, aborted[1:]
		}
		if batch.Control() {
			if m, err := record.ParseControl(batch); err == nil && !m.Commit {
				delete(drops, m.ProducerID)
			}
		}
		f(batch, !batch.Control() && !drops[batch.ProducerID()])
	}
}

// committed checks a batch that a consumer of committed records gets.
func (t *transactions) committed(n *node, partition int32, b record.Batch) {
	s := t.stepOf(partition, b)
	switch {
	case s == nil:
		t.w.fail("transactions: broker %d has a batch at %d of partition %d that nobody has sent", n.id, b.BaseOffset(), partition)
		return
	case !s.of.asked:
		t.w.fail("transactions: a consumer reads a record of transaction %d from broker %d, at %d of partition %d, which was not committed",
			s.of.number, n.id, b.BaseOffset(), partition)
	case s.of.fenced:
		t.w.fail("fencing: a producer has begun transaction %d after it was fenced, and has committed it", s.of.number)
	case s.read:
		t.w.fail("transactions: a batch of transaction %d is in partition %d again, at %d", s.of.number, partition, b.BaseOffset())
	}
	r := &t.readers[partition]
	if by := (producerEpoch{s.producerID, s.epoch}); r.last[by] > s.sequence {
		t.w.fail("transactions: partition %d has sequence %d of producer %v at %d after %d", partition, s.sequence, by, b.BaseOffset(), r.last[by])
	} else if r.last == nil {
		r.last = map[producerEpoch]int32{by: s.sequence}
	} else {
		r.last[by] = s.sequence
	}
	s.read = true
	s.of.read++
	t.w.sum.Read += int64(b.Count())
}

func (t *transactions) stepOf(partition int32, b record.Batch) *step {
	for _, tx := range slices.Backward(t.all) {
		for _, s := range tx.steps {
			if s.partition == partition && s.producerID == b.ProducerID() && s.epoch == b.ProducerEpoch() && s.batch != nil && s.sequence == b.BaseSequence() {
				return s
			}
		}
	}
	return nil
}

// lookAtOffset reads the offset of a group from its coordinator, as a consumer that waits for the
// end of open transactions.
func (t *transactions) lookAtOffset(o *owner) {
	w := t.w
	if w.leading(meta.OffsetsTopic, 0) == nil {
		return // an earlier leader may not know of the newest offset
	}
	n, committed := w.node(w.controller.newest().TopicByName(meta.OffsetsTopic).Partition(0).Leader), o.committed
	var got *group.FetchResponse
	x := &coord.Task[group.Shard]{Quick: true}
	x.Decide = func(s *group.Shard, at int64) {
		got = s.FetchOffsets(at, &group.FetchRequest{Group: o.id, RequireStable: true, Topics: []group.FetchTopic{{Name: dataTopic, Partitions: []int32{0}}}})
		x.Ready()
	}
	x.Respond = func(code wire.Code) {
		if code != wire.None || got.Topics[0].Partitions[0].Code != wire.None {
			return
		}
		is := int(got.Topics[0].Partitions[0].Offset)
		switch {
		case is < committed:
			w.fail("transactions: the offset of %s is %d after the commit of transaction %d", o.id, is, committed)
		case is < o.offset:
			w.fail("transactions: the offset of %s goes from %d back to %d", o.id, o.offset, is)
		case is >= 0 && !t.all[is].asked:
			w.fail("transactions: the offset of %s is that of transaction %d, which was not committed", o.id, is)
		}
		o.offset, o.looks = is, o.looks+1
	}
	n.coordinators.groups.SubmitTo(0, x)
}

// describe asks the coordinator whether the last transaction of a transactional ID has ended.
func (t *transactions) describe(o *owner) {
	leader := t.w.controller.newest().TopicByName(meta.TransactionsTopic).Partition(statePartition(o.id)).Leader
	if leader == meta.NoLeader || !t.w.node(leader).runs() || o.asking {
		return
	}
	x := &coord.Task[txn.Shard]{}
	o.asking = true
	state := txn.Empty
	x.Decide = func(s *txn.Shard, _ int64) {
		state = s.Describe(o.id).State
		x.Ready()
	}
	x.Respond = func(code wire.Code) {
		o.asking = false
		o.over = code == wire.None && state != txn.Ongoing && state != txn.PrepareCommit && state != txn.PrepareAbort
	}
	t.w.node(leader).coordinators.transactions.Submit(o.id, x)
}

// leading returns the partition on the broker that leads it. It returns nil if there is none, or if
// the broker does not know it yet.
func (w *world) leading(topic string, partition int32) *replica.Partition {
	is := w.controller.newest().TopicByName(topic).Partition(partition)
	if is.Leader == meta.NoLeader || !w.node(is.Leader).runs() {
		return nil
	}
	p := w.node(is.Leader).table.Lookup(topic, partition)
	if p == nil {
		return nil
	}
	if epoch, leads := p.Leads(); !leads || epoch != is.LeaderEpoch {
		return nil
	}
	return p
}

// longestWait is how long a transaction may keep readers waiting, in ms, when all brokers work
// again. It has the time-out, the search for such transactions, the pause between two attempts to
// write their markers, and some time for messages.
const longestWait = maxTimeoutMs + abortEveryMs + 1000 + 2000

// checkWaits checks that no reader waits much longer than the time-out of a transaction.
func (t *transactions) checkWaits() {
	switch {
	case !t.w.inSync():
		t.inSyncSince = 0
		return
	case t.inSyncSince == 0:
		t.inSyncSince = t.w.now
		return
	case t.w.now-t.inSyncSince <= longestWait:
		return
	}
	for i := range t.readers {
		if p := t.w.leading(dataTopic, int32(i)); p != nil && p.Log().LastStable(p.HighWatermark()) < p.HighWatermark() {
			t.w.fail("liveness: for %d ms readers of partition %d wait at offset %d for the end of a transaction",
				t.w.now-t.inSyncSince, i, p.Log().LastStable(p.HighWatermark()))
		}
	}
}

// settled reports whether no transaction is open and everything was read.
func (t *transactions) settled() bool {
	if slices.ContainsFunc(t.owners, func(o *owner) bool { return !o.over }) {
		return false
	}
	for i := range t.readers {
		if p := t.w.leading(dataTopic, int32(i)); p == nil || t.readers[i].position != p.Log().LogEnd() {
			return false
		}
	}
	return t.consumers.settled() && t.streams.settled() && t.shares.settled() &&
		!slices.ContainsFunc(t.clients, func(c *transactor) bool { return c.phase == writing || c.phase == ending })
}

// checkOffset checks at the end that the offset of a transaction has the same fate as its records.
func (t *transactions) checkOffset(tx *transaction) {
	i := slices.IndexFunc(tx.steps, func(s *step) bool { return s.partition == offsets && s.done })
	if i < 0 || len(tx.steps) == 1 {
		return
	}
	switch is := tx.of.offset; {
	case tx.read > 0 && is < tx.number:
		t.w.fail("transactions: the records of transaction %d were read, and the offset of %s is %d", tx.number, tx.of.id, is)
	case tx.read == 0 && is == tx.number:
		t.w.fail("transactions: no record of transaction %d was read, and the offset of %s is that of it", tx.number, tx.of.id)
	}
}

// state describes what settled waits for.
func (t *transactions) state() (s string) {
	for _, o := range t.owners {
		if !o.over {
			s += fmt.Sprintf(" %s is not over;", o.id)
		}
	}
	for _, c := range t.clients {
		if c.phase == writing || c.phase == ending {
			s += fmt.Sprintf(" producer %d/%d of %s is busy with transaction %d;", c.producerID, c.epoch, c.id, c.current.number)
		}
	}
	s += t.consumers.state() + t.streams.state() + t.shares.state()
	for _, topic := range transactionTopics {
		for i := range topic.partitions {
			p := t.w.controller.newest().TopicByName(topic.name).Partition(int32(i))
			s += fmt.Sprintf(" %s-%d: leader %d, epoch %d, replicas %v, ISR %v", topic.name, i, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR)
			if q := t.w.leading(topic.name, int32(i)); q != nil {
				s += fmt.Sprintf(", high watermark %d, last stable %d, end %d", q.HighWatermark(), q.Log().LastStable(q.HighWatermark()), q.Log().LogEnd())
			}
			s += ";"
		}
	}
	return s
}

// agreed checks at the end that each transaction was read as a whole or not at all.
func (t *transactions) agreed() {
	for _, o := range t.owners {
		o.looks = 0
		for limit := t.w.event + healedFor; o.looks == 0 && t.w.failure == nil; t.w.event++ {
			if t.w.event == limit {
				t.w.fail("liveness: the offset of %s cannot be read", o.id)
			}
			t.lookAtOffset(o)
			t.w.step()
		}
	}
	sum := &t.w.sum
	for _, tx := range t.all {
		t.checkOffset(tx)
		switch {
		case tx.committed:
			sum.TxnsCommitted++
		case tx.aborted:
			sum.TxnsAborted++
		case slices.ContainsFunc(tx.steps, func(s *step) bool { return s.tried }):
			sum.TxnsLeft++
		}
		batches := 0
		for _, s := range tx.steps {
			if s.partition != offsets {
				batches++
			}
		}
		if (tx.read != 0 && tx.read != batches) || (tx.committed && tx.read != batches) {
			t.w.fail("transactions: %d of the %d batches of transaction %d were read, commit confirmed %v", tx.read, batches, tx.number, tx.committed)
		}
	}
}
