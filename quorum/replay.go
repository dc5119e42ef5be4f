package quorum

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// ErrKafka is the error for a directory whose metadata log was written by Apache Kafka. Its records
// have another format, and Millrace does not change them.
var ErrKafka = errors.New("the directory holds the metadata of Apache Kafka: start in an empty directory")

// writtenByKafka reports whether p begins with a control batch. Kafka's metadata logs and snapshots
// do, and those of Millrace have none.
func writtenByKafka(p []byte) bool {
	b, _, err := record.Next(p)
	return err == nil && b.CheckHeader() == nil && b.Control()
}

// findFirst finds the first entry of Raft. It lies after the beginning of the log, and after the
// batches from before Millrace had clusters. The result is the index up to which such old batches
// reach. It is 0 if the log has none.
func (v *voter) findFirst(newest snapshot) (old uint64, err error) {
	d := v.disk
	begin, end := d.log.LogStart(), d.log.LogEnd()
	d.first, d.firstTerm = uint64(newest.next), newest.term
	if begin == end {
		return 0, nil
	}
	p, err := d.read(begin, end, record.HeaderSize)
	if err != nil {
		return 0, err
	}
	if writtenByKafka(p) {
		return 0, ErrKafka
	}
	b, _, err := nextBatch(p, begin)
	if err != nil {
		return 0, err
	}
	kind, _, err := kindOf(b)
	if err != nil {
		return 0, fmt.Errorf("offset %d: %w", begin, err)
	}
	if kind != noKey {
		return 0, v.findTerm(begin)
	}
	return v.oldEnd(newest)
}

// findTerm makes the beginning of the log the first entry if the term before it is known. The term
// is 0 at offset 0. Otherwise the name of a snapshot that ends there holds it.
func (v *voter) findTerm(begin int64) error {
	if begin == 0 {
		v.disk.first, v.disk.firstTerm = 0, 0
		return nil
	}
	names, err := v.disk.store.list()
	for _, name := range names {
		if name.next == begin {
			v.disk.first, v.disk.firstTerm = uint64(begin), name.term
		}
	}
	return err
}

// oldEnd finds the end of the batches from before Millrace had clusters, at or after the snapshot.
// The entries begin there.
func (v *voter) oldEnd(newest snapshot) (uint64, error) {
	d, end := v.disk, uint64(newest.next)
	err := d.scanKinds(newest.next, func(b record.Batch, kind entryKind) bool {
		if kind != noKey {
			return false
		}
		end = uint64(b.NextOffset())
		d.first, d.firstTerm = end, uint64(b.LeaderEpoch())
		return true
	})
	return end, err
}

// scanKinds calls visit for each batch from the offset at to the end of the log, until visit
// returns false.
func (d *disk) scanKinds(at int64, visit func(b record.Batch, kind entryKind) bool) error {
	for end := d.log.LogEnd(); at < end; {
		p, err := d.read(at, end, readStep)
		if err != nil {
			return err
		}
		for len(p) > 0 {
			var b record.Batch
			if b, p, err = nextBatch(p, at); err != nil {
				return err
			}
			kind, _, err := kindOf(b)
			if err != nil {
				return fmt.Errorf("offset %d: %w", at, err)
			}
			if !visit(b, kind) {
				return nil
			}
			at = b.NextOffset()
		}
	}
	return nil
}

// provenCommit returns the index up to which the log is known to be committed, at least the given
// one. A leader changes the members only after the previous change is committed. Raft relies on
// that: a voter that is two changes behind could win an election without a majority of the present
// voters.
func (v *voter) provenCommit(committed uint64) (uint64, error) {
	lastChange := committed
	err := v.disk.scanKinds(int64(committed), func(b record.Batch, kind entryKind) bool {
		if kind == membersEntry {
			committed, lastChange = lastChange, uint64(b.NextOffset())
		}
		return true
	})
	return committed, err
}

// replay applies the log up to the index committed.
func (v *voter) replay(committed uint64) error {
	d := v.disk
	var records []meta.Record
	var pending int // size of their batches in bytes
	apply := func() (err error) {
		// Apply many batches together. Otherwise each batch would copy a topic with many partitions
		// again.
		if len(records) > 0 {
			v.image, err = v.image.Apply(records, v.image.Index()+1)
		}
		v.since.records += int64(len(records))
		v.since.bytes += int64(pending)
		records, pending = records[:0], 0
		return err
	}
	for v.applied < committed {
		p, err := d.read(int64(v.applied), int64(committed), readStep)
		if err != nil {
			return err
		}
		for len(p) > 0 {
			var b record.Batch
			if b, p, err = nextBatch(p, int64(v.applied)); err != nil {
				return err
			}
			if records, err = v.replayBatch(records, b); err != nil {
				return fmt.Errorf("offset %d: %w", b.BaseOffset(), err)
			}
			v.applied = uint64(b.NextOffset())
			pending += len(b)
			if v.applied%hashEvery == 0 && !v.sole {
				if err := apply(); err != nil {
					return err
				}
				v.hashPoint = newHashPoint(v.applied, v.image)
			}
		}
		if err := apply(); err != nil {
			return err
		}
	}
	return nil
}

// replayBatch appends the records of a batch. It skips records that have been applied already.
func (v *voter) replayBatch(records []meta.Record, b record.Batch) ([]meta.Record, error) {
	kind, value, err := kindOf(b)
	if err != nil {
		return records, err
	}
	next := int64(v.applied)
	if kind != noKey && b.BaseOffset() != next {
		return records, fmt.Errorf("an entry where offset %d comes next", next)
	}
	switch kind {
	case decisionEntry:
		return decodeDecision(records, value)
	case membersEntry:
		_, changes, err := decodeChange(value)
		return append(records, changes...), err
	case noKey:
		err = b.Iterate(record.Limits{}, func(r record.Record) error {
			if r.Offset < next {
				return nil
			}
			if r.Offset != next {
				return fmt.Errorf("offset %d follows offset %d", r.Offset, next-1)
			}
			m, err := meta.DecodeRecord(r.Value)
			records = append(records, m)
			next++
			return err
		})
	}
	return records, err
}
