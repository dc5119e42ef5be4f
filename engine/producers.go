package engine

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// windowSize is the number of batches that are remembered for each producer. It is Kafka's number,
// and clients rely on it when they have up to five requests in flight.
const windowSize = 5

// producerExpiry is the default of Kafka's producer.id.expiration.ms.
const producerExpiry = 24 * 60 * 60 * 1000

// pastBatch holds the data by which a repeated batch is recognised.
type pastBatch struct {
	lastSequence int32
	offsetDelta  int32 // last offset - base offset, which equals last sequence - first sequence
	lastOffset   int64
	timestamp    int64 // the largest one in the batch
}

func (b pastBatch) firstSequence() int32 { return subtractSequence(b.lastSequence, b.offsetDelta) }
func (b pastBatch) baseOffset() int64    { return b.lastOffset - int64(b.offsetDelta) }

// subtractSequence is the inverse of record.AddSequence.
func subtractSequence(sequence, n int32) int32 {
	return int32((int64(sequence) - int64(n)) & math.MaxInt32)
}

// producer is the state of one producer ID in a partition.
type producer struct {
	id               int64
	epoch            int16
	batches          uint8 // number of batches in window; all have the current epoch
	coordinatorEpoch int32 // epoch of the coordinator in the last marker; -1: none
	lastTimestamp    int64
	appendedAt       int64 // time in ms of the last append; 0: before the log was opened
	txnFirst         int64 // first offset of the open transaction; -1: none
	txnGuard         Guard // with which offsets have begun that transaction; 0: unknown
	window           [windowSize]pastBatch
}

func newProducer(id int64, epoch int16) *producer {
	return &producer{id: id, epoch: epoch, coordinatorEpoch: -1, lastTimestamp: record.NoTimestamp, txnFirst: -1}
}

// last returns the newest batch of the current epoch.
func (p *producer) last() (pastBatch, bool) {
	if p.batches == 0 {
		return pastBatch{}, false
	}
	return p.window[p.batches-1], true
}

func (p *producer) push(b pastBatch) {
	if p.batches == windowSize {
		copy(p.window[:], p.window[1:])
		p.batches--
	}
	p.window[p.batches] = b
	p.batches++
}

// setEpoch starts a new epoch of the producer, whose sequences begin again.
func (p *producer) setEpoch(epoch int16) {
	if p.epoch != epoch {
		p.epoch, p.batches = epoch, 0
	}
}

// duplicate returns an earlier batch with the same epoch and the same sequences.
func (p *producer) duplicate(epoch int16, first, last int32) (pastBatch, bool) {
	if epoch != p.epoch {
		return pastBatch{}, false
	}
	for _, b := range p.window[:p.batches] {
		if b.lastSequence == last && b.firstSequence() == first {
			return b, true
		}
	}
	return pastBatch{}, false
}

// producers is the state of all producers of a log. With it a batch that a producer sends again is
// appended only once, and readers know the open transactions. The mutex of the log guards it. Its
// results do not depend on the order of the map.
type producers struct {
	byID map[int64]*producer
	open []openTxn // ordered by first offset
	// done holds finished transactions whose markers may not be below the high watermark yet,
	// ordered by marker.
	done []completedTxn

	// The following fields limit the number of producers; see producer_limits.go.
	max    int             // lower limit for this log; 0: no limit
	shared *producerCounts // of all logs of the directory
	bound  int64           // lower limit for the directory
	// now is the time in ms of the last append or tick, and loadedAt that of the first one. They are
	// 0 while the state is loaded and replayed.
	now, loadedAt int64
	// A search that found too few producers to evict is repeated at the time nextTrim, or when their
	// number is twice trimmedTo.
	nextTrim  int64
	trimmedTo int
}

// openTxn is a transaction without a marker.
type openTxn struct {
	producerID, firstOffset int64
}

// completedTxn is a transaction with a marker.
type completedTxn struct {
	producerID, firstOffset int64
	lastOffset              int64 // offset of the marker
	lastStable              int64 // last stable offset of the log when the marker was written
	aborted                 bool
}

