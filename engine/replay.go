package engine

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/wire/record"
)

// Replay derives leader epochs, producers and transactions from the batches of a log. Tools use it
// to check the small files of a partition, which are only caches of this state, and to write them
// again.
type Replay struct {
	o    opened
	from int64 // offset of the first batch; the state before it is unknown
	any  bool
	lost bool // there were too many open transactions to follow
}

// Limits of a Replay, whatever the files contain. Above the first one it forgets the producers that
// were silent for the longest time. Above the second one it knows nothing about producers any more.
const (
	replayedProducers = 200_000
	replayedTxns      = 4096
)

// Apply processes the next batch, which has passed CheckHeader. If the batch has aborted a
// transaction, Apply returns that transaction.
func (r *Replay) Apply(b record.Batch) (aborted index.Aborted, ended bool) {
	if !r.any {
		r.any, r.from = true, b.BaseOffset()
		r.o.producers.SetLimits(replayedProducers/logstate.LogProducersFactor, nil, 0)
	}
	r.o.epochs.Assign(b.LeaderEpoch(), b.BaseOffset())
	if r.lost {
		return index.Aborted{}, false
	}
	done, ended := r.o.producers.Apply(b)
	// Finished transactions wait for a high watermark, and a Replay has none.
	r.o.producers.Done = r.o.producers.Done[:0]
	if len(r.o.producers.Open) > replayedTxns {
		r.o.producers.Clear()
		r.lost = true
	}
	return abortedEntry(done), ended && done.Aborted
}

// Abort returns the marker of an aborted transaction that is only in the transaction index. Without
// a marker, readers would treat all later records of that producer as aborted. The batches may show
// another begin of the transaction: an earlier one if the marker of the transaction before it is
// lost, a later one if its first records are lost. ok is false if there were too many open
// transactions.
func (r *Replay) Abort(a index.Aborted) (b record.Batch, ok bool) {
	return r.marker(a.ProducerID, false), !r.lost
}

// Commit returns a marker for the transaction that the producer of a had open before a began. It
// was committed, because the transaction index has all aborted ones, but its marker is lost. after
// is the offset of its last record. ok is false if there is no such transaction.
func (r *Replay) Commit(a index.Aborted) (b record.Batch, after int64, ok bool) {
	p := r.o.producers.Find(a.ProducerID)
	if p == nil || p.TxnFirst < 0 || p.TxnFirst >= a.FirstOffset {
		return nil, 0, false
	}
	after = p.TxnFirst
	if last, ok := p.Last(); ok {
		after = last.LastOffset
	}
	return r.marker(a.ProducerID, true), after, true
}

func (r *Replay) marker(producer int64, commit bool) record.Batch {
	m := record.Marker{Commit: commit, ProducerID: producer, Timestamp: record.NoTimestamp}
	if p := r.o.producers.Find(producer); p != nil {
		m.ProducerEpoch = p.Epoch
		m.CoordinatorEpoch = max(0, p.CoordinatorEpoch)
		m.Timestamp = p.LastTimestamp
	}
	_, b := record.AppendControl(nil, m)
	return b
}

// ProducerEpoch returns the epoch of a producer, or -1 if the producer is unknown.
func (r *Replay) ProducerEpoch(id int64) int16 {
	if p := r.o.producers.Find(id); p != nil {
		return p.Epoch
	}
	return -1
}

// Lost reports whether the log had too many open transactions. Then nothing is known about
// producers and transactions.
func (r *Replay) Lost() bool { return r.lost }

// Open returns the first offsets of the unfinished transactions, in ascending order.
func (r *Replay) Open() (list []int64) {
	for _, t := range r.o.producers.Open {
		list = append(list, t.FirstOffset)
	}
	return list
}

// OpenTransactions is Open with the producer of each transaction.
func (r *Replay) OpenTransactions() (list []AbortedTxn) {
	for _, t := range r.o.producers.Open {
		list = append(list, AbortedTxn(t))
	}
	return list
}

