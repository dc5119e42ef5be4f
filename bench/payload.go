package bench

import (
	"encoding/binary"
	"time"

	"github.com/cespare/xxhash/v2"
)

// MinSize is the size of a full stamp, the data that identify and time a record. The stamp is the
// beginning of the value.
//
//	0        8          12         20    28    36
//	| run id | producer | sequence | due | sum | body
//
//	sum = xxhash64(the 28 bytes before it, xxhash64(body), key)
//
// sequence counts the records of a producer in a partition, from 0. due is the due time in
// nanoseconds since the start of the run. All integers are big-endian. The body has its own hash,
// so a body that is sent repeatedly is hashed only once.
const MinSize = 36

const (
	atRunID    = 0
	atProducer = 8
	atSequence = 12
	atDue      = 20
	atSum      = 28
)

// SmallestSize is the smallest size of a value. A value below MinSize has a short stamp, with due
// in microseconds and a sum of 48 bits. The run id is only a part of the sum.
//
//	0          3          8     14    20
//	| producer | sequence | due | sum | body
const SmallestSize = 20

const (
	atShortSequence = 3
	atShortDue      = 8
	atShortSum      = 14
)

// stampSize returns the size of the stamp in a value of the given size.
func stampSize(value int) int {
	if value < MinSize {
		return SmallestSize
	}
	return MinSize
}

// stampHeader is the key of the header that holds a full stamp when the value is a line of a
// payload file. The body is then the whole value.
const stampHeader = "bench"

// stamp holds the identity and the due time of a record.
type stamp struct {
	run      uint64
	producer int32
	sequence int64
	due      time.Duration
}

// sealer writes and reads stamps. It reuses a buffer and is not safe for concurrent use.
type sealer struct {
	scratch []byte
	run     uint64 // the run id that open expects in the sum of a short stamp
}

func (s *sealer) sum(head []byte, body uint64, key []byte) uint64 {
	p := append(s.scratch[:0], head...)
	p = binary.BigEndian.AppendUint64(p, body)
	p = append(p, key...)
	s.scratch = p
	return xxhash.Sum64(p)
}

// seal writes the stamp at the beginning of value. body is the hash of the bytes after the stamp.
func (s *sealer) seal(value []byte, st stamp, body uint64, key []byte) {
	if len(value) < MinSize {
		putUint(value[:atShortSequence], uint64(st.producer))
		putUint(value[atShortSequence:atShortDue], uint64(st.sequence))
		putUint(value[atShortDue:atShortSum], uint64((st.due+time.Microsecond-1)/time.Microsecond)) // up, to stay in the window
		putUint(value[atShortSum:SmallestSize], s.sum(value[:atShortSum], body^st.run, key))
		return
	}
	binary.BigEndian.PutUint64(value[atRunID:], st.run)
	binary.BigEndian.PutUint32(value[atProducer:], uint32(st.producer))
	binary.BigEndian.PutUint64(value[atSequence:], uint64(st.sequence))
	binary.BigEndian.PutUint64(value[atDue:], uint64(st.due))
	binary.BigEndian.PutUint64(value[atSum:], s.sum(value[:atSum], body, key))
}

// open reads the stamp of a record. ok is false if the key or the value differ from the sealed
// ones.
func (s *sealer) open(key, value []byte) (st stamp, ok bool) {
	switch {
	case len(value) >= MinSize:
		return s.openFull(value[:MinSize], key, value[MinSize:])
	case len(value) < SmallestSize:
		return st, false
	}
	st = stamp{
		run:      s.run,
		producer: int32(uintOf(value[:atShortSequence])<<8) >> 8, // the shifts extend the sign
		sequence: int64(uintOf(value[atShortSequence:atShortDue])),
		due:      time.Duration(uintOf(value[atShortDue:atShortSum])) * time.Microsecond,
	}
	sum := s.sum(value[:atShortSum], xxhash.Sum64(value[SmallestSize:])^s.run, key)
	return st, uintOf(value[atShortSum:SmallestSize]) == sum&(1<<48-1)
}

// openFull reads a full stamp, and checks it against the key and the body.
func (s *sealer) openFull(head, key, body []byte) (st stamp, ok bool) {
	if len(head) != MinSize {
		return st, false
	}
	st = stamp{
		run:      binary.BigEndian.Uint64(head[atRunID:]),
		producer: int32(binary.BigEndian.Uint32(head[atProducer:])),
		sequence: int64(binary.BigEndian.Uint64(head[atSequence:])),
		due:      time.Duration(binary.BigEndian.Uint64(head[atDue:])),
	}
	return st, binary.BigEndian.Uint64(head[atSum:]) == s.sum(head[:atSum], xxhash.Sum64(body), key)
}

// putUint writes the lower bytes of v, big-endian.
func putUint(p []byte, v uint64) {
	for i := len(p) - 1; i >= 0; i-- {
		p[i], v = byte(v), v>>8
	}
}

func uintOf(p []byte) (v uint64) {
	for _, b := range p {
		v = v<<8 | uint64(b)
	}
	return v
}
