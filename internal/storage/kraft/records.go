package kraft

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A record of Kafka's metadata log has this value:
//
//	| frame version varint 1 | kind varint | version varint | fields |
//
// The fields are those of a flexible message. Numbers are big-endian. Strings and lists begin with
// a varint of their length plus one (0: null). Tagged fields follow at the end: their number, and
// for each its tag, size and bytes.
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
var newest = map[uint64]uint64{topicRecord: 0, partitionRecord: 2, configRecord: 0, partitionChangeRecord: 2, removeTopicRecord: 0, featureLevelRecord: 0, producerIDsRecord: 0}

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

// decode reads a record. It returns nil for a kind that it does not know.
func decode(value []byte) (m meta.Record, kind uint64, err error) {
	r := reader{b: value}
	frame := r.uvarint()
	kind = r.uvarint()
	version := r.uvarint()
	if r.err == nil && frame != frameVersion {
		return nil, kind, fmt.Errorf("a record of frame version %d, only %d is known", frame, frameVersion)
	}
	most, known := newest[kind]
	if !known {
		return nil, kind, r.err
	}
	if version > most {
		return nil, kind, fmt.Errorf("a record of kind %d and version %d, up to %d is known: a later Kafka than 4.4 has written it", kind, version, most)
	}
	switch kind {
	case topicRecord:
		m = meta.TopicRecord{Name: r.string(), ID: r.uuid()}
	case partitionRecord:
		m = r.partition(version)
	case configRecord:
		c := meta.ConfigRecord{Resource: meta.Resource{Type: meta.ResourceType(r.int8()), Name: r.string()}, Name: r.string()}
		c.Value, c.Remove = r.nullable()
		m = c
	case partitionChangeRecord:
		m = r.partitionChange()
	case removeTopicRecord:
		m = meta.RemoveTopicRecord{ID: r.uuid()}
	case featureLevelRecord:
		m = meta.FeatureLevelRecord{Name: r.string(), Level: int16(r.number(2))}
	case producerIDsRecord:
		m = meta.ProducerIDsRecord{Broker: r.int32(), BrokerEpoch: int64(r.number(8)), Next: int64(r.number(8))}
	}
	if kind != partitionRecord && kind != partitionChangeRecord {
		r.tags(func(uint64, *reader) {})
	}
	if r.err == nil && len(r.b) > 0 {
		r.err = fmt.Errorf("%d bytes are left of a record of kind %d", len(r.b), kind)
	}
	return m, kind, r.err
}

func (r *reader) partition(version uint64) meta.Record {
	p := meta.PartitionRecord{Number: r.int32(), TopicID: r.uuid()}
	p.Partition.Replicas, p.Partition.ISR = r.ids(), r.ids()
	moving := meta.Reassignment{Removing: r.ids(), Adding: r.ids()}
	if len(moving.Adding) > 0 || len(moving.Removing) > 0 {
		p.Partition.Reassignment = &moving
	}
	p.Partition.Leader, p.Partition.LeaderEpoch, p.Partition.PartitionEpoch = r.int32(), r.int32(), r.int32()
	if version >= 1 {
		r.take(uint64(max(r.count(16), 0)) * 16) // the ids of directories are replaced
	}
	r.tags(func(tag uint64, t *reader) {
		switch tag {
		case 0:
			p.Partition.Recovering = t.int8() != 0
		case 1:
			p.Partition.ELR = t.ids()
		case 2:
			p.Partition.LastKnownELR = t.ids()
		}
	})
	return p
}

func (r *reader) partitionChange() meta.Record {
	c := meta.PartitionChangeRecord{Number: r.int32(), TopicID: r.uuid(), Leader: meta.LeaderUnchanged}
	r.tags(func(tag uint64, t *reader) {
		switch tag {
		case 0:
			c.ISR = t.ids()
		case 1:
			c.Leader = t.int32()
		case 2:
			c.Replicas = t.ids()
		case 3:
			c.Removing = t.ids()
		case 4:
			c.Adding = t.ids()
		case 5:
			state := t.int8()
			c.Unclean, c.Recovered = state == 1, state == 0
		case 6:
			c.ELR = t.ids()
		case 7:
			c.LastKnownELR = t.ids()
		}
	})
	return c
}

// reader reads fields. It keeps its first error, and returns zeros after it.
type reader struct {
	b   []byte
	err error
}

var errShort = errors.New("the bytes end inside a record")

func (r *reader) fail() {
	if r.err == nil {
		r.err = errShort
	}
	r.b = nil
}

func (r *reader) take(n uint64) []byte {
	if r.err != nil || n > uint64(len(r.b)) {
		r.fail()
		return nil
	}
	p := r.b[:n]
	r.b = r.b[n:]
	return p
}

func (r *reader) uvarint() uint64 {
	n, size := binary.Uvarint(r.b)
	if size <= 0 {
		r.fail()
		return 0
	}
	r.take(uint64(size))
	return n
}

// number reads a big-endian integer of the given size.
func (r *reader) number(bytes uint64) (n uint64) {
	for _, b := range r.take(bytes) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (r *reader) int8() int8   { return int8(r.number(1)) }
func (r *reader) int32() int32 { return int32(r.number(4)) }

func (r *reader) uuid() (id wire.UUID) {
	copy(id[:], r.take(uint64(len(id))))
	return id
}

func (r *reader) string() string {
	s, _ := r.nullable()
	return s
}

func (r *reader) nullable() (s string, null bool) {
	n := r.uvarint()
	if n == 0 {
		return "", true
	}
	return string(r.take(n - 1)), false
}

// count reads the length of a list. Each item takes the given number of bytes. null is -1.
func (r *reader) count(size uint64) int {
	n := r.uvarint()
	if n > uint64(len(r.b))/size+1 {
		r.fail()
		return -1
	}
	return int(n) - 1
}

func (r *reader) ids() []int32 {
	n := r.count(4)
	if n < 0 {
		return nil
	}
	ids := make([]int32, n)
	for i := range ids {
		ids[i] = r.int32()
	}
	return ids
}

// tags calls f for each tagged field, with a reader for its bytes.
func (r *reader) tags(f func(tag uint64, field *reader)) {
	for n := r.uvarint(); n > 0 && r.err == nil; n-- {
		tag := r.uvarint()
		field := reader{b: r.take(r.uvarint()), err: r.err}
		f(tag, &field)
		r.err = field.err
	}
}