// check decides whether a batch of a client may be appended. For a repetition of a remembered batch
// it returns the original. It changes nothing. The batch must have a producer ID.
func (ps *producers) check(b record.Batch, c Checks, vs *txnState, leaderEpoch int32) (original pastBatch, duplicate bool, err error) {
	p := ps.byID[b.ProducerID()]
	epoch := b.ProducerEpoch()
	if b.Control() {
		m, err := record.ParseControl(b)
		if err != nil {
			return pastBatch{}, false, nil // another kind of control batch, which ends no transaction
		}
		return pastBatch{}, false, p.checkMarker(&Marker{Marker: m})
	}
	first := b.BaseSequence()
	if p != nil && !c.Coordinator {
		if original, ok := p.duplicate(epoch, first, b.LastSequence()); ok {
			return original, true, nil
		}
	}
	if b.Transactional() {
		if err := ps.checkTxn(p, b.ProducerID(), epoch, c, vs, leaderEpoch); err != nil {
			return pastBatch{}, false, err
		}
	}
	if p != nil && epoch < p.epoch {
		return pastBatch{}, false, wire.InvalidProducerEpoch
	}
	if !c.Coordinator {
		if err := vs.checkSequence(p, b, leaderEpoch); err != nil {
			return pastBatch{}, false, err
		}
		if !p.follows(epoch, first) {
			return pastBatch{}, false, wire.OutOfOrderSequenceNumber
		}
	}
	if p != nil && p.txnFirst >= 0 && !b.Transactional() {
		return pastBatch{}, false, wire.InvalidTxnState
	}
	return pastBatch{}, false, nil
}

// checkTxn decides whether a producer may append a batch of a transaction, apart from its sequence.
func (ps *producers) checkTxn(p *producer, id int64, epoch int16, c Checks, vs *txnState, leaderEpoch int32) error {
	switch {
	case p != nil && epoch < p.epoch:
		return wire.InvalidProducerEpoch
	case p != nil && p.txnFirst >= 0 && epoch == p.epoch:
		if c.Coordinator && p.txnGuard != 0 && c.Guard != p.txnGuard {
			// Offsets have no sequences. These may belong to an earlier transaction, whose client
			// has repeated the request long ago. A client that still waits asks again.
			return wire.NotLeaderOrFollower
		}
		return nil
	case !c.Verify:
		return nil
	}
	return vs.check(id, epoch, c.Guard, leaderEpoch)
}

// follows reports whether a batch has the next sequence of its producer.
func (p *producer) follows(epoch int16, first int32) bool {
	if p == nil {
		// The state has expired, or the records were deleted. The producer may begin with any
		// sequence.
		return true
	}
	if last, ok := p.last(); ok && epoch == p.epoch {
		return first == record.AddSequence(last.lastSequence, 1)
	}
	return first == 0 // also if only a marker began this epoch
}

// checkMarker decides whether the coordinator may end a transaction of p, which is nil for an
// unknown producer. With an epoch for each transaction, a marker with the current epoch is late: it
// would end the next transaction. But if no transaction is open, it is the repetition of a marker
// whose answer was lost. The last epoch is used for several markers.
func (p *producer) checkMarker(m *Marker) error {
	switch {
	case p == nil:
		return nil
	case m.ProducerEpoch < p.epoch,
		m.Version >= 2 && m.ProducerEpoch == p.epoch && p.txnFirst >= 0 && m.ProducerEpoch != math.MaxInt16:
		return wire.InvalidProducerEpoch
	case m.CoordinatorEpoch < p.coordinatorEpoch:
		return wire.TransactionCoordinatorFenced
	}
	return nil
}

// repeated reports whether the marker was written before. The first one with an epoch for each
// transaction raises the epoch of p.
func (m *Marker) repeated(p *producer) bool {
	return p != nil && m.Version >= 2 && m.ProducerEpoch == p.epoch && p.txnFirst < 0 && m.ProducerEpoch != math.MaxInt16
}

// apply updates the state after an appended batch, and cannot fail. Batches of clients were checked
// before. Batches from a leader or from the own log are not checked, because they are already part
// of the log. If the batch ended a transaction, apply returns it.
func (ps *producers) apply(b record.Batch) (completedTxn, bool) {
	id := b.ProducerID()
	if id < 0 {
		return completedTxn{}, false
	}
	if b.Control() {
		return ps.applyMarker(b)
	}
	p := ps.get(id, b.ProducerEpoch())
	p.setEpoch(b.ProducerEpoch())
	p.lastTimestamp = b.MaxTimestamp()
	p.push(pastBatch{b.LastSequence(), b.LastOffsetDelta(), b.LastOffset(), b.MaxTimestamp()})
	if b.Transactional() && p.txnFirst < 0 {
		p.txnFirst = b.BaseOffset()
		ps.open = append(ps.open, openTxn{id, p.txnFirst})
	}
	return completedTxn{}, false
}

