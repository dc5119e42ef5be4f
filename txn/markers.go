package txn

import (
	"github.com/millrace/millrace/internal/base/schedule"
	"github.com/millrace/millrace/wire"
)

// Marker tells partitions the outcome of a transaction (WriteTxnMarkers). The caller adds the
// leader epoch of the shard's partition as coordinator epoch, writes the marker through the leader
// of each partition, and reports each result once to MarkerWritten.
type Marker struct {
	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Commit          bool
	// Version is the transaction.version of the marker. From 2 on, partitions accept it only with
	// an epoch above that of the transaction's records (KIP-1228).
	Version    int16
	Partitions []Partition

	of      *writing
	results []bool // flag for each partition: the result was reported
}

// Partition is a partition of a topic.
type Partition struct {
	Topic     string
	Partition int32
}

// Times between two attempts to write the markers of a transaction. They double with each attempt.
const (
	firstRetryMs = 20
	lastRetryMs  = 1000
)

// writing is the state of the markers of one transaction.
type writing struct {
	of      *transaction
	missing int         // partitions without a marker
	failed  []Partition // partitions without a marker that are tried again when retry is due
	pause   int64       // ms until retry is due
	retry   schedule.Timer[*writing]
}

// writeMarkers begins to write the markers of a transaction.
func (s *Shard) writeMarkers(now int64, t *transaction) {
	t.writing = &writing{of: t, missing: t.partitions.count(), pause: firstRetryMs}
	t.writing.retry.Owner = t.writing
	if t.writing.missing == 0 {
		s.finish(now, t)
		return
	}
	ps := make([]Partition, 0, t.writing.missing)
	for _, topic := range t.partitions {
		for _, p := range topic.Partitions {
			ps = append(ps, Partition{topic.Topic, p})
		}
	}
	s.offer(t.writing, ps)
}

func (s *Shard) offer(w *writing, ps []Partition) {
	t := w.of
	s.markers = append(s.markers, &Marker{TransactionalID: t.id, ProducerID: t.producerID, ProducerEpoch: t.producerEpoch,
		Commit: t.state == PrepareCommit, Version: t.version, Partitions: ps, of: w, results: make([]bool, len(ps))})
}

// TakeMarkers returns the markers to write since the last call. The caller writes them when the
// records that were emitted before are durable.
func (s *Shard) TakeMarkers() []*Marker {
	ms := s.markers
	s.markers = nil
	return ms
}

// MarkerWritten reports the result for m.Partitions[i]. None means that the marker is on all
// in-sync replicas, and for __consumer_offsets that the offsets of the transaction are valid. If
// the topic was deleted, report None, too. After other results the shard offers the marker again.
func (s *Shard) MarkerWritten(now int64, m *Marker, i int, code wire.Code) {
	w := m.of
	if w.of.writing != w || m.results[i] {
		return
	}
	m.results[i] = true
	// The read-only copy of a cluster link refuses markers for good. It has refused the records, too,
	// so there is nothing to abort. A commit is never dropped, because a deposed leader may not know
	// that the topic was taken over.
	if code == wire.PolicyViolation && !m.Commit {
		code = wire.None
	}
	switch code {
	case wire.None,
		wire.InvalidProducerEpoch,                                 // a later marker has ended the transaction there
		wire.UnsupportedForMessageFormat, wire.UnsupportedVersion: // the partition cannot have transactions
		if w.missing--; w.missing == 0 {
			s.finish(now, w.of)
		}
		return
	}
	// Every other error may pass, even TRANSACTION_COORDINATOR_FENCED. If another broker is the
	// coordinator now, the caller drops this shard.
	w.failed = append(w.failed, m.Partitions[i])
	if !w.retry.Planned() {
		s.retries.Plan(&w.retry, now+w.pause)
		w.pause = min(2*w.pause, lastRetryMs)
	}
}

// Deadline returns the time at which Advance has work, or -1.
func (s *Shard) Deadline() int64 {
	at := s.retries.Deadline()
	if len(s.waiters) > 0 && (at < 0 || s.waiters[0].until < at) {
		at = s.waiters[0].until
	}
	return at
}

// Advance offers the markers again whose last attempt has failed some time ago. It also calls the
// funcs of WhenComplete whose time is over.
func (s *Shard) Advance(now int64) {
	s.giveUp(now)
	for x := s.retries.Next(now); x != nil; x = s.retries.Next(now) {
		w := x.Owner
		ps := w.failed
		w.failed = nil
		s.offer(w, ps)
	}
}
