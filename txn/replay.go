package txn

import "fmt"

// Replay applies a record of the partition, in the order of the log. It skips keys of unknown
// versions. An impossible record is an error and changes nothing.
func (s *Shard) Replay(key, value []byte) error {
	id, ok, err := decodeKey(key)
	if err != nil || !ok {
		return err
	}
	t := s.ids[id]
	if value == nil {
		if t != nil {
			s.drop(t)
		}
		return nil
	}
	v, err := decodeValue(value)
	if err == nil {
		err = v.check()
	}
	if err != nil {
		return fmt.Errorf("%w (transactional id %s)", err, id)
	}
	if t == nil {
		t = s.create(id)
	}
	t.value, t.lastEpoch = v, v.lastEpoch()
	s.noteState(t)
	s.charge(t)
	return nil
}

// check returns an error for impossible values.
func (v *value) check() error {
	switch {
	case v.state < Empty || v.state > CompleteAbort:
		return fmt.Errorf("txn: a record has the state %s", v.state)
	case v.producerID < 0 || v.producerEpoch < 0:
		return fmt.Errorf("txn: a record has the producer id %d and epoch %d", v.producerID, v.producerEpoch)
	case v.startedAt < -1 || v.updatedAt < 0:
		return fmt.Errorf("txn: a record has a time before 1970")
	}
	return nil
}

// lastEpoch returns the epoch before the current one, as far as the record shows it. It is certain
// after a transaction with its own epoch. Otherwise a producer that repeats InitProducerId after a
// change of the coordinator is fenced, as in Kafka.
func (v *value) lastEpoch() int16 {
	switch {
	case v.version < epochPerTransaction || v.state == Empty || v.state == Ongoing:
		return -1
	case v.producerEpoch == 0:
		return lastClientEpoch
	}
	return v.producerEpoch - 1
}

// Loaded makes the shard active. The markers of all decided transactions are written again, because
// the last coordinator may not have written them.
func (s *Shard) Loaded(now int64) {
	s.memory.Activate()
	// A start in the future was written by a clock that was ahead. Its time-out counts from now.
	wall := s.expiryTime(now)
	for _, t := range s.ids {
		t.began = now - max(wall-t.startedAt, 0)
	}
	for _, t := range sorted(s.ids, func(t *transaction) bool { return t.state.prepared() }) {
		s.writeMarkers(now, t)
	}
}
