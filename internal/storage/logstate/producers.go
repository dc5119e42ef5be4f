package logstate

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/wire/record"
)

// WindowSize is the number of batches that are remembered for each producer. It is Kafka's number,
// and clients rely on it when they have up to five requests in flight.
const WindowSize = 5

// PastBatch holds the data by which a repeated batch is recognised.
type PastBatch struct {
	LastSequence int32
	OffsetDelta  int32 // last offset - base offset, which equals last sequence - first sequence
	LastOffset   int64
	Timestamp    int64 // largest timestamp in the batch
}

// FirstSequence returns the sequence of the first record.
func (b PastBatch) FirstSequence() int32 { return subtractSequence(b.LastSequence, b.OffsetDelta) }

// BaseOffset returns the offset of the first record.
func (b PastBatch) BaseOffset() int64 { return b.LastOffset - int64(b.OffsetDelta) }

// subtractSequence is the inverse of record.AddSequence.
func subtractSequence(sequence, n int32) int32 {
	return int32((int64(sequence) - int64(n)) & math.MaxInt32)
}

// Producer is the state of one producer ID in a partition.
type Producer struct {
	ID               int64
	Epoch            int16
	batches          uint8 // number of batches in window; all have the current epoch
	CoordinatorEpoch int32 // epoch of the coordinator in the last marker; -1: none
	LastTimestamp    int64
	appendedAt       int64  // time in ms of the last append; 0: before the log was opened
	TxnFirst         int64  // first offset of the open transaction; -1: none
	TxnGuard         uint64 // the engine.Guard with which offsets have begun that transaction; 0: unknown
	window           [WindowSize]PastBatch
}

// copiedTxn is the CoordinatorEpoch of a producer whose open transaction was copied from another
// cluster. No coordinator has this epoch, and both kinds of producer files preserve it.
const copiedTxn = -2

// HasCopiedTxn reports whether a cluster link has copied the open transaction. p may be nil.
func (p *Producer) HasCopiedTxn() bool {
	return p != nil && p.CoordinatorEpoch == copiedTxn && p.TxnFirst >= 0
}

// NewProducer returns a producer without batches and without a transaction.
func NewProducer(id int64, epoch int16) *Producer {
	return &Producer{ID: id, Epoch: epoch, CoordinatorEpoch: -1, LastTimestamp: record.NoTimestamp, TxnFirst: -1}
}

// Last returns the newest batch of the current epoch.
func (p *Producer) Last() (PastBatch, bool) {
	if p.batches == 0 {
		return PastBatch{}, false
	}
	return p.window[p.batches-1], true
}

// Window returns the remembered batches, the oldest first.
func (p *Producer) Window() []PastBatch { return p.window[:p.batches] }

// Push remembers a batch, and forgets the oldest one if the window is full.
func (p *Producer) Push(b PastBatch) {
	if p.batches == WindowSize {
		copy(p.window[:], p.window[1:])
		p.batches--
	}
	p.window[p.batches] = b
	p.batches++
}

// setEpoch starts a new epoch of the producer, whose sequences begin again.
func (p *Producer) setEpoch(epoch int16) {
	if p.Epoch != epoch {
		p.Epoch, p.batches = epoch, 0
	}
}

// Duplicate returns an earlier batch with the same epoch and the same sequences.
func (p *Producer) Duplicate(epoch int16, first, last int32) (PastBatch, bool) {
	if epoch != p.Epoch {
		return PastBatch{}, false
	}
	for _, b := range p.window[:p.batches] {
		if b.LastSequence == last && b.FirstSequence() == first {
			return b, true
		}
	}
	return PastBatch{}, false
}

