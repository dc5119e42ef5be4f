package coord

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// maxTransactionBytes limits the transactional ids in all shards. Copies of partitions that other
// brokers lead may use the rest.
const maxTransactionBytes = 256 << 20

// TransactionOptions are the settings of the transaction coordinator.
type TransactionOptions struct {
	Options
	Txn txn.Options

	AbortMs  int64 // time between two searches for transactions that have timed out; 0: 10,000
	ExpireMs int64 // time between two searches for expired transactional ids; 0: 3,600,000

	// Write writes markers to the partitions of their transactions. epoch is the leader epoch of
	// the partition of __transaction_state. written is called for each partition of each marker,
	// on any goroutine. Write must not block.
	Write func(ms []*txn.Marker, epoch int32, written func([]Written))
}

// Written is the result of a marker in m.Partitions[Index].
type Written struct {
	Marker *txn.Marker
	Index  int
	Code   wire.Code
}

// Transactions is this broker's part of the transaction coordinator, which keeps transactional ids
// in __transaction_state.
type Transactions struct {
	coordinator[txn.Shard]
	// Ends delays the requests that end transactions while a backup has paused them.
	Ends    Gate
	options TransactionOptions
	ids     atomic.Int64 // number of transactional ids in all active shards
}

// Len returns the number of transactional ids that this broker coordinates.
func (t *Transactions) Len() int { return int(t.ids.Load()) }

// NewTransactions returns Transactions without shards. A shard starts when it is first used, or by
// Load.
func NewTransactions(o TransactionOptions) *Transactions {
	o.AbortMs = cmp.Or(o.AbortMs, 10_000)
	o.ExpireMs = cmp.Or(o.ExpireMs, 3_600_000)
	if o.Txn.Memory == nil {
		o.Txn.Memory = &txn.Memory{Max: maxTransactionBytes}
	}
	o.Txn.Wall, o.Txn.MayExpire = o.Wall, o.MayExpire
	t := &Transactions{options: o}
	t.init(meta.TransactionsTopic, t, o.Options)
	return t
}

// TxnTask is NewTask for this coordinator. It makes a small request Quick.
func TxnTask(bytes int, decide func(s *txn.Shard, now int64), respond func(code wire.Code)) *Task[txn.Shard] {
	task := NewTask(bytes, decide, respond)
	task.Quick = bytes <= QuickBytes
	return task
}

// SubmitAfterPending submits a request that may arrive while the producer's last transaction is still
// ending. The request waits for that end for at most patience. Otherwise the client would have to
// repeat the request after each transaction.
func (t *Transactions) SubmitAfterPending(id string, bytes int, patience time.Duration, decide func(s *txn.Shard, now int64) wire.Code,
	respond func(code wire.Code)) {
	t.SubmitAfterPendingFrom(nil, id, bytes, patience, decide, respond)
}

// SubmitAfterPendingFrom is SubmitAfterPending for a request whose client may appear in events.
func (t *Transactions) SubmitAfterPendingFrom(client *events.Client, id string, bytes int, patience time.Duration,
	decide func(s *txn.Shard, now int64) wire.Code, respond func(code wire.Code)) {
	result := wire.None
	task := TxnTask(bytes, nil, func(code wire.Code) {
		respond(cmp.Or(code, result))
	})
	task.Decide = func(s *txn.Shard, now int64) {
		if result = decide(s, now); result != wire.ConcurrentTransactions {
			task.Ready()
			return
		}
		s.WhenComplete(now, id, now+patience.Milliseconds(), func(now int64) {
			task.shard.as(task.Sender, func() { result = decide(s, now) })
			task.Ready()
		})
	}
	t.Submit(id, task.From(client))
}

func (t *Transactions) taken(part int) bool {
	m := t.options.Txn.Memory
	return m.Used()+m.Copies() > m.Max/part
}

func (t *Transactions) copies() int { return t.options.Txn.Memory.Copies() }

func (t *Transactions) newState(s *shard) state {
	o := t.options.Txn
	o.OnEvent, o.Sender = s.keepEvent, s.currentSender
	return &txnState{Shard: txn.New(o), all: t, options: &t.options, shard: s}
}

