package nodecall

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/millrace/millrace/wire"
)

// Package wire has only the server's side of Produce and ListOffsets. This file has the client's side,
// for the versions in the table.

var order = binary.BigEndian

// minusOne is -1 in a field of any width.
const minusOne = 1<<64 - 1

// ProduceBody returns a Produce request for one batch, with acks=all.
func ProduceBody(topic string, index int32, batch []byte, timeout time.Duration) []byte {
	b := order.AppendUint16(make([]byte, 0, 32+len(topic)+len(batch)), nullString) // transactional ID
	b = order.AppendUint16(b, minusOne>>48)                                        // acks
	b = order.AppendUint32(b, uint32(timeout.Milliseconds()))
	b = order.AppendUint32(b, 1) // topics
	b = appendString(b, topic)
	b = order.AppendUint32(b, 1) // partitions
	b = order.AppendUint32(b, uint32(index))
	return append(order.AppendUint32(b, uint32(len(batch))), batch...)
}

// ProduceCode returns the error code in the response to a ProduceBody. It is NETWORK_EXCEPTION if the
// response is too short.
func ProduceCode(response []byte, topic string) wire.Code {
	at := 4 + 2 + len(topic) + 4 + 4 // topics, name, partitions, index
	if len(response) < at+2 {
		return wire.NetworkException
	}
	return wire.Code(order.Uint16(response[at:]))
}

// Partition identifies a partition by the name of its topic.
type Partition struct {
	Topic string
	Index int32
}

// ListOffsetsBody returns a ListOffsets request for the latest offset of each partition. It sorts the
// partitions.
func ListOffsetsBody(partitions []Partition) []byte {
	slices.SortFunc(partitions, func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
	b := order.AppendUint32(nil, minusOne>>32) // replica ID
	atTopics := len(b)
	b = order.AppendUint32(b, 0)
	for count := uint32(1); len(partitions) > 0; count++ {
		topic := partitions[0].Topic
		n := slices.IndexFunc(partitions, func(p Partition) bool { return p.Topic != topic })
		if n < 0 {
			n = len(partitions)
		}
		b = appendString(b, topic)
		b = order.AppendUint32(b, uint32(n))
		for _, p := range partitions[:n] {
			b = order.AppendUint32(b, uint32(p.Index))
			b = order.AppendUint64(b, minusOne) // the latest offset
		}
		order.PutUint32(b[atTopics:], count)
		partitions = partitions[n:]
	}
	return b
}

// EachOffset calls found for each partition without an error in the response to a ListOffsetsBody. It
// stops at invalid bytes.
func EachOffset(response []byte, found func(Partition, int64)) {
	take := func(n int) []byte {
		if len(response) < n {
			response = nil
			return make([]byte, n)
		}
		b := response[:n]
		response = response[n:]
		return b
	}
	for topics := order.Uint32(take(4)); topics > 0 && len(response) > 0; topics-- {
		name := string(take(int(order.Uint16(take(2)))))
		for partitions := order.Uint32(take(4)); partitions > 0 && len(response) > 0; partitions-- {
			p := take(4 + 2 + 8 + 8) // index, error, timestamp, offset
			if offset := int64(order.Uint64(p[14:])); order.Uint16(p[4:]) == 0 && offset >= 0 && response != nil {
				found(Partition{name, int32(order.Uint32(p))}, offset)
			}
		}
	}
}