// Producers is the state of all producers of a log. With it a batch that a producer sends again is
// appended only once, and readers know the open transactions. The mutex of the log guards it. Its
// results do not depend on the order of the map.
type Producers struct {
	byID map[int64]*Producer
	Open []OpenTxn // ordered by first offset
	// Done holds finished transactions whose markers may not be below the high watermark yet,
	// ordered by marker.
	Done []CompletedTxn
	// OwnFrom is the leader epoch below which batches are copies from another cluster, or 0. Their
	// producers are remembered only while a transaction is open: this cluster may grant the same
	// IDs, and the producers of a long backlog would all count as recent and shut out real ones.
	OwnFrom int32

	// The following fields limit the number of producers; see producer_limits.go.
	max    int             // lower limit for this log; 0: no limit
	shared *ProducerCounts // counts of all logs of the directory
	bound  int64           // lower limit for the directory
	// now is the time in ms of the last append or tick, and loadedAt that of the first one. They
	// are 0 while the state is loaded and replayed.
	now, loadedAt int64
	// A search that found too few producers to evict is repeated at the time nextTrim, or when
	// their number is twice trimmedTo.
	nextTrim  int64
	trimmedTo int
}

// OpenTxn is a transaction without a marker.
type OpenTxn struct {
	ProducerID, FirstOffset int64
}

// CompletedTxn is a transaction with a marker.
type CompletedTxn struct {
	ProducerID, FirstOffset int64
	LastOffset              int64 // offset of the marker
	LastStable              int64 // last stable offset of the log when the marker was written
	Aborted                 bool
}

// Find returns the producer with an ID, or nil.
func (ps *Producers) Find(id int64) *Producer { return ps.byID[id] }

// Len returns the number of producers.
func (ps *Producers) Len() int { return len(ps.byID) }

// All returns the producers by their IDs, in no fixed order.
func (ps *Producers) All() iter.Seq2[int64, *Producer] { return maps.All(ps.byID) }

// HasTransactions reports whether a producer has an open transaction, or has ended one.
func (ps *Producers) HasTransactions() bool {
	for _, p := range ps.All() {
		if p.TxnFirst >= 0 || p.CoordinatorEpoch != -1 {
			return true
		}
	}
	return false
}

// Apply updates the state after an appended batch, and cannot fail. Batches of clients were checked
// before. Batches from a leader or from the own log are not checked, because they are already part
// of the log. If the batch ended a transaction, Apply returns it.
func (ps *Producers) Apply(b record.Batch) (CompletedTxn, bool) {
	id := b.ProducerID()
	if id < 0 {
		return CompletedTxn{}, false
	}
	copied := ps.OwnFrom > 0 && b.LeaderEpoch() < ps.OwnFrom
	if b.Control() {
		return ps.applyMarker(b, copied)
	}
	if copied && !b.Transactional() {
		return CompletedTxn{}, false
	}
	p := ps.Touch(id, b.ProducerEpoch())
	if copied {
		p.CoordinatorEpoch = copiedTxn
	}
	p.setEpoch(b.ProducerEpoch())
	p.LastTimestamp = b.MaxTimestamp()
	p.Push(PastBatch{b.LastSequence(), b.LastOffsetDelta(), b.LastOffset(), b.MaxTimestamp()})
	if b.Transactional() && p.TxnFirst < 0 {
		p.TxnFirst = b.BaseOffset()
		ps.Open = append(ps.Open, OpenTxn{id, p.TxnFirst})
	}
	return CompletedTxn{}, false
}

func (ps *Producers) applyMarker(b record.Batch, copied bool) (CompletedTxn, bool) {
	m, err := record.ParseControl(b)
	if err != nil {
		return CompletedTxn{}, false
	}
	p := ps.Touch(b.ProducerID(), m.ProducerEpoch)
	if copied || p.HasCopiedTxn() {
		defer ps.Forget(p)
	}
	p.setEpoch(m.ProducerEpoch)
	p.CoordinatorEpoch = m.CoordinatorEpoch
	p.LastTimestamp = b.MaxTimestamp()
	if p.TxnFirst < 0 {
		return CompletedTxn{}, false // the transaction has no records in this log
	}
	c := CompletedTxn{ProducerID: p.ID, FirstOffset: p.TxnFirst, LastOffset: b.LastOffset(), Aborted: !m.Commit}
	p.TxnFirst, p.TxnGuard = -1, 0
	ps.Open = slices.DeleteFunc(ps.Open, func(t OpenTxn) bool { return t.ProducerID == p.ID })
	c.LastStable = c.LastOffset + 1
	if len(ps.Open) > 0 {
		c.LastStable = ps.Open[0].FirstOffset
	}
	ps.Done = append(ps.Done, c)
	return c, true
}