// txnState is a txn.Shard that looks for old transactions and ids from time to time, and has its
// markers written.
type txnState struct {
	*txn.Shard
	all               *Transactions
	ids               int // part of all.ids
	options           *TransactionOptions
	shard             *shard
	abortAt, expireAt int64
	expiring          bool // a search for expired ids is in progress

	written struct {
		sync.Mutex
		list []Written // results that the shard has not seen yet
	}
}

func (s *txnState) Loaded(now int64) {
	s.abortAt, s.expireAt = deadline.After(now, s.options.AbortMs), deadline.After(now, s.options.ExpireMs)
	s.Shard.Loaded(now)
}

// Deadline ignores the searches of a shard without transactional ids. Most shards of a small cluster
// have none, and must not wake up for nothing.
func (s *txnState) Deadline() int64 {
	if s.Len() == 0 {
		return s.Shard.Deadline()
	}
	if at := s.Shard.Deadline(); at >= 0 {
		return min(at, s.abortAt, s.expireAt)
	}
	return min(s.abortAt, s.expireAt)
}

func (s *txnState) Advance(now int64) {
	s.Shard.Advance(now)
	if s.abortAt <= now {
		s.abortAt = deadline.After(now, s.options.AbortMs)
		s.AbortTimedOut(now)
	}
	if s.expireAt <= now {
		s.expireAt = deadline.After(now, s.options.ExpireMs)
		if !s.expiring {
			s.expiring = true
			s.shard.beginSteps(NewWalk(s.expireFrom, noResponse).asJob())
		}
	}
}

// expireFrom is a step of the search for expired transactional ids.
func (s *txnState) expireFrom(_ *txn.Shard, now int64, from string) (next string) {
	next = s.ExpireFrom(now, from)
	s.expiring = next != ""
	return next
}

// isLarge reports whether the transaction has many partitions. Each of its records has them all.
func (s *txnState) isLarge(id string) bool {
	partitions := 0
	for _, t := range s.Describe(id).Topics {
		partitions += len(t.Partitions)
		if partitions > guestItems {
			return true
		}
	}
	return false
}

func (s *txnState) Release() {
	s.all.ids.Add(int64(-s.ids))
	s.Shard.Release()
}

func (s *txnState) replay(_ int64, key, value []byte) error { return s.Replay(key, value) }

// endTransaction does nothing, because nobody writes markers into __transaction_state.
func (s *txnState) endTransaction(int64, bool) {}

func (s *txnState) machine() any { return s.Shard }

// emit sends markers like responses: when the records that were emitted before are durable. If they
// are lost, the next coordinator decides about the transaction.
func (s *txnState) emit(r *round) {
	s.shard.memory.set(s.Bytes(), 0)
	if n := s.Len(); n != s.ids {
		s.all.ids.Add(int64(n - s.ids))
		s.ids = n
	}
	for _, x := range s.TakeRecords() {
		r.add(keyValue{Key: x.Key, Value: x.Value})
	}
	if ms := s.TakeMarkers(); len(ms) > 0 {
		epoch := s.shard.epoch
		partitions := 0
		for _, m := range ms {
			partitions += len(m.Partitions)
		}
		r.afterDurable(partitions <= guestItems, func(code wire.Code) {
			if code == wire.None {
				s.options.Write(ms, epoch, s.markersWritten)
			}
		})
	}
}

// markersWritten passes the results of markers to the shard. One task carries all results that have
// arrived since the last one. The shard may have been loaded again since the markers left it.
func (s *txnState) markersWritten(results []Written) {
	s.written.Lock()
	first := len(s.written.list) == 0
	s.written.list = append(s.written.list, results...)
	s.written.Unlock()
	if !first {
		return
	}
	t := &Task[txn.Shard]{Respond: noResponse, Quick: len(results) <= guestItems}
	t.Decide = func(now *txn.Shard, at int64) {
		s.written.Lock()
		list := s.written.list
		s.written.list = nil
		s.written.Unlock()
		if now == s.Shard {
			for _, w := range list {
				s.MarkerWritten(at, w.Marker, w.Index, w.Code)
			}
		}
		t.Ready()
	}
	s.shard.putOwn(t.asJob())
}
