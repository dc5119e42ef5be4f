package kraft

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A record of Kafka's metadata log has this value:
//
//	| frame version varint 1 | kind varint | version varint | fields |
//
// Package schema has the layouts of the fields.
const (
	topicRecord           = 2
	partitionRecord       = 3
	configRecord          = 4
	partitionChangeRecord = 5
	removeTopicRecord     = 9
	featureLevelRecord    = 12
	producerIDsRecord     = 15
	beginTransaction      = 23
	endTransaction        = 24
	abortTransaction      = 25

	frameVersion = 1
)

// newest has the latest version of each kind that this package reads, which is that of Kafka 4.4.
var newest = map[uint64]uint64{
	topicRecord:           topicrecords.MaxTopicRecordVersion,
	partitionRecord:       topicrecords.MaxPartitionRecordVersion,
	configRecord:          topicrecords.MaxConfigRecordVersion,
	partitionChangeRecord: topicrecords.MaxPartitionChangeRecordVersion,
	removeTopicRecord:     topicrecords.MaxRemoveTopicRecordVersion,
	featureLevelRecord:    topicrecords.MaxFeatureLevelRecordVersion,
	producerIDsRecord:     topicrecords.MaxProducerIDsRecordVersion,
}

// skipped has the kinds that a user would miss, and how each changes the number of such things.
var skipped = map[uint64]struct {
	name   string
	change int
}{
	10: {"delegation token", 1},
	26: {"delegation token", -1},
	11: {"SCRAM credential", 1},
	22: {"SCRAM credential", -1},
	14: {"change of a client quota", 1},
	18: {"ACL", 1},
	19: {"ACL", -1},
}

// ofBrokers has the kinds about brokers, controllers and the log itself. Another cluster has its
// own.
var ofBrokers = map[uint64]bool{0: true, 1: true, 7: true, 8: true, 17: true, 20: true, 21: true, 27: true, 28: true, 29: true}

var errShort = errors.New("the bytes end inside a record")

// decode reads a record. It returns nil for a kind that it does not know.
func decode(value []byte) (m meta.Record, kind uint64, err error) {
	var header [3]uint64
	for i := range header {
		n, size := binary.Uvarint(value)
		if size <= 0 {
			return nil, header[1], errShort
		}
		header[i], value = n, value[size:]
	}
	frame := header[0]
	kind = header[1]
	version := header[2]
	if frame != frameVersion {
		return nil, kind, fmt.Errorf("a record of frame version %d, only %d is known", frame, frameVersion)
	}
	most, known := newest[kind]
	if !known {
		return nil, kind, nil
	}
	if version > most {
		return nil, kind, fmt.Errorf("a record of kind %d and version %d, up to %d is known: a later Kafka than 4.4 has written it", kind, version, most)
	}
	m, rest, err := decodeFields(kind, int16(version), value)
	switch {
	case err != nil:
		return nil, kind, errShort
	case len(rest) > 0:
		return nil, kind, fmt.Errorf("%d bytes are left of a record of kind %d", len(rest), kind)
	}
	return m, kind, nil
}

// decodeFields converts the fields of a known kind to a record of package meta.
func decodeFields(kind uint64, version int16, b []byte) (m meta.Record, rest []byte, err error) {
	switch kind {
	case topicRecord:
		var r topicrecords.TopicRecord
		rest, err = r.Decode(version, b)
		m = meta.TopicRecord{Name: r.Name, ID: r.TopicID}
	case partitionRecord:
		var r topicrecords.PartitionRecord
		rest, err = r.Decode(version, b)
		// The ids of directories are dropped, because the new cluster has its own.
		p := meta.Partition{Replicas: r.Replicas, ISR: r.ISR, ELR: r.ELR, LastKnownELR: r.LastKnownELR, Leader: r.Leader,
			LeaderEpoch: r.LeaderEpoch, PartitionEpoch: r.PartitionEpoch, Recovering: r.RecoveryState != 0}
		if len(r.Adding) > 0 || len(r.Removing) > 0 {
			p.Reassignment = &meta.Reassignment{Removing: r.Removing, Adding: r.Adding}
		}
		m = meta.PartitionRecord{Number: r.Partition, TopicID: r.TopicID, Partition: p}
	case configRecord:
		var r topicrecords.ConfigRecord
		rest, err = r.Decode(version, b)
		m = meta.ConfigRecord{Resource: meta.Resource{Type: meta.ResourceType(r.ResourceType), Name: r.ResourceName},
			Name: r.Name, Value: r.Value.Value, Remove: !r.Value.Valid}
	case partitionChangeRecord:
		var r topicrecords.PartitionChangeRecord
		rest, err = r.Decode(version, b)
		m = meta.PartitionChangeRecord{Number: r.Partition, TopicID: r.TopicID, Leader: r.Leader, Replicas: r.Replicas,
			ISR: r.ISR, ELR: r.ELR, LastKnownELR: r.LastKnownELR, Removing: r.Removing, Adding: r.Adding,
			Unclean: r.RecoveryState == 1, Recovered: r.RecoveryState == 0}
	case removeTopicRecord:
		var r topicrecords.RemoveTopicRecord
		rest, err = r.Decode(version, b)
		m = meta.RemoveTopicRecord{ID: r.TopicID}
	case featureLevelRecord:
		var r topicrecords.FeatureLevelRecord
		rest, err = r.Decode(version, b)
		m = meta.FeatureLevelRecord{Name: r.Name, Level: r.Level}
	case producerIDsRecord:
		var r topicrecords.ProducerIDsRecord
		rest, err = r.Decode(version, b)
		m = meta.ProducerIDsRecord{Broker: r.Broker, BrokerEpoch: r.BrokerEpoch, Next: r.Next}
	}
	return m, rest, err
}

// encode writes a record in the form that decode reads.
func encode(m meta.Record) ([]byte, error) {
	switch m := m.(type) {
	case meta.TopicRecord:
		return withHeader(topicRecord, 0, &topicrecords.TopicRecord{Name: m.Name, TopicID: m.ID}), nil
	case meta.ConfigRecord:
		return withHeader(configRecord, 0, &topicrecords.ConfigRecord{ResourceType: int8(m.Resource.Type), ResourceName: m.Resource.Name,
			Name: m.Name, Value: wire.Str(m.Value)}), nil
	case meta.FeatureLevelRecord:
		return withHeader(featureLevelRecord, 0, &topicrecords.FeatureLevelRecord{Name: m.Name, Level: m.Level}), nil
	case meta.ProducerIDsRecord:
		return withHeader(producerIDsRecord, 0, &topicrecords.ProducerIDsRecord{Broker: m.Broker, BrokerEpoch: m.BrokerEpoch, Next: m.Next}), nil
	case meta.PartitionRecord:
		p := &m.Partition
		return withHeader(partitionRecord, 1, &topicrecords.PartitionRecord{Partition: m.Number, TopicID: m.TopicID, Replicas: p.Replicas,
			ISR: p.ISR, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, Directories: p.Dirs}), nil
	}
	return nil, fmt.Errorf("kraft: %T is no record of Kafka's", m)
}

// withHeader returns the value of a record. Each number of its header is a varint of one byte.
func withHeader(kind, version byte, fields interface{ Append(int16, []byte) []byte }) []byte {
	return fields.Append(int16(version), []byte{frameVersion, kind, version})
}
