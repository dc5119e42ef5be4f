package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// The records have Kafka's format, so that tools can read __transaction_state. Numbers are
// big-endian. The key:
//
//	0   | version 2 | transactional id: length 2, bytes |
//
// The value in version 0:
//
//	| version 2 | producer id 8 | producer epoch 2 | time-out 4 | state 1 |
//	| topics: count 4, or -1 for null | topic ... | updated at 8 | started at 8 |
//	topic | name: length 2, bytes | partitions: count 4 | partition 4 ... |
//
// In version 1, lengths and counts are varints, plus one (0: null). Each topic and the value end
// with tagged fields: a count, and for each field its tag, its size and its bytes. Those of the
// value are absent while they have their default:
//
//	tag 0   previous producer id 8 (-1)
//	tag 1   next producer id 8 (-1)
//	tag 2   transaction.version of the client 2 (0)
//
// Kafka 4.4 also knows tag 3, but does not use it.
const (
	keyVersion      = 0
	maxValueVersion = 1

	tagPreviousID = 0
	tagNextID     = 1
	tagVersion    = 2
	tagNextEpoch  = 3

	// valueOverhead is an upper limit for the size of key and value without the transactional id
	// and the partitions.
	valueOverhead = 100
)

// Record is one record for the partition of __transaction_state. A nil Value is a tombstone.
type Record struct{ Key, Value []byte }

// value is the part of a transactional id that is stored in its record.
type value struct {
	producerID    int64
	previousID    int64 // the producer id before the last change of state, or -1
	nextID        int64 // the producer id after the transaction, if the epochs are used up; else -1
	producerEpoch int16
	timeoutMs     int32
	state         State
	partitions    partitions
	updatedAt     int64
	startedAt     int64 // of the current or last transaction; -1: there is none
	version       int16 // transaction.version of the requests that made this transaction
}

func appendKey(dst []byte, id string) []byte {
	dst = binary.BigEndian.AppendUint16(dst, keyVersion)
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(id)))
	return append(dst, id...)
}

func appendValue(dst []byte, v *value, version int16) []byte {
	flexible := version >= 1
	dst = binary.BigEndian.AppendUint16(dst, uint16(version))
	dst = binary.BigEndian.AppendUint64(dst, uint64(v.producerID))
	dst = binary.BigEndian.AppendUint16(dst, uint16(v.producerEpoch))
	dst = binary.BigEndian.AppendUint32(dst, uint32(v.timeoutMs))
	dst = append(dst, byte(v.state))
	if v.partitions == nil {
		dst = appendCount(dst, -1, flexible)
	} else {
		dst = appendCount(dst, len(v.partitions), flexible)
	}
	for _, t := range v.partitions {
		if flexible {
			dst = binary.AppendUvarint(dst, uint64(len(t.Topic))+1)
		} else {
			dst = binary.BigEndian.AppendUint16(dst, uint16(len(t.Topic)))
		}
		dst = append(dst, t.Topic...)
		dst = appendCount(dst, len(t.Partitions), flexible)
		for _, p := range t.Partitions {
			dst = binary.BigEndian.AppendUint32(dst, uint32(p))
		}
		if flexible {
			dst = append(dst, 0) // no tags
		}
	}
	dst = binary.BigEndian.AppendUint64(dst, uint64(v.updatedAt))
	dst = binary.BigEndian.AppendUint64(dst, uint64(v.startedAt))
	if flexible {
		dst = appendTags(dst, v)
	}
	return dst
}

// appendCount appends the length of an array. -1 is null.
func appendCount(dst []byte, n int, flexible bool) []byte {
	if flexible {
		return binary.AppendUvarint(dst, uint64(n+1))
	}
	return binary.BigEndian.AppendUint32(dst, uint32(int32(n)))
}

func appendTags(dst []byte, v *value) []byte {
	count := len(dst)
	dst = append(dst, 0)
	if v.previousID != -1 {
		dst[count]++
		dst = binary.BigEndian.AppendUint64(append(dst, tagPreviousID, 8), uint64(v.previousID))
	}
	if v.nextID != -1 {
		dst[count]++
		dst = binary.BigEndian.AppendUint64(append(dst, tagNextID, 8), uint64(v.nextID))
	}
	if v.version != 0 {
		dst[count]++
		dst = binary.BigEndian.AppendUint16(append(dst, tagVersion, 2), uint16(v.version))
	}
	return dst
}

