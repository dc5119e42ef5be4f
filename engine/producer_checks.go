package engine

import (
	"fmt"
	"math"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// producerExpiry is the default of Kafka's producer.id.expiration.ms.
const producerExpiry = 24 * 60 * 60 * 1000

// ErrTooManyProducers means that a new producer is refused until others may be evicted. Clients get
// the code THROTTLING_QUOTA_EXCEEDED, which is retriable.
var ErrTooManyProducers = fmt.Errorf("engine: too many producers have written within five minutes: %w", wire.ThrottlingQuotaExceeded)

// ErrCopiedTransaction means that a transaction which a cluster link has copied is still open under
// the ID of the producer. Clients get a retriable code, because a failover aborts such transactions.
var ErrCopiedTransaction = fmt.Errorf("engine: a copied transaction with this producer ID is open: %w", wire.NotEnoughReplicas)

// ProducerCounts returns the number of producers that the open logs remember. Since the start, the
// limits have evicted and refused the other two numbers.
func (d *Dir) ProducerCounts() (remembered, evicted, refused int64) {
	return d.producers.Remembered.Load(), d.producers.Evicted.Load(), d.producers.Refused.Load()
}

// checkBatch decides whether a batch of a client may be appended. For a repetition of a remembered
// batch it returns the original. It changes nothing. The batch must have a producer ID.
func checkBatch(ps *logstate.Producers, b record.Batch, c Checks, vs *txnState, leaderEpoch int32) (original logstate.PastBatch, duplicate bool, err error) {
	p := ps.Find(b.ProducerID())
	if p.HasCopiedTxn() {
		return logstate.PastBatch{}, false, ErrCopiedTransaction
	}
	epoch := b.ProducerEpoch()
	if b.Control() {
		m, err := record.ParseControl(b)
		if err != nil {
			return logstate.PastBatch{}, false, nil // another kind of control batch, which ends no transaction
		}
		return logstate.PastBatch{}, false, checkMarker(p, &Marker{Marker: m})
	}
	first := b.BaseSequence()
	if p != nil && !c.Coordinator {
		if original, ok := p.Duplicate(epoch, first, b.LastSequence()); ok {
			return original, true, nil
		}
	}
	if b.Transactional() {
		if err := checkTxn(p, b.ProducerID(), epoch, c, vs, leaderEpoch); err != nil {
			return logstate.PastBatch{}, false, err
		}
	}
	if p != nil && epoch < p.Epoch {
		return logstate.PastBatch{}, false, wire.InvalidProducerEpoch
	}
	if !c.Coordinator {
		if err := vs.checkSequence(p, b, leaderEpoch); err != nil {
			return logstate.PastBatch{}, false, err
		}
		if !hasNextSequence(p, epoch, first) {
			return logstate.PastBatch{}, false, wire.OutOfOrderSequenceNumber
		}
	}
	if p != nil && p.TxnFirst >= 0 && !b.Transactional() {
		return logstate.PastBatch{}, false, wire.InvalidTxnState
	}
	return logstate.PastBatch{}, false, nil
}

// checkTxn decides whether a producer may append a batch of a transaction, apart from its sequence.
func checkTxn(p *logstate.Producer, id int64, epoch int16, c Checks, vs *txnState, leaderEpoch int32) error {
	switch {
	case p != nil && epoch < p.Epoch:
		return wire.InvalidProducerEpoch
	case p != nil && p.TxnFirst >= 0 && epoch == p.Epoch:
		if c.Coordinator && p.TxnGuard != 0 && c.Guard != Guard(p.TxnGuard) {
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

// hasNextSequence reports whether a batch has the next sequence of its producer.
func hasNextSequence(p *logstate.Producer, epoch int16, first int32) bool {
	if p == nil {
		// The state has expired, or the records were deleted. The producer may begin with any
		// sequence.
		return true
	}
	if last, ok := p.Last(); ok && epoch == p.Epoch {
		return first == record.AddSequence(last.LastSequence, 1)
	}
	return first == 0 // also if only a marker began this epoch
}

// checkMarker decides whether the coordinator may end a transaction of p, which is nil for an
// unknown producer. With an epoch for each transaction, a marker with the current epoch is late: it
// would end the next transaction. But if no transaction is open, it is the repetition of a marker
// whose response was lost. The last epoch is used for several markers.
func checkMarker(p *logstate.Producer, m *Marker) error {
	switch {
	case p == nil, p.HasCopiedTxn(): // the epochs of another cluster fence no marker
		return nil
	case m.ProducerEpoch < p.Epoch,
		m.Version >= 2 && m.ProducerEpoch == p.Epoch && p.TxnFirst >= 0 && m.ProducerEpoch != math.MaxInt16:
		return wire.InvalidProducerEpoch
	case m.CoordinatorEpoch < p.CoordinatorEpoch:
		return wire.TransactionCoordinatorFenced
	}
	return nil
}

// repeated reports whether the marker was written before. The first one with an epoch for each
// transaction raises the epoch of p.
func (m *Marker) repeated(p *logstate.Producer) bool {
	return p != nil && m.Version >= 2 && m.ProducerEpoch == p.Epoch && p.TxnFirst < 0 && m.ProducerEpoch != math.MaxInt16
}
