package group

import (
	"encoding/binary"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Classic consumers put these two structures into JoinGroup and SyncGroup. A later version only
// adds fields at the end.
//
//	subscription  | version 2 | topics: count 4, strings | user data: length 4 (-1: null), bytes
//	              | 1+: owned partitions | 2+: generation 4 | 3+: rack: string (length -1: null) |
//	assignment    | version 2 | partitions | user data |
//	partitions    | count 4 | topic: string | count 4 | partition 4 | ...
//	string        | length 2 | bytes |
const newestConsumerProtocol = 3

// classicSubscription is the part of a subscription that the coordinator uses.
type classicSubscription struct {
	topics []string
	owned  []namedPartitions
	rack   wire.NullString
}

type namedPartitions struct {
	topic      string
	partitions []int32
}

// protocolReader reads these structures. After the first error it returns zeros.
type protocolReader struct {
	rest   []byte
	failed bool
}

func (r *protocolReader) take(n int) []byte {
	if r.failed = r.failed || n < 0 || n > len(r.rest); r.failed {
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *protocolReader) int16() int {
	b := r.take(2)
	if !r.failed {
		return int(int16(binary.BigEndian.Uint16(b)))
	}
	return 0
}

func (r *protocolReader) int32() int {
	b := r.take(4)
	if !r.failed {
		return int(int32(binary.BigEndian.Uint32(b)))
	}
	return 0
}

// count reads the length of a list whose elements have at least some bytes.
func (r *protocolReader) count(each int) int {
	n := r.int32()
	if r.failed = r.failed || n < 0 || n > len(r.rest)/each; r.failed {
		return 0
	}
	return n
}

func (r *protocolReader) string() string { return string(r.take(r.int16())) }

func (r *protocolReader) userData() []byte {
	if n := r.int32(); n != -1 {
		return r.take(n)
	}
	return nil
}

func (r *protocolReader) partitions() (list []namedPartitions) {
	for range r.count(6) {
		t := namedPartitions{topic: r.string()}
		for range r.count(4) {
			t.partitions = append(t.partitions, int32(r.int32()))
		}
		list = append(list, t)
	}
	return list
}

func readSubscription(b []byte) (sub classicSubscription, ok bool) {
	r := protocolReader{rest: b}
	version := r.int16()
	for range r.count(2) {
		sub.topics = append(sub.topics, r.string())
	}
	r.userData()
	if version >= 1 {
		sub.owned = r.partitions()
	}
	if version >= 2 {
		r.int32()
	}
	if version >= 3 {
		if n := r.int16(); n != -1 {
			sub.rack = wire.StrOrNull(string(r.take(n)))
		}
	}
	return sub, !r.failed && version >= 0
}

// readAssignment reads an assignment. No bytes mean no partitions (KAFKA-17733).
func readAssignment(b []byte) (assigned []namedPartitions, hasUserData, ok bool) {
	if len(b) == 0 {
		return nil, false, true
	}
	r := protocolReader{rest: b}
	version := r.int16()
	assigned = r.partitions()
	hasUserData = len(r.userData()) > 0
	return assigned, hasUserData, !r.failed && version >= 0
}

// appendAssignment appends an assignment in the version of a subscription. It leaves out deleted
// topics.
func appendAssignment(dst, subscription []byte, im *meta.Image, assigned slots) []byte {
	r := protocolReader{rest: subscription}
	dst = binary.BigEndian.AppendUint16(dst, uint16(min(max(r.int16(), 0), newestConsumerProtocol)))
	countAt, count := len(dst), uint32(0)
	dst = append(dst, 0, 0, 0, 0)
	for run := range assigned.runs() {
		t := im.TopicByID(topicID(run[0].set))
		if t == nil {
			continue
		}
		count++
		dst = append(binary.BigEndian.AppendUint16(dst, uint16(len(t.Name))), t.Name...)
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(run)))
		for _, x := range run {
			dst = binary.BigEndian.AppendUint32(dst, uint32(x.partition))
		}
	}
	binary.BigEndian.PutUint32(dst[countAt:], count)
	return append(dst, 0xff, 0xff, 0xff, 0xff)
}

// slotsOfNames returns the partitions of the topics that exist, each with the epoch. It is never
// nil.
func slotsOfNames(im *meta.Image, topics []namedPartitions, epoch int32) slots {
	list := []slot{}
	for _, named := range topics {
		if t := im.TopicByName(named.topic); t != nil {
			list = appendSlots(list, slot{set: topicSet(t.ID), epoch: epoch}, named.partitions, nil)
		}
	}
	return sortSlots(list)
}
