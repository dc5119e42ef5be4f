package txn

import (
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// End commits or aborts the transaction of a producer. From version 5 on, the response has the
// producer id and epoch for the next transaction.
func (s *Shard) End(now int64, r *EndRequest) ProducerResponse {
	t := s.ids[r.TransactionalID]
	code := wire.None
	switch {
	case r.TransactionalID == "":
		code = wire.InvalidRequest
	case t == nil:
		code = wire.InvalidProducerIDMapping
	case r.Version >= 5:
		return s.endWithNextEpoch(now, t, r)
	case t.producerID != r.ProducerID:
		code = wire.InvalidProducerIDMapping
	case t.producerEpoch != r.ProducerEpoch:
		code = fencedCode(r.Version >= 2)
	case t.state.prepared():
		code = wire.ConcurrentTransactions
	case t.state == Ongoing:
		code = s.prepare(now, t, r.Commit, 0)
	case t.state != complete(r.Commit):
		code = wire.InvalidTxnState
	}
	return refused(code)
}

// complete returns the last state of a committed or aborted transaction.
func complete(commit bool) State {
	if commit {
		return CompleteCommit
	}
	return CompleteAbort
}

// endWithNextEpoch is End from version 5 on. Each transaction has its own epoch, so the epoch tells
// a repeated request from the end of the next transaction.
func (s *Shard) endWithNextEpoch(now int64, t *transaction, r *EndRequest) ProducerResponse {
	// This check is the first: a client that aborts right after a commit has the epoch that the
	// commit has given it, which is not valid before the commit is complete (KAFKA-18464).
	if t.state.prepared() {
		return refused(wire.ConcurrentTransactions)
	}
	raised := r.ProducerID == t.producerID && int(r.ProducerEpoch)+1 == int(t.producerEpoch)
	replaced := r.ProducerID == t.previousID && r.ProducerID != t.producerID && r.ProducerEpoch == lastClientEpoch && t.producerEpoch == 0
	code := wire.None
	switch {
	case r.ProducerID != t.producerID && !replaced:
		code = wire.InvalidProducerIDMapping
	case (raised || replaced) && t.endedWithEpoch():
		switch {
		case t.state == complete(r.Commit): // the response was lost, and the client gets it again
		case r.Commit:
			// The coordinator has aborted the transaction, as after its timeout. Kafka Streams recovers from
			// this code, while INVALID_TXN_STATE would end its thread (KAFKA-20785).
			code = wire.ProducerFenced
		default:
			code = wire.InvalidTxnState
		}
	case r.ProducerEpoch != t.producerEpoch:
		code = wire.ProducerFenced
	case r.Commit && t.state != Ongoing:
		code = wire.InvalidTxnState
	default: // an abort without a transaction raises the epoch
		code = s.prepare(now, t, r.Commit, epochPerTransaction)
	}
	switch {
	case code != wire.None:
		return refused(code)
	case t.nextID != -1:
		return ProducerResponse{wire.None, t.nextID, 0}
	}
	return ProducerResponse{wire.None, t.producerID, t.producerEpoch}
}

// endedWithEpoch reports whether the end of the last transaction has raised the epoch. If not, the
// epoch before the current one belongs to a producer that was fenced. Kafka 4.4 tells such a
// producer that its transaction was committed, when another one has committed.
func (t *transaction) endedWithEpoch() bool {
	return (t.state == CompleteCommit || t.state == CompleteAbort) && t.version >= epochPerTransaction
}

// fence aborts an open transaction against the will of its producer, which can no longer use its
// epoch.
func (s *Shard) fence(now int64, t *transaction) wire.Code {
	if version := s.options.Version(); version >= epochPerTransaction {
		return s.prepare(now, t, false, version)
	}
	t.producerEpoch, t.lastEpoch = min(t.producerEpoch, lastClientEpoch)+1, -1
	return s.prepare(now, t, false, 0)
}

// prepare decides the outcome of a transaction and begins to write its markers. From version 2 on
// it raises the epoch. When the epochs of a producer id are used up, it also takes a new id, which
// becomes valid when the transaction is complete.
func (s *Shard) prepare(now int64, t *transaction, commit bool, version int16) wire.Code {
	if version >= epochPerTransaction {
		if t.producerEpoch >= lastClientEpoch {
			id, ok := s.options.NewProducerID()
			if !ok {
				return wire.CoordinatorLoadInProgress
			}
			t.nextID = id
		}
		t.lastEpoch = t.producerEpoch
		t.producerEpoch = int16(min(int(t.producerEpoch)+1, math.MaxInt16))
	}
	if t.state != Ongoing {
		t.startedAt, t.partitions = s.wall(now), partitions{}
	}
	t.previousID, t.version = t.producerID, version
	if commit {
		s.enter(now, t, PrepareCommit)
	} else {
		s.enter(now, t, PrepareAbort)
	}
	s.writeMarkers(now, t)
	return wire.None
}

// finish ends a transaction when all its markers are written.
func (s *Shard) finish(now int64, t *transaction) {
	t.writing = nil
	t.previousID = t.producerID
	if t.nextID != -1 {
		t.producerID = t.nextID
		t.producerEpoch = 0
		t.nextID = -1
	}
	t.partitions = partitions{}
	s.enter(now, t, complete(t.state == PrepareCommit))
	s.completed(now, t)
}

// AbortTimedOut aborts transactions that are open for longer than their time-out, and fences their
// producers. Call it every transaction.abort.timed.out.transaction.cleanup.interval.ms.
func (s *Shard) AbortTimedOut(now int64) {
	for _, t := range sorted(s.ongoing, func(t *transaction) bool { return now-t.began > int64(t.timeoutMs) }) {
		if s.fence(now, t) == wire.None { // without a free producer id, the next call tries again
			s.noteTimeout(t)
		}
	}
}

// Expire removes transactional ids that were not used for a long time. Call it every
// transaction.remove.expired.transaction.cleanup.interval.ms.
func (s *Shard) Expire(now int64) {
	for next := s.ExpireFrom(now, ""); next != ""; {
		next = s.ExpireFrom(now, next)
	}
}

// ExpireFrom is one step of Expire, with the same from and next as ListFrom.
func (s *Shard) ExpireFrom(now int64, from string) (next string) {
	wall := s.expiryTime(now)
	return s.walk(from, func(t *transaction) {
		if t.state != Ongoing && !t.state.prepared() && wall-t.updatedAt >= s.options.IDExpirationMs {
			s.emit(appendKey(nil, t.id), nil)
			s.drop(t)
		}
	})
}

// idsPerStep is the number of transactional ids that one step of a walk visits.
const idsPerStep = 64

// walk is one step of a walk over all transactional ids, in their order.
func (s *Shard) walk(from string, visit func(t *transaction)) (next string) {
	return s.order.Walk(from, idsPerStep, func(id string) int {
		visit(s.ids[id])
		return 1
	})
}

// sorted returns the selected transactions, sorted by id.
func sorted(ids map[string]*transaction, selects func(*transaction) bool) []*transaction {
	var ts []*transaction
	for _, t := range ids {
		if selects(t) {
			ts = append(ts, t)
		}
	}
	slices.SortFunc(ts, func(a, b *transaction) int { return strings.Compare(a.id, b.id) })
	return ts
}
