// Package txn decides for the transaction coordinator: producer ids and epochs of transactional
// ids, the partitions of their transactions, commit, abort and time-outs. It behaves like the
// coordinator of Kafka 4.4 and speaks both protocols. The version of each request selects the
// rules: EndTxn 5 and later raise the producer epoch with each transaction (KIP-890).
//
// A [Shard] holds all transactional ids of one partition of __transaction_state. It is pure. It
// gets the time and new producer ids from its caller. After each call, TakeRecords returns the
// records to append to that partition, and TakeMarkers the markers to write to the partitions of
// transactions. The caller holds each response and each marker back until the records that were
// emitted before it are durable. If the records cannot become durable, the caller drops the shard
// and replays the partition into a new one. Nothing is rolled back here.
//
// A transaction passes these states. Each arrow is a record:
//
//	Empty ──> Ongoing ──> PrepareCommit ──> CompleteCommit ──> Ongoing or Empty
//	               └────> PrepareAbort  ──> CompleteAbort  ──> Ongoing or Empty
//
// A Prepare record is the decision. From then on the outcome is certain, and the client has its
// response. Complete follows when all partitions have their marker. Between the two, requests of
// the producer get CONCURRENT_TRANSACTIONS, and the client repeats them.
//
// docs/design/coordinators.md describes the design as a whole.
package txn

