package coord

import (
	"errors"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// Offsets in transactions. A shard is the only writer of its partition, also of markers. It applies
// a marker to the offsets when it decides it, and reports it when it is durable. So an offset is
// valid in the coordinator before the transaction is complete (KAFKA-17507).
//
// The partition may refuse a batch or a marker because of the producer's epoch. The state of a
// shard cannot be undone, so the shard asks the partition before it decides. The result holds until
// the append, because a task waits while records or markers of its producers are not appended yet.

// errRefused means that the partition has refused what it had allowed before.
var errRefused = errors.New("coord: the partition has refused a transactional batch or a marker")

// CommitTransactional gives a task with a transactional commit to the shard of a partition. The
// producer is that of its group.CommitRequest, with the guard of the partition.
func (g *Groups) CommitTransactional(partition int32, t *Task[group.Shard], p *group.Producer) {
	decide := t.Decide
	t.producers = []int64{p.ID}
	t.Decide = func(s *group.Shard, now int64) {
		o := replica.AppendOptions{Guard: engine.Guard(p.Guard)}
		if err := t.shard.partition.CheckTransactional(p.ID, p.Epoch, o); err != nil {
			t.refuse(refusal(err, wire.CoordinatorNotAvailable))
			return
		}
		decide(s, now)
	}
	g.SubmitTo(partition, t)
}

// WriteMarkers ends transactions in a partition. done gets an error code for each marker, when the
// markers are durable and the offsets of committed transactions are valid. It is called once, on
// any goroutine, and must not block. There must be at least one marker.
func (g *Groups) WriteMarkers(partition int32, ms []engine.Marker, done func(codes []wire.Code)) {
	codes := make([]wire.Code, len(ms))
	var left atomic.Int64
	left.Store(int64((len(ms) + engine.MaxMarkers - 1) / engine.MaxMarkers))
	for from := 0; from < len(ms); from += engine.MaxMarkers {
		to := min(from+engine.MaxMarkers, len(ms))
		g.writeMarkers(partition, ms[from:to], codes[from:to], func() {
			if left.Add(-1) == 0 {
				done(codes)
			}
		})
	}
}

// writeMarkers is WriteMarkers for at most engine.MaxMarkers, which the partition can check together.
func (g *Groups) writeMarkers(partition int32, ms []engine.Marker, codes []wire.Code, done func()) {
	t := &Task[group.Shard]{Bytes: len(ms) * markerBytes}
	t.producers = make([]int64, len(ms))
	for i := range ms {
		t.producers[i] = ms[i].ProducerID
	}
	t.Decide = func(s *group.Shard, _ int64) {
		errs := make([]error, len(ms))
		if err := t.shard.partition.CheckMarkers(ms, errs); err != nil {
			t.refuse(wire.NotLeaderOrFollower)
			return
		}
		for i := range ms {
			if errs[i] != nil {
				codes[i] = refusal(errs[i], wire.NotLeaderOrFollower)
				continue
			}
			s.EndTransaction(ms[i].ProducerID, ms[i].Commit)
			t.shard.pending.add(keyValue{marker: &ms[i]})
		}
		t.Ready()
	}
	t.Respond = func(code wire.Code) {
		if code != wire.None {
			// The transaction coordinator repeats the markers. It does not know the codes with which
			// groups respond.
			for i := range codes {
				codes[i] = wire.NotLeaderOrFollower
			}
		}
		done()
	}
	g.SubmitTo(partition, t)
}

// markerBytes is the approximate size of a marker in the log and in memory.
const markerBytes = 128

// refusal returns the code with which the partition has refused a producer, or another code if the
// producer is not the reason.
func refusal(err error, other wire.Code) wire.Code {
	for _, code := range []wire.Code{wire.InvalidProducerEpoch, wire.InvalidTxnState, wire.TransactionCoordinatorFenced} {
		if errors.Is(err, code) {
			return code
		}
	}
	return other
}

// refuse ends a task inside Decide without a result. Respond gets the code.
func (t *job) refuse(code wire.Code) {
	t.refused = code
	t.Ready()
}

// mustWait reports whether a producer of the task has records that are not appended yet.
func (s *shard) mustWait(t *job) bool {
	for _, id := range t.producers {
		_, decided := s.pending.writers[id]
		if _, appending := s.inFlight.writers[id]; decided || appending {
			return true
		}
	}
	return false
}

// appendMarkers appends the next markers of the batch in progress, up to the next record. next is
// the first entry that follows them.
func (s *shard) appendMarkers() (next int, pending bool, err error) {
	r := &s.inFlight
	var ms []engine.Marker
	for next = r.next; next < len(r.records) && r.records[next].marker != nil && len(ms) < engine.MaxMarkers; next++ {
		ms = append(ms, *r.records[next].marker)
	}
	if s.partition.Log().LogEnd() != s.end {
		return next, false, errForeign
	}
	ack := &s.ack
	if next < len(r.records) {
		ack = nil
	}
	errs := make([]error, len(ms))
	pending, err = s.partition.AppendMarkers(ms, s.now, errs, ack)
	if err != nil {
		return next, pending, err
	}
	for _, err := range errs {
		if err != nil {
			return next, pending, errors.Join(errRefused, err)
		}
	}
	s.end += int64(len(ms))
	return next, pending, nil
}
