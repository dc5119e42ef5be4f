package share

import (
	"fmt"

	"github.com/millrace/millrace/internal/storage/topicrecords"
)

// Record is one record for __share_group_state, in Kafka's format. A nil Value is a tombstone.
type Record struct{ Key, Value []byte }

// bytes returns the approximate size of the record in the log, where most have a batch of their
// own.
func (r Record) bytes() int { return len(r.Key) + len(r.Value) + 64 }

func recordKey(kind int16, k Key) []byte {
	key := topicrecords.ShareStateKey{Group: k.Group, TopicID: k.Topic, Partition: k.Index}
	return key.Append(0, topicrecords.AppendInt16(make([]byte, 0, 24+len(k.Group)), kind))
}

// valueBuffer returns the beginning of a value of version 0, with room for its ranges.
func valueBuffer(ranges []Range) []byte {
	return topicrecords.AppendInt16(make([]byte, 0, 48+20*len(ranges)), 0)
}

func tombstone(k Key) Record { return Record{Key: recordKey(topicrecords.TypeShareSnapshot, k)} }

func snapshotRecord(k Key, e *entry, wall int64) Record {
	v := topicrecords.ShareSnapshotValue{SnapshotEpoch: e.snapshotEpoch, StateEpoch: e.StateEpoch, LeaderEpoch: e.LeaderEpoch, StartOffset: e.Start,
		CreateTimestamp: e.created, WriteTimestamp: wall, DeliveryCompleteCount: e.Complete,
		StateBatches:      ToBatches[topicrecords.ShareSnapshotValueBatch](e.Ranges),
		WithinLeaderEpoch: e.withinEpoch}
	return Record{recordKey(topicrecords.TypeShareSnapshot, k), v.Append(0, valueBuffer(e.Ranges))}
}

func updateRecord(k Key, e *entry, change *State) Record {
	v := topicrecords.ShareUpdateValue{SnapshotEpoch: e.snapshotEpoch, LeaderEpoch: change.LeaderEpoch, StartOffset: change.Start,
		DeliveryCompleteCount: change.Complete, StateBatches: ToBatches[topicrecords.ShareUpdateValueBatch](change.Ranges), WithinLeaderEpoch: e.withinEpoch}
	return Record{recordKey(topicrecords.TypeShareUpdate, k), v.Append(0, valueBuffer(change.Ranges))}
}

// StateBatch is the form of a Range in Kafka's records and requests.
type StateBatch = struct {
	FirstOffset   int64
	LastOffset    int64
	DeliveryState int8
	DeliveryCount int16
}

// ToBatches converts ranges for a record or a request.
func ToBatches[B ~StateBatch](ranges []Range) []B {
	batches := make([]B, len(ranges))
	for i, r := range ranges {
		batches[i] = B(StateBatch{r.First, r.Last, int8(r.State), r.Deliveries})
	}
	return batches
}

// FromBatches is the opposite of ToBatches. It does not check the ranges.
func FromBatches[B ~StateBatch](batches []B) []Range {
	ranges := make([]Range, len(batches))
	for i := range batches {
		b := StateBatch(batches[i])
		ranges[i] = Range{b.FirstOffset, b.LastOffset, RecordState(b.DeliveryState), b.DeliveryCount}
	}
	return ranges
}

// decoded is the content of a record.
type decoded struct {
	known    bool // the record is a snapshot or an update
	snapshot bool
	key      Key
	entry    *entry // nil for a tombstone
}

func (r Record) decode() (d decoded, err error) {
	kind, fields, err := topicrecords.CutInt16(r.Key)
	if err == nil && kind != topicrecords.TypeShareSnapshot && kind != topicrecords.TypeShareUpdate {
		return d, nil
	}
	var key topicrecords.ShareStateKey
	if err == nil {
		_, err = key.Decode(0, fields)
	}
	if err != nil {
		return d, fmt.Errorf("share: a record's key: %w", err)
	}
	d = decoded{known: true, snapshot: kind == topicrecords.TypeShareSnapshot, key: Key{key.Group, TopicPartition{key.TopicID, key.Partition}}}
	if r.Value == nil {
		return d, nil
	}
	if d.entry, err = decodeValue(r.Value, d.snapshot); err != nil {
		return decoded{}, fmt.Errorf("share: the state of %s: %w", d.key, err)
	}
	d.entry.Ranges = Merge(nil, d.entry.Ranges, d.entry.Start)
	return d, nil
}

func decodeValue(value []byte, snapshot bool) (*entry, error) {
	version, fields, err := topicrecords.CutInt16(value)
	if err != nil {
		return nil, err
	}
	if snapshot {
		var v topicrecords.ShareSnapshotValue
		_, err = v.Decode(version, fields)
		state := State{v.StateEpoch, v.LeaderEpoch, max(v.StartOffset, NoOffset), v.DeliveryCompleteCount, FromBatches(v.StateBatches)}
		return &entry{State: state, snapshotEpoch: v.SnapshotEpoch, created: v.CreateTimestamp, withinEpoch: v.WithinLeaderEpoch}, err
	}
	var v topicrecords.ShareUpdateValue
	_, err = v.Decode(version, fields)
	state := State{0, v.LeaderEpoch, max(v.StartOffset, NoOffset), v.DeliveryCompleteCount, FromBatches(v.StateBatches)}
	return &entry{State: state, snapshotEpoch: v.SnapshotEpoch, withinEpoch: v.WithinLeaderEpoch}, err
}

// String returns the fields of the record as text.
func (r Record) String() string {
	switch d, err := r.decode(); {
	case err != nil:
		return err.Error()
	case !d.known:
		return "a record of an unknown type"
	case d.entry == nil:
		return fmt.Sprintf("%s: tombstone", d.key)
	case d.snapshot:
		return fmt.Sprintf("%s: snapshot stateEpoch=%d %s", d.key, d.entry.StateEpoch, d.entry.text())
	default:
		return fmt.Sprintf("%s: update %s", d.key, d.entry.text())
	}
}

func (e *entry) text() string {
	return fmt.Sprintf("leaderEpoch=%d start=%d complete=%d %v", e.LeaderEpoch, e.Start, e.Complete, e.Ranges)
}
