package logstate

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace/millrace/wire/record"
)

// Kafka's producer snapshot, %020d.snapshot, has one batch for each producer. Our own file,
// %020d.producers, has all five. docs/format.md has both layouts under "Producer files".
const (
	snapshotVersion = 1
	snapshotHeader  = 10
	snapshotEntry   = 46

	producersMagic   = 0x4d52_7072 // "MRpr"
	producersVersion = 1
	producersHeader  = 24
	producersEntry   = 32
	producersBatch   = 24
)

// ErrSnapshot means that a file of producers is damaged or has another format.
var ErrSnapshot = errors.New("not a producer snapshot")

// AppendSnapshot writes Kafka's snapshot. The producers must be sorted by ID.
func AppendSnapshot(dst []byte, list []Producer) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(dst, snapshotVersion)
	dst = binary.BigEndian.AppendUint32(dst, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(list)))
	for i := range list {
		p := &list[i]
		last, ok := p.Last()
		if !ok {
			last = PastBatch{LastSequence: record.NoSequence, LastOffset: -1}
		}
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.ID))
		dst = binary.BigEndian.AppendUint16(dst, uint16(p.Epoch))
		dst = binary.BigEndian.AppendUint32(dst, uint32(last.LastSequence))
		dst = binary.BigEndian.AppendUint64(dst, uint64(last.LastOffset))
		dst = binary.BigEndian.AppendUint32(dst, uint32(last.OffsetDelta))
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.LastTimestamp))
		dst = binary.BigEndian.AppendUint32(dst, uint32(p.CoordinatorEpoch))
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.TxnFirst))
	}
	binary.BigEndian.PutUint32(dst[start+2:], record.CRC32C(dst[start+6:]))
	return dst
}

// ParseSnapshot reads Kafka's snapshot.
func ParseSnapshot(b []byte) ([]Producer, error) {
	if len(b) < snapshotHeader || binary.BigEndian.Uint16(b) != snapshotVersion {
		return nil, ErrSnapshot
	}
	if binary.BigEndian.Uint32(b[2:]) != record.CRC32C(b[6:]) {
		return nil, fmt.Errorf("%w: wrong checksum", ErrSnapshot)
	}
	n := binary.BigEndian.Uint32(b[6:])
	b = b[snapshotHeader:]
	if uint64(n)*snapshotEntry != uint64(len(b)) {
		return nil, fmt.Errorf("%w: %d entries in %d bytes", ErrSnapshot, n, len(b))
	}
	list := make([]Producer, n)
	for i := range list {
		p := &list[i]
		p.ID = int64(binary.BigEndian.Uint64(b))
		p.Epoch = int16(binary.BigEndian.Uint16(b[8:]))
		last := PastBatch{
			LastSequence: int32(binary.BigEndian.Uint32(b[10:])),
			LastOffset:   int64(binary.BigEndian.Uint64(b[14:])),
			OffsetDelta:  int32(binary.BigEndian.Uint32(b[22:])),
		}
		p.LastTimestamp = int64(binary.BigEndian.Uint64(b[26:]))
		p.CoordinatorEpoch = int32(binary.BigEndian.Uint32(b[34:]))
		p.TxnFirst = max(-1, int64(binary.BigEndian.Uint64(b[38:])))
		last.Timestamp = p.LastTimestamp
		if last.LastOffset >= 0 && last.LastSequence >= 0 && last.OffsetDelta >= 0 {
			p.Push(last)
		}
		b = b[snapshotEntry:]
	}
	return list, nil
}

// AppendProducers writes our own file with the state of all producers before the batch at offset.
// They must be sorted by ID.
func AppendProducers(dst []byte, offset int64, list []Producer) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint32(dst, producersMagic)
	dst = binary.BigEndian.AppendUint16(dst, producersVersion)
	dst = binary.BigEndian.AppendUint16(dst, 0)
	dst = binary.BigEndian.AppendUint32(dst, 0)
	dst = binary.BigEndian.AppendUint64(dst, uint64(offset))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(list)))
	for i := range list {
		p := &list[i]
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.ID))
		dst = binary.BigEndian.AppendUint16(dst, uint16(p.Epoch))
		dst = append(dst, p.batches, 0)
		dst = binary.BigEndian.AppendUint32(dst, uint32(p.CoordinatorEpoch))
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.LastTimestamp))
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.TxnFirst))
		for _, w := range p.window[:p.batches] {
			dst = binary.BigEndian.AppendUint32(dst, uint32(w.LastSequence))
			dst = binary.BigEndian.AppendUint32(dst, uint32(w.OffsetDelta))
			dst = binary.BigEndian.AppendUint64(dst, uint64(w.LastOffset))
			dst = binary.BigEndian.AppendUint64(dst, uint64(w.Timestamp))
		}
	}
	binary.BigEndian.PutUint32(dst[start+8:], record.CRC32C(dst[start+12:]))
	return dst
}

// ParseProducers reads our own file.
func ParseProducers(b []byte) (offset int64, list []Producer, err error) {
	if len(b) < producersHeader || binary.BigEndian.Uint32(b) != producersMagic || binary.BigEndian.Uint16(b[4:]) != producersVersion {
		return 0, nil, ErrSnapshot
	}
	if binary.BigEndian.Uint32(b[8:]) != record.CRC32C(b[12:]) {
		return 0, nil, fmt.Errorf("%w: wrong checksum", ErrSnapshot)
	}
	offset = int64(binary.BigEndian.Uint64(b[12:]))
	n := binary.BigEndian.Uint32(b[20:])
	b = b[producersHeader:]
	if uint64(n)*producersEntry > uint64(len(b)) {
		return 0, nil, fmt.Errorf("%w: %d entries in %d bytes", ErrSnapshot, n, len(b))
	}
	list = make([]Producer, n)
	for i := range list {
		if len(b) < producersEntry {
			return 0, nil, fmt.Errorf("%w: cut short", ErrSnapshot)
		}
		p := &list[i]
		p.ID = int64(binary.BigEndian.Uint64(b))
		p.Epoch = int16(binary.BigEndian.Uint16(b[8:]))
		p.batches = b[10]
		p.CoordinatorEpoch = int32(binary.BigEndian.Uint32(b[12:]))
		p.LastTimestamp = int64(binary.BigEndian.Uint64(b[16:]))
		p.TxnFirst = int64(binary.BigEndian.Uint64(b[24:]))
		reserved := b[11]
		b = b[producersEntry:]
		if p.batches > WindowSize || reserved != 0 || len(b) < int(p.batches)*producersBatch {
			return 0, nil, fmt.Errorf("%w: producer %d", ErrSnapshot, p.ID)
		}
		for j := range p.window[:p.batches] {
			w := &p.window[j]
			w.LastSequence = int32(binary.BigEndian.Uint32(b))
			w.OffsetDelta = int32(binary.BigEndian.Uint32(b[4:]))
			w.LastOffset = int64(binary.BigEndian.Uint64(b[8:]))
			w.Timestamp = int64(binary.BigEndian.Uint64(b[16:]))
			b = b[producersBatch:]
		}
	}
	if len(b) != 0 || offset < 0 {
		return 0, nil, fmt.Errorf("%w: %d bytes too many", ErrSnapshot, len(b))
	}
	return offset, list, nil
}
