package txn

import "github.com/millrace/millrace/wire"

// InitProducerID gives a producer its id and epoch, and so fences earlier producers with the same
// transactional id. An open transaction is aborted first. Until that is complete, the client gets
// CONCURRENT_TRANSACTIONS and repeats the request.
func (s *Shard) InitProducerID(now int64, r *InitRequest) ProducerResponse {
	t := s.ids[r.TransactionalID]
	code := s.checkInit(t, r)
	isTakeover := t != nil && (r.ProducerID == -1 || (t.state == Ongoing && r.ProducerEpoch != t.producerEpoch))
	switch {
	case code != wire.None:
	case t == nil:
		t, code = s.newProducer(r.TransactionalID)
	case t.state == Ongoing:
		if code = s.fence(now, t); code == wire.None {
			code = wire.ConcurrentTransactions
			if isTakeover {
				s.noteFenced(t, ", whose open transaction is aborted")
			}
		}
	default:
		code = s.nextProducer(t, r)
	}
	if code != wire.None {
		return refused(code)
	}
	if isTakeover && !t.isFenced {
		s.noteFenced(t, "")
	}
	t.isFenced = false
	t.client = s.options.Sender().Client
	t.timeoutMs = r.TimeoutMs
	t.startedAt = -1
	t.partitions = nil
	s.enter(now, t, Empty)
	return ProducerResponse{wire.None, t.producerID, t.producerEpoch}
}

// checkInit returns the error of a request that changes nothing.
func (s *Shard) checkInit(t *transaction, r *InitRequest) wire.Code {
	switch {
	case (r.ProducerID == -1) != (r.ProducerEpoch == -1), r.TransactionalID == "", len(r.TransactionalID) > maxID:
		return wire.InvalidRequest
	case r.TwoPhaseCommit:
		return wire.TransactionalIDAuthorizationFailed
	case r.KeepPrepared:
		return wire.UnsupportedVersion
	case r.TimeoutMs <= 0 || r.TimeoutMs > s.options.MaxTimeoutMs:
		return wire.InvalidTransactionTimeout
	case t == nil:
		return wire.None
	case t.state.prepared():
		return wire.ConcurrentTransactions
	case r.ProducerID != -1 && r.ProducerID != t.producerID && !(r.ProducerID == t.previousID && r.ProducerEpoch >= lastClientEpoch):
		return fencedCode(r.Version >= 4)
	}
	return wire.None
}

// newProducer creates a transactional id.
func (s *Shard) newProducer(id string) (*transaction, wire.Code) {
	if !s.memory.FitsNew(idBytes(id)) {
		s.noteLimit(id, s.options.Sender().Client, "a new id")
		return nil, wire.CoordinatorNotAvailable
	}
	producerID, ok := s.options.NewProducerID()
	if !ok {
		return nil, wire.CoordinatorLoadInProgress
	}
	t := s.create(id)
	t.producerID = producerID
	t.previousID = producerID
	t.producerEpoch = 0
	return t, wire.None
}

// nextProducer raises the epoch of a transactional id without an open transaction.
func (s *Shard) nextProducer(t *transaction, r *InitRequest) wire.Code {
	if r.ProducerID == -1 { // a new client
		code := s.raiseEpoch(t)
		if code == wire.None {
			t.lastEpoch = -1 // the fenced producer must not get the new epoch by a repetition
		}
		return code
	}
	switch r.ProducerEpoch {
	case t.producerEpoch:
		return s.raiseEpoch(t)
	case t.lastEpoch: // the response to the same request was lost; the producer gets it again
		return wire.None
	}
	return fencedCode(r.Version >= 4)
}

// raiseEpoch takes a new producer id when the epochs are used up.
func (s *Shard) raiseEpoch(t *transaction) wire.Code {
	next, epoch := t.producerID, t.producerEpoch+1
	if t.producerEpoch >= lastClientEpoch {
		id, ok := s.options.NewProducerID()
		if !ok {
			return wire.CoordinatorLoadInProgress
		}
		next, epoch = id, 0
	}
	t.previousID, t.producerID = t.producerID, next
	t.lastEpoch, t.producerEpoch = t.producerEpoch, epoch
	return wire.None
}