// Touch returns the producer of a batch, which it adds if necessary, and notes that it has written
// now.
func (ps *Producers) Touch(id int64, epoch int16) *Producer {
	p := ps.byID[id]
	if p == nil {
		p = NewProducer(id, epoch)
		ps.add(p)
	}
	p.appendedAt = ps.now
	return p
}

func (ps *Producers) add(p *Producer) {
	if ps.byID == nil {
		ps.byID = make(map[int64]*Producer)
	}
	ps.Trim()
	if ps.byID[p.ID] == nil && ps.shared != nil {
		ps.shared.Remembered.Add(1)
	}
	ps.byID[p.ID] = p
}

// Forget removes producers that have no open transaction.
func (ps *Producers) Forget(old ...*Producer) {
	for _, p := range old {
		delete(ps.byID, p.ID)
	}
	if ps.shared != nil {
		ps.shared.Remembered.Add(int64(-len(old)))
	}
}

// ForgetOpen ends the open transactions without an outcome. The next batch of such a producer
// begins one.
func (ps *Producers) ForgetOpen() {
	for _, t := range ps.Open {
		p := ps.byID[t.ProducerID]
		if p.HasCopiedTxn() { // as at its marker
			ps.Forget(p)
		}
		p.TxnFirst, p.TxnGuard = -1, 0
	}
	ps.Open = nil
}

// Uncount removes these producers from the shared number, because a new state replaces them.
func (ps *Producers) Uncount() {
	if ps.shared != nil {
		ps.shared.Remembered.Add(int64(-len(ps.byID)))
		ps.shared = nil
	}
}

// Clear removes all producers and transactions.
func (ps *Producers) Clear() {
	if ps.shared != nil {
		ps.shared.Remembered.Add(int64(-len(ps.byID)))
	}
	ps.byID = nil
	ps.Open = nil
	ps.Done = nil
}

// Sorted returns a copy of all producers, ordered by ID.
func (ps *Producers) Sorted() []Producer { return SortByID(ps.Copy()) }

// Copy returns a copy of all producers, in no order. The sort takes much longer than the copy, so a
// caller that holds the lock of a log sorts later.
func (ps *Producers) Copy() []Producer {
	list := make([]Producer, 0, len(ps.byID))
	for _, p := range ps.byID {
		list = append(list, *p)
	}
	return list
}

// SortByID sorts a list in place, and returns it.
func SortByID(list []Producer) []Producer {
	slices.SortFunc(list, func(a, b Producer) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// Load replaces the state by the contents of a snapshot.
func (ps *Producers) Load(list []Producer) {
	ps.Clear()
	for i := range list {
		p := list[i]
		if ps.byID[p.ID] != nil {
			continue
		}
		ps.add(&p)
		if p.TxnFirst >= 0 {
			ps.Open = append(ps.Open, OpenTxn{p.ID, p.TxnFirst})
		}
	}
	slices.SortFunc(ps.Open, func(a, b OpenTxn) int {
		return cmp.Or(cmp.Compare(a.FirstOffset, b.FirstOffset), cmp.Compare(a.ProducerID, b.ProducerID))
	})
}

// Unstable returns the first offset of the oldest transaction that is open, or whose marker is not
// below the high watermark. Readers of committed records must not see its records yet. The result
// is MaxInt64 if there is none.
func (ps *Producers) Unstable(highWatermark int64) int64 {
	i := 0
	for i < len(ps.Done) && ps.Done[i].LastOffset < highWatermark {
		i++
	}
	if i > 0 {
		ps.Done = append(ps.Done[:0], ps.Done[i:]...)
	}
	first := int64(math.MaxInt64)
	if len(ps.Open) > 0 {
		first = ps.Open[0].FirstOffset
	}
	for _, c := range ps.Done {
		first = min(first, c.FirstOffset)
	}
	return first
}

// Settled reports whether the markers of all finished transactions are below the high watermark.
func (ps *Producers) Settled(highWatermark int64) bool {
	return len(ps.Done) == 0 || ps.Done[len(ps.Done)-1].LastOffset < highWatermark
}
