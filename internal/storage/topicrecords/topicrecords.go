// Package topicrecords knows the byte layouts of the records in Kafka's internal logs:
// __consumer_offsets, __transaction_state, __share_group_state and the metadata log.
//
// The layouts are defined in records/*.msg, and `make generate` writes one zz_ file from each. A
// definition is one line, followed by fields in the notation of package wire:
//
//	# The comment above becomes the documentation of the type.
//	record OffsetCommitValue versions 0-4 flexible 4+
//	  Offset        int64
//	  LeaderEpoch   int32   3+ = -1
//
// Each record gets a struct with the methods Append, Decode and Default, and a constant such as
// MaxOffsetCommitValueVersion. The methods handle only the fields. The type and the version in
// front of them differ between the logs, so the caller reads and writes those.
//
// Decode copies strings, and returns bytes as views of its input. It compares each length with the
// remaining bytes, so its memory grows only with the input. Unlike package wire, it accepts strings
// that are not UTF-8, and it has no limit for a valid record: a stored record must stay readable.
package topicrecords

import (
	"errors"

	"github.com/millrace/millrace/wire"
)

// The generated code uses these types of package wire.
type (
	UUID       = wire.UUID
	NullString = wire.NullString
)

var (
	// ErrShort means that a record ends inside a field, or that a length is impossible.
	ErrShort = errors.New("the bytes end inside it")
	// ErrVersion means that the definition of a record does not have this version.
	ErrVersion = errors.New("the version is unknown")
)

// CutInt16 splits off the type at the start of a key, or the version at the start of a value.
func CutInt16(b []byte) (n int16, rest []byte, err error) {
	d := decoder{b: b}
	n = d.int16()
	return n, d.b, d.err
}

// AppendInt16 appends the number that CutInt16 reads.
func AppendInt16(dst []byte, n int16) []byte { return appendInt16(dst, n) }