// decodeKey reads a transactional id. ok is false for keys of other versions.
func decodeKey(b []byte) (id string, ok bool, err error) {
	d := decoder{b: b}
	version := d.number(2)
	if d.err == nil && version != keyVersion {
		return "", false, nil
	}
	if id = d.string(); d.err != nil {
		return "", false, fmt.Errorf("txn: a record's key: %w", d.err)
	}
	return id, true, nil
}

func decodeValue(b []byte) (v value, err error) {
	d := decoder{b: b}
	version := d.number(2)
	if d.err == nil && (version < 0 || version > maxValueVersion) {
		return v, fmt.Errorf("txn: a record has version %d; this build knows 0 to %d", version, maxValueVersion)
	}
	d.flexible = version >= 1
	v = value{producerID: d.number(8), producerEpoch: int16(d.number(2)), timeoutMs: int32(d.number(4)), state: State(d.number(1)),
		previousID: -1, nextID: -1}
	if n := d.count(3); n >= 0 {
		topics := make([]TopicPartitions, 0, min(n, 64))
		for ; n > 0 && d.err == nil; n-- {
			t := TopicPartitions{Topic: d.string()}
			for m := d.count(4); m > 0 && d.err == nil; m-- {
				t.Partitions = append(t.Partitions, int32(d.number(4)))
			}
			d.tags(nil)
			topics = append(topics, t)
		}
		v.partitions = merge(topics)
	}
	v.updatedAt, v.startedAt = d.number(8), d.number(8)
	d.tags(func(tag uint64, field *decoder) {
		switch tag {
		case tagPreviousID:
			v.previousID = field.number(8)
		case tagNextID:
			v.nextID = field.number(8)
		case tagVersion:
			v.version = int16(field.number(2))
		case tagNextEpoch:
			field.number(2) // not used, but a shorter field is damage
		}
	})
	if d.err != nil {
		return value{}, fmt.Errorf("txn: a record: %w", d.err)
	}
	return v, nil
}

var errShort = errors.New("the bytes end inside it")

// decoder reads fields and keeps its first error. After an error it returns zeros.
type decoder struct {
	b        []byte
	flexible bool // lengths are varints, and structs end with tags
	err      error
}

func (d *decoder) fail() {
	if d.err == nil {
		d.err = errShort
	}
	d.b = nil
}

// number reads a signed number of 1, 2, 4 or 8 bytes.
func (d *decoder) number(size int) int64 {
	if size > len(d.b) {
		d.fail()
		return 0
	}
	var n uint64
	for _, b := range d.b[:size] {
		n = n<<8 | uint64(b)
	}
	d.b = d.b[size:]
	unused := 64 - 8*size
	return int64(n<<unused) >> unused
}

// uvarint reads an unsigned varint of at most 32 bits.
func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 || n > 5 || v > 1<<32-1 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

// count reads the length of an array whose elements have at least the given size. null is -1.
func (d *decoder) count(size int) int {
	var n int64
	if d.flexible {
		n = int64(d.uvarint()) - 1
	} else {
		n = d.number(4)
	}
	if n < -1 || n > int64(len(d.b)/size) {
		d.fail()
	}
	if d.err != nil {
		return 0
	}
	return int(n)
}

func (d *decoder) string() string {
	var n int64
	if d.flexible {
		n = int64(d.uvarint()) - 1
	} else {
		n = d.number(2)
	}
	if n < 0 || n > int64(len(d.b)) {
		d.fail()
		return ""
	}
	s := string(d.b[:n])
	d.b = d.b[n:]
	return s
}

// tags reads the tagged fields at the end of a struct in flexible versions.
func (d *decoder) tags(field func(tag uint64, value *decoder)) {
	if !d.flexible {
		return
	}
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		tag, size := d.uvarint(), d.uvarint()
		if size > uint64(len(d.b)) {
			d.fail()
			return
		}
		value := decoder{b: d.b[:size]}
		d.b = d.b[size:]
		if field != nil && d.err == nil {
			if field(tag, &value); value.err != nil {
				d.fail()
			}
		}
	}
}
