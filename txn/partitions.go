package txn

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// AddPartitions adds partitions to the transaction of a producer, and begins one if necessary.
func (s *Shard) AddPartitions(now int64, r *PartitionsRequest) wire.Code {
	t := s.ids[r.TransactionalID]
	switch {
	case r.TransactionalID == "":
		return wire.InvalidRequest
	case t == nil:
		return wire.InvalidProducerIDMapping
	case t.state.prepared():
		return wire.ConcurrentTransactions
	case t.producerID != r.ProducerID:
		return wire.InvalidProducerIDMapping
	case t.producerEpoch != r.ProducerEpoch:
		return fencedCode(r.Version >= 2)
	case t.state == Ongoing && t.partitions.hasAll(r.Topics):
		return wire.None
	}
	all := t.partitions.with(r.Topics)
	if all.recordSize()+len(t.id)+valueOverhead > s.options.MaxRecordBytes {
		return wire.UnknownServerError // as in Kafka, where the append fails
	}
	if !s.memory.FitsGrowth(all.memory() - t.partitions.memory()) {
		s.noteLimit(t.id, t.client, "a further partition of the transaction")
		return wire.CoordinatorNotAvailable
	}
	if t.state != Ongoing {
		t.startedAt, t.began = s.wall(now), now
	}
	t.previousID = t.producerID
	t.partitions = all
	t.version = 0
	if r.Version >= 4 { // a broker adds the partition of a client that relies on it
		t.version = epochPerTransaction
	}
	s.enter(now, t, Ongoing)
	return wire.None
}

// Verify reports for each partition of the request, in order, whether it is in the transaction of
// the producer. Partition leaders ask it before they append the first batch (KIP-890).
func (s *Shard) Verify(r *PartitionsRequest) []wire.Code {
	t := s.ids[r.TransactionalID]
	code := wire.None
	switch {
	case r.TransactionalID == "":
		code = wire.InvalidRequest
	case t == nil || t.producerID != r.ProducerID:
		code = wire.InvalidProducerIDMapping
	case t.producerEpoch != r.ProducerEpoch:
		code = fencedCode(r.Version >= 2)
	case t.state.prepared():
		code = wire.ConcurrentTransactions
	}
	var codes []wire.Code
	for _, topic := range r.Topics {
		for _, p := range topic.Partitions {
			if code == wire.None && !t.partitions.has(topic.Topic, p) {
				codes = append(codes, wire.TransactionAbortable)
			} else {
				codes = append(codes, code)
			}
		}
	}
	return codes
}

// partitions are the partitions of a transaction, sorted by topic and number. They are never
// changed in place, because descriptions share them. nil is null in the record.
type partitions []TopicPartitions

func compareTopic(t TopicPartitions, name string) int { return cmp.Compare(t.Topic, name) }

func (ps partitions) has(topic string, partition int32) bool {
	i, ok := slices.BinarySearchFunc(ps, topic, compareTopic)
	if ok {
		_, ok = slices.BinarySearch(ps[i].Partitions, partition)
	}
	return ok
}

func (ps partitions) hasAll(topics []TopicPartitions) bool {
	for _, t := range topics {
		for _, p := range t.Partitions {
			if !ps.has(t.Topic, p) {
				return false
			}
		}
	}
	return true
}

// with returns the partitions of ps and of topics. Topics may be in any order and repeat.
func (ps partitions) with(topics []TopicPartitions) partitions {
	all := slices.Grow(slices.Clone(ps), len(topics))
	for _, t := range topics {
		if i, ok := slices.BinarySearchFunc(ps, t.Topic, compareTopic); ok {
			t.Topic = ps[i].Topic
		} else {
			t.Topic = strings.Clone(t.Topic)
		}
		all = append(all, t)
	}
	return merge(all)
}

// merge sorts partitions and removes repetitions. The result shares only the names with all.
func merge(all []TopicPartitions) partitions {
	slices.SortStableFunc(all, func(a, b TopicPartitions) int { return cmp.Compare(a.Topic, b.Topic) })
	union := make(partitions, 0, len(all))
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].Topic == all[0].Topic {
			n++
		}
		var numbers []int32
		for _, t := range all[:n] {
			numbers = append(numbers, t.Partitions...)
		}
		slices.Sort(numbers)
		if numbers = slices.Clip(slices.Compact(numbers)); len(numbers) > 0 {
			union = append(union, TopicPartitions{all[0].Topic, numbers})
		}
		all = all[n:]
	}
	return union
}

func (ps partitions) count() int {
	n := 0
	for _, t := range ps {
		n += len(t.Partitions)
	}
	return n
}

// recordSize returns an upper limit for the bytes of the partitions in a record.
func (ps partitions) recordSize() int {
	n := 0
	for _, t := range ps {
		n += 12 + len(t.Topic) + 4*len(t.Partitions)
	}
	return n
}

// memory returns the approximate bytes in memory.
func (ps partitions) memory() int {
	n := 0
	for _, t := range ps {
		n += topicOverhead + len(t.Topic) + 4*len(t.Partitions)
	}
	return n
}
