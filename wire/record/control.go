package record

import (
	"encoding/binary"
	"errors"
)

// Marker ends a transaction in a partition. It is the one record of a control batch.
// docs/format.md has its layout under "Segments".
type Marker struct {
	Commit           bool // otherwise the transaction is aborted
	ProducerID       int64
	ProducerEpoch    int16
	CoordinatorEpoch int32
	Timestamp        int64
}

// AppendControl appends the control batch of a marker to dst. It returns the longer dst, and the
// batch as a view of its end.
func AppendControl(dst []byte, m Marker) (out []byte, b Batch) {
	at := len(dst)
	dst = append(dst, make([]byte, HeaderSize)...)
	kind := byte(0)
	if m.Commit {
		kind = 1
	}
	// Lengths are varints, in which n is 2n. The first one is that of the record. Three zeros
	// follow: attributes, timestamp delta and offset delta. The last zero means no headers.
	dst = append(dst, 2*16, 0, 0, 0, 2*4, 0, 0, 0, kind, 2*6, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(m.CoordinatorEpoch))
	dst = append(dst, 0)
	b = Batch(dst[at:len(dst):len(dst)])
	b.putHeader(header{
		leaderEpoch: NoLeaderEpoch, attributes: attrTransactional | attrControl, baseTimestamp: m.Timestamp, maxTimestamp: m.Timestamp,
		producerID: m.ProducerID, producerEpoch: m.ProducerEpoch, baseSequence: NoSequence, count: 1,
	})
	b.sum()
	return dst, b
}

var errNoMarker = errors.New("record: control batch without a transaction marker")

// ParseControl reads the marker of a control batch. It returns an error for control batches of
// other kinds, and for newer versions of the key. Of a newer version of the value it reads the
// known fields.
func ParseControl(b Batch) (Marker, error) {
	m := Marker{ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch()}
	if !b.Control() || b.Count() != 1 {
		return m, errNoMarker
	}
	err := b.Iterate(Limits{}, func(r Record) error {
		if len(r.Key) < 4 || len(r.Value) < 6 || binary.BigEndian.Uint16(r.Key) != 0 || binary.BigEndian.Uint16(r.Key[2:]) > 1 {
			return errNoMarker
		}
		m.Commit = r.Key[3] == 1
		m.CoordinatorEpoch = int32(binary.BigEndian.Uint32(r.Value[2:]))
		m.Timestamp = r.Timestamp
		return nil
	})
	return m, err
}
