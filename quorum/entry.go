package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
	"go.etcd.io/raft/v3/raftpb"
)

// entryKind is the kind of a Raft entry. Each entry is one batch of the metadata log and takes one
// offset. The entry with index i lies at offset i-1, and its term is the leader epoch of the batch.
// So the name of a snapshot file, with its next offset and its last term, holds the index and term
// that Raft needs.
//
// The kind is the key of the only record. docs/format.md has the values under "The metadata log".
//
// Batches without a key were written before Millrace had clusters. Each of their records is one
// record of meta with its own offset. They lie before all entries, and are replayed, but Raft does
// not see them.
type entryKind byte

const (
	noKey         entryKind = 0
	decisionEntry entryKind = 1
	termEntry     entryKind = 2
	hashEntry     entryKind = 3
	membersEntry  entryKind = 4
)

// ErrTooLarge is the error of a proposal whose records do not fit into one batch.
var ErrTooLarge = fmt.Errorf("quorum: the records of one decision take more than %d bytes", maxProposalBytes)

// encoder encodes entries. It keeps its buffers while they are small, because large decisions are
// rare.
type encoder struct {
	builder record.Builder
	value   []byte
	scratch []byte
}

// decision returns the batch of a decision. The caller stamps the offset and the term into it.
func (e *encoder) decision(records []meta.Record, now int64) ([]byte, error) {
	e.value = e.value[:0]
	size := 0
	for _, r := range records {
		e.scratch = meta.AppendRecord(e.scratch[:0], r)
		if size += len(e.scratch); size > maxProposalBytes {
			*e = encoder{}
			return nil, ErrTooLarge
		}
		e.value = binary.AppendUvarint(e.value, uint64(len(e.scratch)))
		e.value = append(e.value, e.scratch...)
	}
	return e.batch(decisionEntry, e.value, now)
}

// records returns the records, encoded as the value of a decision.
func (e *encoder) records(records []meta.Record) (value []byte) {
	for _, r := range records {
		e.scratch = meta.AppendRecord(e.scratch[:0], r)
		value = binary.AppendUvarint(value, uint64(len(e.scratch)))
		value = append(value, e.scratch...)
	}
	return value
}

// members returns the batch of a change of the members. Every voter encodes it on its own, so it
// has no timestamp.
func (e *encoder) members(change []byte) ([]byte, error) {
	return e.batch(membersEntry, change, record.NoTimestamp)
}

// hash returns the batch with the hash of an image.
func (e *encoder) hash(index int64, hash uint64, now int64) ([]byte, error) {
	e.value = binary.BigEndian.AppendUint64(e.value[:0], uint64(index))
	e.value = binary.BigEndian.AppendUint64(e.value, hash)
	return e.batch(hashEntry, e.value, now)
}

// term returns the batch for Raft's empty entry. Every voter encodes it on its own, so it has no
// timestamp.
func (e *encoder) term() ([]byte, error) { return e.batch(termEntry, nil, record.NoTimestamp) }

func (e *encoder) batch(kind entryKind, value []byte, now int64) ([]byte, error) {
	e.builder.Reset(record.BuildOptions{})
	e.builder.Add(now, []byte{byte(kind)}, value)
	_, batch, err := e.builder.Build(nil)
	if len(value) > keptBytes {
		*e = encoder{}
	}
	return batch, err
}

// kindOf returns the kind and the value of an entry. The value shares the memory of the batch.
func kindOf(b record.Batch) (kind entryKind, value []byte, err error) {
	it := record.NewIterator(b, record.Limits{})
	defer it.Close()
	if !it.Next() {
		return 0, nil, errors.Join(it.Err(), errors.New("a batch without records"))
	}
	r := it.Record()
	if len(r.Key) == 0 {
		return noKey, nil, nil
	}
	kind = entryKind(r.Key[0])
	if len(r.Key) > 1 || kind == noKey || kind > membersEntry {
		return 0, nil, fmt.Errorf("an entry of kind %x, which this version does not know", r.Key)
	}
	if b.Count() != 1 || b.LastOffsetDelta() != 0 {
		return 0, nil, fmt.Errorf("an entry of %d records", b.Count())
	}
	return kind, r.Value, nil
}

// entryOf returns the batch as an entry of Raft. The entry shares the memory of the batch.
func entryOf(b record.Batch) (*raftpb.Entry, error) {
	kind, value, err := kindOf(b)
	if err != nil {
		return nil, err
	}
	e := &raftpb.Entry{Index: new(uint64(b.BaseOffset()) + 1), Term: new(uint64(b.LeaderEpoch()))}
	switch kind {
	case noKey:
		return nil, errors.New("a batch without a key is not an entry")
	case termEntry: // Raft's empty entry has no data
	case membersEntry:
		e.Type, e.Data = raftpb.EntryConfChange.Enum(), value
	default:
		e.Data = b
	}
	return e, nil
}

// decodeDecision appends the records of a decision to dst.
func decodeDecision(dst []meta.Record, value []byte) ([]meta.Record, error) {
	for len(value) > 0 {
		size, n := binary.Uvarint(value)
		if n <= 0 || size > uint64(len(value)-n) {
			return dst, errors.New("a decision with wrong record lengths")
		}
		r, err := meta.DecodeRecord(value[n : n+int(size)])
		if err != nil {
			return dst, err
		}
		dst, value = append(dst, r), value[n+int(size):]
	}
	return dst, nil
}

// decodeHash decodes the value of a hash entry.
func decodeHash(value []byte) (index int64, hash uint64, err error) {
	if len(value) != 16 {
		return 0, 0, fmt.Errorf("a hash of %d bytes", len(value))
	}
	return int64(binary.BigEndian.Uint64(value)), binary.BigEndian.Uint64(value[8:]), nil
}