// Epochs returns the contents of leader-epoch-checkpoint.
func (r *Replay) Epochs() []byte { return r.o.epochs.Append(nil) }

// Snapshot returns the contents of Kafka's producer snapshot at this point, or nil if there are no
// producers.
func (r *Replay) Snapshot() []byte {
	list := r.o.producers.Sorted()
	if len(list) == 0 {
		return nil
	}
	return logstate.AppendSnapshot(nil, list)
}

// CheckSnapshot compares a file of producers with the state at this point. The name tells whether
// the file is Kafka's or ours. With shallow it only checks the checksum and the format. A producer
// may be missing on one side, because it has expired or wrote before the log began.
func (r *Replay) CheckSnapshot(name string, content []byte, shallow bool) error {
	list, err := parseNamed(name, content)
	if err != nil || shallow {
		return err
	}
	for i := range list {
		p := &list[i]
		mine := r.o.producers.Find(p.ID)
		theirs, ok := p.Last()
		if mine == nil || !ok || theirs.LastOffset < r.from {
			continue
		}
		if last, ok := mine.Last(); !ok || last.LastOffset != theirs.LastOffset || last.LastSequence != theirs.LastSequence || mine.Epoch != p.Epoch {
			return fmt.Errorf("producer %d is at epoch %d, sequence %d, offset %d there; in the log at epoch %d, sequence %d, offset %d", p.ID,
				p.Epoch, theirs.LastSequence, theirs.LastOffset, mine.Epoch, last.LastSequence, last.LastOffset)
		}
	}
	return nil
}

// Load replaces the state by the contents of such a file, as a broker does at its start. If batches
// are lost, the file may know more than the remaining ones.
func (r *Replay) Load(name string, content []byte) {
	if list, err := parseNamed(name, content); err == nil && !r.lost {
		r.o.producers.Load(list)
	}
}

func parseNamed(name string, content []byte) (list []logstate.Producer, err error) {
	if strings.HasSuffix(name, producersSuffix) {
		_, list, err = logstate.ParseProducers(content)
		return list, err
	}
	return logstate.ParseSnapshot(content)
}

// Epochs is the contents of a leader-epoch-checkpoint.
type Epochs struct{ e logstate.Epochs }

// ParseEpochs reads a leader-epoch-checkpoint.
func ParseEpochs(content []byte) (Epochs, error) {
	e, err := logstate.ParseEpochs(content)
	return Epochs{e}, err
}

// At returns the leader epoch of the record at offset, or -1 below the first line of the
// checkpoint.
func (e Epochs) At(offset int64) int32 { return e.e.At(offset) }

// Latest returns the newest epoch, or -1 for an empty checkpoint.
func (e Epochs) Latest() int32 { return e.e.Latest() }

// Producer is the state of a producer in a log or in a snapshot.
type Producer struct {
	ID               int64
	Epoch            int16
	CoordinatorEpoch int32
	LastTimestamp    int64
	TxnFirst         int64 // first offset of the open transaction; -1: none
	Last             bool  // the following fields are known; they describe the last batch
	FirstSequence    int32
	LastSequence     int32
	LastOffset       int64
	OffsetDelta      int32
	Timestamp        int64
}

// ParseSnapshot reads Kafka's producer snapshot.
func ParseSnapshot(content []byte) ([]Producer, error) {
	list, err := logstate.ParseSnapshot(content)
	return exportProducers(list), err
}

func exportProducers(list []logstate.Producer) []Producer {
	out := make([]Producer, 0, len(list))
	for i := range list {
		p := &list[i]
		b, ok := p.Last()
		out = append(out, Producer{
			p.ID, p.Epoch, max(p.CoordinatorEpoch, -1), p.LastTimestamp, p.TxnFirst,
			ok, b.FirstSequence(), b.LastSequence, b.LastOffset, b.OffsetDelta, b.Timestamp,
		})
	}
	return out
}