func (ps *producers) applyMarker(b record.Batch) (completedTxn, bool) {
	m, err := record.ParseControl(b)
	if err != nil {
		return completedTxn{}, false
	}
	p := ps.get(b.ProducerID(), m.ProducerEpoch)
	p.setEpoch(m.ProducerEpoch)
	p.coordinatorEpoch = m.CoordinatorEpoch
	p.lastTimestamp = b.MaxTimestamp()
	if p.txnFirst < 0 {
		return completedTxn{}, false // the transaction has no records in this log
	}
	c := completedTxn{producerID: p.id, firstOffset: p.txnFirst, lastOffset: b.LastOffset(), aborted: !m.Commit}
	p.txnFirst, p.txnGuard = -1, 0
	ps.open = slices.DeleteFunc(ps.open, func(t openTxn) bool { return t.producerID == p.id })
	c.lastStable = c.lastOffset + 1
	if len(ps.open) > 0 {
		c.lastStable = ps.open[0].firstOffset
	}
	ps.done = append(ps.done, c)
	return c, true
}

// get returns the producer of a batch, and notes that it has written now.
func (ps *producers) get(id int64, epoch int16) *producer {
	p := ps.byID[id]
	if p == nil {
		p = newProducer(id, epoch)
		ps.add(p)
	}
	p.appendedAt = ps.now
	return p
}

func (ps *producers) add(p *producer) {
	if ps.byID == nil {
		ps.byID = make(map[int64]*producer)
	}
	ps.trim()
	if ps.byID[p.id] == nil && ps.shared != nil {
		ps.shared.remembered.Add(1)
	}
	ps.byID[p.id] = p
}

func (ps *producers) forget(old []*producer) {
	for _, p := range old {
		delete(ps.byID, p.id)
	}
	if ps.shared != nil {
		ps.shared.remembered.Add(int64(-len(old)))
	}
}

// uncount removes these producers from the shared number, because a new state replaces them.
func (ps *producers) uncount() {
	if ps.shared != nil {
		ps.shared.remembered.Add(int64(-len(ps.byID)))
		ps.shared = nil
	}
}

// clear removes all producers and transactions.
func (ps *producers) clear() {
	if ps.shared != nil {
		ps.shared.remembered.Add(int64(-len(ps.byID)))
	}
	ps.byID, ps.open, ps.done = nil, nil, nil
}

// sorted returns a copy of all producers, ordered by ID.
func (ps *producers) sorted() []producer {
	list := make([]producer, 0, len(ps.byID))
	for _, p := range ps.byID {
		list = append(list, *p)
	}
	slices.SortFunc(list, func(a, b producer) int { return cmp.Compare(a.id, b.id) })
	return list
}

// load replaces the state by the contents of a snapshot.
func (ps *producers) load(list []producer) {
	ps.clear()
	for i := range list {
		p := list[i]
		if ps.byID[p.id] != nil {
			continue
		}
		ps.add(&p)
		if p.txnFirst >= 0 {
			ps.open = append(ps.open, openTxn{p.id, p.txnFirst})
		}
	}
	slices.SortFunc(ps.open, func(a, b openTxn) int {
		return cmp.Or(cmp.Compare(a.firstOffset, b.firstOffset), cmp.Compare(a.producerID, b.producerID))
	})
}

// unstable returns the first offset of the oldest transaction that is open, or whose marker is not
// below the high watermark. Readers of committed records must not see its records yet. The result
// is MaxInt64 if there is none.
func (ps *producers) unstable(highWatermark int64) int64 {
	i := 0
	for i < len(ps.done) && ps.done[i].lastOffset < highWatermark {
		i++
	}
	if i > 0 {
		ps.done = append(ps.done[:0], ps.done[i:]...)
	}
	first := int64(math.MaxInt64)
	if len(ps.open) > 0 {
		first = ps.open[0].firstOffset
	}
	for _, c := range ps.done {
		first = min(first, c.firstOffset)
	}
	return first
}

// settled reports whether the markers of all finished transactions are below the high watermark.
func (ps *producers) settled(highWatermark int64) bool {
	return len(ps.done) == 0 || ps.done[len(ps.done)-1].lastOffset < highWatermark
}