import (
	"cmp"
	"math"
	"strings"

	"github.com/millrace/millrace/internal/base/budget"
	"github.com/millrace/millrace/internal/base/ordered"
	"github.com/millrace/millrace/internal/base/schedule"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// Options are the settings of a shard. The zero value has Kafka's defaults.
type Options struct {
	MaxTimeoutMs   int32 // longest time-out of a transaction; 0: 900,000
	IDExpirationMs int64 // how long an unused transactional id is kept; 0: 7 days
	// MaxRecordBytes limits the record of a transaction, and with it the number of its partitions.
	// 0: 1,048,460, which fits a batch of the default max.message.bytes.
	MaxRecordBytes int
	// Memory limits the transactional ids with their transactions. Shards may share it. nil: 256
	// MiB. Above the limit new ids are refused. Existing ones may use another quarter.
	Memory *Memory

	// Version returns the finalized transaction.version. It selects the protocol of transactions
	// that the broker aborts, and the version of the records. nil: 2.
	Version func() int16
	// NewProducerID returns a producer id that nobody has used. ok is false while the broker has
	// none. It is required.
	NewProducerID func() (id int64, ok bool)
	// Wall returns ms since 1970, for the records and the expiry of transactional ids. Time-outs use the
	// arguments called now, which should come from a monotonic clock. nil: now is used for both.
	Wall func() int64
	// MayExpire reports whether Wall can be trusted. If not, no id expires, and the time-outs of loaded
	// transactions begin anew. nil: it always can.
	MayExpire func() bool
	// OnEvent gets the time-outs of transactions and the fenced producers. Like a response, an
	// event is valid when the records that were emitted before it are durable. nil: events are
	// dropped.
	OnEvent func(Event)
	// Sender returns the origin of the request that the shard is deciding, for events. nil: it is
	// unknown.
	Sender func() Sender
}

func (o Options) withDefaults() Options {
	o.MaxTimeoutMs = cmp.Or(o.MaxTimeoutMs, 900000)
	o.IDExpirationMs = cmp.Or(o.IDExpirationMs, 7*24*60*60*1000)
	o.MaxRecordBytes = cmp.Or(o.MaxRecordBytes, 1048460)
	if o.Memory == nil {
		o.Memory = &Memory{Max: 256 << 20}
	}
	if o.Version == nil {
		o.Version = func() int16 { return epochPerTransaction }
	}
	if o.OnEvent == nil {
		o.OnEvent = func(Event) {}
	}
	if o.Sender == nil {
		o.Sender = func() Sender { return Sender{} }
	}
	return o
}

const (
	// epochPerTransaction is the transaction.version in which each commit and abort raises the
	// producer epoch.
	epochPerTransaction = 2
	// lastClientEpoch is the highest epoch that a client gets. The next one only fences it.
	lastClientEpoch = math.MaxInt16 - 1
	// maxID is the longest transactional id that the key of a record can hold.
	maxID = math.MaxInt16
)

// Shard holds all transactional ids of one partition of __transaction_state. One goroutine at a
// time may call it. now is in ms; see Options.Wall.
type Shard struct {
	options Options
	ids     map[string]*transaction
	order   ordered.Set             // the keys of ids
	ongoing map[string]*transaction // the ids in the state Ongoing
	records []Record
	markers []*Marker
	retries schedule.Queue[*writing] // retries of failed markers
	waiters []*waiter                // waiters, sorted by the end of their wait
	memory  budget.Account
}

// New returns an empty shard. Replay feeds it the records of its partition, and Loaded makes it
// active.
func New(o Options) *Shard {
	o = o.withDefaults()
	return &Shard{options: o, ids: map[string]*transaction{}, ongoing: map[string]*transaction{}, memory: newAccount(o.Memory)}
}

// Len returns the number of transactional ids.
func (s *Shard) Len() int { return len(s.ids) }

// TakeRecords returns the records that were emitted since the last call, in order. The caller owns
// them.
func (s *Shard) TakeRecords() []Record {
	rs := s.records
	s.records = nil
	return rs
}

// transaction is a transactional id with its current or last transaction.
type transaction struct {
	id string
	value
	// lastEpoch is the epoch that the producer had before the current one. A request with it may
	// be the repetition of a request whose response was lost. -1: no repetition is expected. It
	// is not in the records.
	lastEpoch int16
	// isFenced is set from the event that reports a fenced producer until another one gets an
	// epoch.
	isFenced bool
	client   *events.Client // sender of the last InitProducerId; nil after a replay

	writing *writing  // the markers that are not written yet, in a Prepare state
	waiters []*waiter // requests that wait for the end of the transaction
	bytes   int       // approximate memory
	began   int64     // startedAt of an open transaction, on the clock of now
}

// expiryTime is wall for a deletion by time. While the clock is not trusted it is 0, at which nothing
// has expired.
func (s *Shard) expiryTime(now int64) int64 {
	wall := s.wall(now)
	if s.options.MayExpire == nil || s.options.MayExpire() {
		return wall
	}
	return 0
}

// wall returns the time since 1970 at the moment now.
func (s *Shard) wall(now int64) int64 {
	if s.options.Wall == nil {
		return now
	}
	return s.options.Wall()
}

func (s *Shard) create(id string) *transaction {
	t := &transaction{id: strings.Clone(id), value: value{producerID: -1, previousID: -1, nextID: -1, producerEpoch: -1, startedAt: -1}, lastEpoch: -1}
	s.ids[t.id] = t
	s.order.Add(t.id)
	s.charge(t)
	return t
}

func (s *Shard) drop(t *transaction) {
	s.memory.Charge(-t.bytes)
	delete(s.ids, t.id)
	delete(s.ongoing, t.id)
	s.order.Delete(t.id)
}

// noteState updates the field ongoing after the state of a transaction has changed.
func (s *Shard) noteState(t *transaction) {
	if t.state == Ongoing {
		s.ongoing[t.id] = t
	} else {
		delete(s.ongoing, t.id)
	}
}

// charge updates the memory of a transaction that has changed.
func (s *Shard) charge(t *transaction) {
	bytes := idBytes(t.id) + t.partitions.memory()
	s.memory.Charge(bytes - t.bytes)
	t.bytes = bytes
}

// enter changes the state and emits the record of the transaction.
func (s *Shard) enter(now int64, t *transaction, to State) {
	t.state, t.updatedAt = to, s.wall(now)
	s.noteState(t)
	s.charge(t)
	s.emit(appendKey(nil, t.id), appendValue(nil, &t.value, s.recordVersion(&t.value)))
}

func (s *Shard) emit(key, value []byte) { s.records = append(s.records, Record{key, value}) }

// recordVersion returns the version in which a value is written. Version 0 is for clusters that
// have not finalized transaction.version 1. It has no place for some fields.
func (s *Shard) recordVersion(v *value) int16 {
	if s.options.Version() == 0 && v.version == 0 && v.nextID == -1 {
		return 0
	}
	return maxValueVersion
}

// fencedCode returns the code for a producer with an old epoch. Clients of older request versions
// do not know PRODUCER_FENCED.
func fencedCode(known bool) wire.Code {
	if known {
		return wire.ProducerFenced
	}
	return wire.InvalidProducerEpoch
}
