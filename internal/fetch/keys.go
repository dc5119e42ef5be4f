package fetch

import (
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/wire/record"
)

// ErrMissedRemoval means that a copy lacks a tombstone or a marker that the source no longer has.
var ErrMissedRemoval = errors.New("the source has compacted away a tombstone or a transaction marker before it was copied")

var errTooManyKeys = errors.New("the keys do not fit into memory")

// Reader returns some consecutive batches of a log, beginning with the first one that ends above an
// offset. It returns none only at the end of the log.
type Reader func(offset int64) ([]Batch, error)

// KeyComparison finds out whether the copy of a compacted partition has missed a tombstone or a
// marker. Both logs may grow and be compacted while it runs.
//
// It walks through both logs, and suspects each record that only the copy has. The source has removed
// such a record in favour of a later one with its key, so that later record clears the suspicion if
// the copy has it. Likewise the source compacts only finished transactions, so the copy must have the
// marker of a transaction whose batches are gone there.
type KeyComparison struct {
	Copy, Source Reader
	// CatchUp waits until the copy has all records that the source has now. It returns the offsets
	// of the copy, without those that the source has deleted by retention.
	CatchUp func() (start, end int64, err error)
	// MaxKeys limits the suspected keys in memory. More keys are divided among several passes.
	MaxKeys int
	Limits  record.Limits
}

// Run returns ErrMissedRemoval, nil, or the error that has interrupted the comparison.
func (c *KeyComparison) Run() error { return c.compareRange(maphash.MakeSeed(), 0, math.MaxUint64) }

// compareRange compares the keys whose hashes lie between two numbers, inclusive.
func (c *KeyComparison) compareRange(seed maphash.Seed, low, high uint64) error {
	pass := keyPass{KeyComparison: c, seed: seed, low: low, high: high, keys: map[uint64]int64{}, txns: map[int64]openTxn{}}
	if err := pass.run(); err != errTooManyKeys {
		return err
	}
	middle := low + (high-low)/2
	if err := c.compareRange(seed, low, middle); err != nil {
		return err
	}
	return c.compareRange(seed, middle+1, high)
}

type keyPass struct {
	*KeyComparison
	seed      maphash.Seed
	low, high uint64
	keys      map[uint64]int64  // the offsets of suspected records, by the hashes of their keys
	txns      map[int64]openTxn // by producer ID
	unended   []int64           // offsets in transactions that lack their markers
}

type openTxn struct {
	lastOffset    int64
	producerEpoch int16
	atSource      bool // the source has one of its batches, and therefore keeps its marker
}

func (p *keyPass) run() error {
	start, compared, err := p.CatchUp()
	if err != nil {
		return err
	}
	source := cursor{read: p.Source}
	err = p.eachCopied(start, compared, func(b Batch) error {
		theirs, err := source.seek(max(b.BaseOffset(), start))
		if err != nil {
			return err
		}
		return p.add(b, theirs.Batch)
	})
	if err != nil {
		return err
	}
	start, end, err := p.CatchUp()
	if err != nil {
		return err
	}
	if err := p.eachCopied(compared, end, func(b Batch) error { return p.add(b, b.Batch) }); err != nil {
		return err
	}
	return p.confirm(start)
}

func (p *keyPass) eachCopied(from, to int64, each func(Batch) error) error {
	for ours := (cursor{read: p.Copy}); from < to; {
		b, err := ours.seek(from)
		if err != nil || b.Batch == nil || b.BaseOffset() >= to {
			return err
		}
		if err := each(b); err != nil {
			return err
		}
		from = b.NextOffset()
	}
	return nil
}

// add takes the next batch of the copy, and the batch that the source has at its place or later.
func (p *keyPass) add(b Batch, theirs record.Batch) error {
	if theirs != nil && theirs.BaseOffset() >= b.NextOffset() {
		theirs = nil
	}
	if theirs != nil && theirs.MarksLoss() { // the source has lost these records, and has not compacted them
		theirs = b.Batch
	}
	if b.Control() {
		if b.Count() > 0 {
			delete(p.txns, b.ProducerID())
		}
		return nil
	}
	if b.Transactional() {
		txn, open := p.txns[b.ProducerID()]
		if open && !txn.atSource && txn.producerEpoch != b.ProducerEpoch() {
			p.unended = append(p.unended, txn.lastOffset)
		}
		p.txns[b.ProducerID()] = openTxn{b.LastOffset(), b.ProducerEpoch(), txn.atSource || theirs != nil}
	}
	same := theirs != nil && theirs.CRC() == b.CRC()
	if b.Aborted || (same && len(p.keys) == 0) {
		return nil
	}
	kept, err := p.offsetsIn(theirs)
	if err != nil {
		return err
	}
	return b.Skim(p.Limits, func(r record.Record) error {
		hash := maphash.Bytes(p.seed, r.Key)
		_, atSource := slices.BinarySearch(kept, r.Offset)
		switch {
		case r.Key == nil || hash < p.low || hash > p.high:
		case atSource || r.Value == nil:
			delete(p.keys, hash)
		case len(p.keys) > p.MaxKeys:
			return errTooManyKeys
		default:
			p.keys[hash] = r.Offset
		}
		return nil
	})
}

// offsetsIn returns the sorted offsets of the records in a batch, which may be nil.
func (p *keyPass) offsetsIn(b record.Batch) (offsets []int64, err error) {
	if b == nil {
		return nil, nil
	}
	err = b.Skim(p.Limits, func(r record.Record) error {
		offsets = append(offsets, r.Offset)
		return nil
	})
	slices.Sort(offsets)
	return offsets, err
}

// confirm reads the remaining suspects again. The copy's own compaction may have removed one together
// with its tombstone or marker during the pass, and an open transaction may have been aborted.
func (p *keyPass) confirm(start int64) error {
	for _, txn := range p.txns {
		if !txn.atSource {
			p.unended = append(p.unended, txn.lastOffset)
		}
	}
	slices.Sort(p.unended)
	ours := cursor{read: p.Copy}
	for _, offset := range p.unended {
		b, err := ours.seek(offset)
		if err != nil {
			return err
		}
		if b.Batch != nil && b.BaseOffset() <= offset && offset >= start {
			return fmt.Errorf("%w: the transaction of producer %d at offset %d has no marker here", ErrMissedRemoval, b.ProducerID(), offset)
		}
	}
	ours = cursor{read: p.Copy}
	for _, offset := range slices.Sorted(maps.Values(p.keys)) {
		b, err := ours.seek(offset)
		if err != nil {
			return err
		}
		if offset < start || b.Aborted {
			continue
		}
		offsets, err := p.offsetsIn(b.Batch)
		if err != nil {
			return err
		}
		if slices.Contains(offsets, offset) {
			return fmt.Errorf("%w: the key of the record at offset %d is live here and gone there", ErrMissedRemoval, offset)
		}
	}
	return nil
}

// cursor moves forward through a log.
type cursor struct {
	read    Reader
	batches []Batch
}

// seek returns the first batch that ends above an offset, or the zero Batch at the end of the log.
func (c *cursor) seek(offset int64) (b Batch, err error) {
	for len(c.batches) > 0 && c.batches[0].NextOffset() <= offset {
		c.batches = c.batches[1:]
	}
	if len(c.batches) == 0 {
		if c.batches, err = c.read(offset); err != nil || len(c.batches) == 0 {
			return Batch{}, err
		}
	}
	return c.batches[0], nil
}
