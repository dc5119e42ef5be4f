package migrate

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// A copy must never give out a producer id of its source. The new producer's batches would look
// like duplicates, and its markers would end the transactions of the other producer.
//
// The copy cannot know all those ids. Their batches may be deleted, no request returns the largest
// id of a cluster, and the source may give out more ids after the copy was made. So the ids of a
// copy grow with the clock, faster than a cluster gives out ids (meta.GrantProducerIDsAt).
//
// If the known ids are ahead of the clock, those of the copy begin far above them. Other copies
// add no such distance, because two restores of one backup would then begin at the same id.
const (
	producerIDDistance = meta.ProducerIDDistance
	// largestCountedID leaves room for the ids of the copy. Only a client that invents its id gets
	// above it.
	largestCountedID = math.MaxInt64 - 4*producerIDDistance
)

// FirstProducerID returns the first id that a copy gives out. known is the largest known id of the
// source.
func FirstProducerID(known int64, now time.Time) int64 {
	if known < producerIDAt(now) {
		return producerIDAt(now)
	}
	return min(known, largestCountedID) + producerIDDistance
}

// producerIDAt returns the lowest id that a controller grants at a time.
func producerIDAt(t time.Time) int64 { return t.UnixMilli() * meta.ProducerIDsPerMs }

// reserveProducerIDs durably moves the first producer id of the copy above an id of the source.
func (m *Mirror) reserveProducerIDs(known int64) error {
	m.deciding.Lock()
	defer m.deciding.Unlock()
	next := FirstProducerID(known, time.Now())
	if next <= m.store.quorum.Image().NextProducerID() {
		return nil
	}
	return m.store.decide([]meta.Record{meta.ProducerIDsRecord{Broker: mirrorNode, BrokerEpoch: -1, Next: next}})
}

// reserveProducerIDsOf reserves the ids that a batch names, before the log contains it.
func (m *Mirror) reserveProducerIDsOf(topic string, b record.Batch) error {
	id := b.ProducerID()
	if topic == meta.TransactionsTopic && !b.Control() {
		// Each version of the value begins with the version and the producer id. The coordinator
		// reports records that cannot be read.
		_ = b.Iterate(record.LimitsFor(math.MaxInt32), func(r record.Record) error {
			if len(r.Value) >= 2+8 {
				id = max(id, int64(binary.BigEndian.Uint64(r.Value[2:])))
			}
			return nil
		})
	}
	// Half of the distance is enough, so that few ids need a decision. An id that is behind the clock
	// needs no distance.
	next := m.store.quorum.Image().NextProducerID()
	if id > largestCountedID || id+producerIDDistance/2 < next || id < min(next, producerIDAt(time.Now())) {
		return nil
	}
	return m.reserveProducerIDs(id)
}
