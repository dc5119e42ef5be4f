package model

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/bits"
	"path"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
)

// The engine reads a producer file or a transaction index only after a certain truncation, crash or
// fetch, so a wrong one may stay unseen for the rest of a script. This file therefore compares them
// with the model directly. It decodes them as docs/format.md says, without the code of the engine.

// stateFiles has the files of a partition directory that follow from its batches, by the offsets in
// their names.
type stateFiles struct {
	bases                            []int64 // of the segments, ascending
	producers, snapshots, txnIndexes map[int64][]byte
	abortHashes                      []byte
}

func readStateFiles(disk *vfs.Mem, dir string) stateFiles {
	f := stateFiles{producers: map[int64][]byte{}, snapshots: map[int64][]byte{}, txnIndexes: map[int64][]byte{}}
	f.abortHashes, _ = vfs.ReadFile(disk, path.Join(dir, "millrace-aborts"), 1<<20) // a short log has none
	entries, _ := disk.ReadDir(dir)                                                 // an empty log has no partition directory
	for _, e := range entries {
		name := e.Name()
		offset, err := strconv.ParseInt(name[:min(20, len(name))], 10, 64)
		if err != nil {
			continue
		}
		var files map[int64][]byte
		switch kindOf(name) {
		case ".log":
			f.bases = append(f.bases, offset)
		case ".producers":
			files = f.producers
		case ".snapshot":
			files = f.snapshots
		case ".txnindex":
			files = f.txnIndexes
		}
		if files != nil {
			files[offset], _ = vfs.ReadFile(disk, path.Join(dir, name), 1<<20) // an unreadable file counts as empty
		}
	}
	return f
}

// producerState is an entry of a producer file.
type producerState struct {
	id               int64
	epoch            int16
	coordinatorEpoch int32
	lastTimestamp    int64
	txnFirst         int64
	window           []pastBatch // the oldest first
}

type pastBatch struct {
	lastSequence, offsetDelta int32
	lastOffset, timestamp     int64
}

// abortEntry is an entry of a transaction index.
type abortEntry struct{ producer, first, marker, lastStable int64 }

func int16At(b []byte, at int) int16 { return int16(binary.BigEndian.Uint16(b[at:])) }
func int32At(b []byte, at int) int32 { return int32(binary.BigEndian.Uint32(b[at:])) }
func int64At(b []byte, at int) int64 { return int64(binary.BigEndian.Uint64(b[at:])) }

func decodeProducers(b []byte, offset int64) (list []producerState, isValid bool) {
	if secondreader.Producers(b, offset) == nil {
		return nil, false
	}
	for b = b[24:]; len(b) > 0; b = b[32+24*int(b[10]):] {
		s := producerState{id: int64At(b, 0), epoch: int16At(b, 8), coordinatorEpoch: int32At(b, 12), lastTimestamp: int64At(b, 16), txnFirst: int64At(b, 24)}
		for past := range slices.Chunk(b[32:32+24*int(b[10])], 24) {
			s.window = append(s.window, pastBatch{int32At(past, 0), int32At(past, 4), int64At(past, 8), int64At(past, 16)})
		}
		list = append(list, s)
	}
	return list, true
}

// decodeSnapshot returns windows of at most one batch, without a timestamp.
func decodeSnapshot(b []byte) (list []producerState, isValid bool) {
	if secondreader.KafkaProducers(b) == nil {
		return nil, false
	}
	for e := range slices.Chunk(b[10:], 46) {
		s := producerState{id: int64At(e, 0), epoch: int16At(e, 8), coordinatorEpoch: int32At(e, 34), lastTimestamp: int64At(e, 26), txnFirst: int64At(e, 38)}
		if last := (pastBatch{int32At(e, 10), int32At(e, 22), int64At(e, 14), 0}); last != (pastBatch{-1, 0, -1, 0}) {
			s.window = append(s.window, last)
		}
		list = append(list, s)
	}
	return list, true
}

func decodeTxnIndex(b []byte) (list []abortEntry, isValid bool) {
	for ; len(b) >= 34 && int16At(b, 0) == 0; b = b[34:] {
		list = append(list, abortEntry{int64At(b, 2), int64At(b, 10), int64At(b, 18), int64At(b, 26)})
	}
	return list, len(b) == 0
}

// hashedRange is an entry of millrace-aborts.
type hashedRange struct {
	from, to int64
	hash     uint64
}

// mustRebuild is the hash of a range whose indexes the engine rebuilds before it uses them.
const mustRebuild = 1

func decodeAbortHashes(b []byte) (list []hashedRange) {
	if len(b) > 0 && (len(b)%24 != 8 || string(b[:4]) != "MRab" || uint32(int32At(b, 4)) != crc32.Checksum(b[8:], crc32.MakeTable(crc32.Castagnoli))) {
		return []hashedRange{{0, math.MaxInt64, mustRebuild}}
	}
	for e := range slices.Chunk(b[min(8, len(b)):], 24) {
		list = append(list, hashedRange{int64At(e, 0), int64At(e, 8), uint64(int64At(e, 16))})
	}
	return list
}

// matches reports whether the entries with markers in the range have its hash. The engine then uses
// them without a look at the batches.
func (r hashedRange) matches(entries []abortEntry) bool {
	var hash uint64
	for _, e := range entries {
		if r.from <= e.marker && e.marker < r.to {
			for _, v := range [4]int64{e.producer, e.first, e.marker, e.lastStable} {
				hash = (bits.RotateLeft64(hash, 29) + uint64(v) + 1) * 0x9e3779b97f4a7c15
			}
		}
	}
	return hash == r.hash
}

// stateCheck compares the files of one log with its batches.
type stateCheck struct {
	stateFiles
	p *partition
	// exactFrom is the offset from which the engine must know all batches. It may have derived a
	// file after compaction, a deletion or a loss had removed earlier ones. 0: nothing is
	// forgotten.
	exactFrom int64
	// removalsBelow is the offset below which compaction may have removed records that the model
	// has.
	removalsBelow int64
	// hasLostBatches means that the files may know batches below exactFrom which the model lacks.
	hasLostBatches bool
	mayBeTorn      bool // a power cut or a failed write may have left an invalid file
}

func (c *stateCheck) isExact(b *batch) bool { return b.bytes.BaseOffset() >= c.exactFrom }

// checkProducerFiles checks each file that the engine could load.
func (c *stateCheck) checkProducerFiles() error {
	for _, kind := range []string{".producers", ".snapshot"} {
		files, window := c.producers, 5
		if kind == ".snapshot" {
			files, window = c.snapshots, 1
		}
		for _, offset := range slices.Sorted(maps.Keys(files)) {
			list, isValid := decodeProducers(files[offset], offset)
			if kind == ".snapshot" {
				list, isValid = decodeSnapshot(files[offset])
			}
			var err error
			switch {
			case offset > c.p.end:
				err = fmt.Errorf("it lies above the end of the log, which is %d", c.p.end)
			case offset < c.bases[0] || (!isValid && c.mayBeTorn):
			case offset > c.p.start && c.p.batchBase(offset) != offset:
				err = errors.New("its offset lies inside a batch")
			case !isValid:
				err = fmt.Errorf("it is invalid: %x", files[offset])
			default:
				err = c.checkProducerList(list, offset, window)
			}
			if err != nil {
				return fmt.Errorf("the file %d%s is wrong: %w", offset, kind, err)
			}
		}
	}
	return nil
}

// checkProducerList checks the state of the producers after the batches below an offset. window is
// the number of batches that the file has room for.
func (c *stateCheck) checkProducerList(list []producerState, offset int64, window int) error {
	var batches [len(c.p.producerEpochs)][]*batch // by producer
	for i := range c.p.batches {
		if b := &c.p.batches[i]; b.bytes.ProducerID() >= 0 && b.bytes.BaseOffset() < offset {
			batches[b.bytes.ProducerID()] = append(batches[b.bytes.ProducerID()], b)
		}
	}
	for id, own := range batches {
		if len(list) > 0 && list[0].id == int64(id) {
			if err := c.checkProducer(list[0], own, window); err != nil {
				return fmt.Errorf("it has %+v, but %w", list[0], err)
			}
			if list[0].txnFirst >= 0 && c.hasRemovedNextMarker(list[0].id, offset) {
				return fmt.Errorf("it has %+v, but compaction has removed the marker that ends this transaction", list[0])
			}
			list = list[1:]
		} else if len(own) > 0 && c.isExact(own[len(own)-1]) {
			return fmt.Errorf("it lacks producer %d", id)
		}
	}
	if len(list) > 0 {
		return fmt.Errorf("it has %+v, which is unknown or out of order", list[0])
	}
	return nil
}

// hasRemovedNextMarker reports whether compaction has removed the first marker of a producer from
// an offset on.
func (c *stateCheck) hasRemovedNextMarker(producer, offset int64) bool {
	i := slices.IndexFunc(c.p.batches, func(b batch) bool {
		return b.bytes.ProducerID() == producer && b.bytes.Control() && b.bytes.BaseOffset() >= offset
	})
	return i >= 0 && c.p.batches[i].removed != 0
}

// stateAfter returns the state of a producer after some of its batches, with an unlimited window.
func stateAfter(batches []*batch) producerState {
	s := producerState{coordinatorEpoch: -1, txnFirst: -1}
	for _, b := range batches {
		if b.bytes.ProducerEpoch() != s.epoch {
			s.window = nil
		}
		s.id, s.epoch = b.bytes.ProducerID(), b.bytes.ProducerEpoch()
		s.lastTimestamp = b.bytes.MaxTimestamp()
		if b.bytes.Control() {
			s.txnFirst = -1
			if len(b.records) > 0 { // the model of a copy may have a marker that compaction has emptied
				s.coordinatorEpoch = int32At(b.records[0].Value, 2)
			}
			continue
		}
		s.window = append(s.window, pastBatch{b.lastSequence(), b.bytes.LastOffsetDelta(), b.bytes.LastOffset(), b.bytes.MaxTimestamp()})
		if b.bytes.Transactional() && s.txnFirst < 0 {
			s.txnFirst = b.bytes.BaseOffset()
		}
	}
	return s
}

// checkProducer checks an entry against the batches of its producer. The entry must know at least
// the exact batches, and at most all.
func (c *stateCheck) checkProducer(got producerState, own []*batch, window int) error {
	exact := slices.DeleteFunc(slices.Clone(own), func(b *batch) bool { return !c.isExact(b) })
	most, least := stateAfter(own), stateAfter(exact)
	hasMarker := least.coordinatorEpoch >= 0
	isWhole := len(exact) == len(own) && !c.hasLostBatches
	switch {
	case len(exact) == 0 && c.hasLostBatches:
		return nil
	case len(own) == 0:
		return errors.New("that producer has no batch")
	case len(exact) > 0 && (got.epoch != least.epoch || got.lastTimestamp != least.lastTimestamp):
		return fmt.Errorf("the last batch has the epoch %d and the timestamp %d", least.epoch, least.lastTimestamp)
	case (hasMarker || isWhole) && (got.coordinatorEpoch != least.coordinatorEpoch || got.txnFirst != least.txnFirst):
		return fmt.Errorf("the coordinator epoch is %d, and the open transaction begins at %d", least.coordinatorEpoch, least.txnFirst)
	case least.txnFirst >= 0 && (got.txnFirst < 0 || got.txnFirst > least.txnFirst):
		return fmt.Errorf("offset %d belongs to an open transaction", least.txnFirst)
	case !c.hasLostBatches && got.txnFirst >= 0 && (most.txnFirst < 0 || got.txnFirst < most.txnFirst):
		return fmt.Errorf("the open transaction begins at %d", most.txnFirst)
	}
	if window == 1 {
		for i := range least.window {
			least.window[i].timestamp = 0
		}
	}
	want := least.window[max(len(least.window)-window, 0):]
	older := len(got.window) - len(want)
	if older < 0 || (older > 0 && isWhole) || !slices.Equal(got.window[older:], want) {
		return fmt.Errorf("the last batches are %+v", want)
	}
	for _, past := range got.window[:older] {
		isSame := func(b *batch) bool {
			return b.bytes.LastOffset() == past.lastOffset && b.lastSequence() == past.lastSequence && b.bytes.ProducerEpoch() == got.epoch
		}
		if !c.hasLostBatches && !slices.ContainsFunc(own, isSame) {
			return fmt.Errorf("the batch %+v was never appended", past)
		}
	}
	return nil
}

// hasProducersBelow reports whether the engine must know a producer at an offset.
func (c *stateCheck) hasProducersBelow(offset int64) bool {
	return slices.ContainsFunc(c.p.batches, func(b batch) bool {
		return b.bytes.ProducerID() >= 0 && b.bytes.BaseOffset() < offset && c.isExact(&b)
	})
}

// abortsOf returns the entries that a list of batches gives.
func abortsOf(batches []batch) (list []abortEntry) {
	open := map[int64]int64{} // first offsets by producer
	for _, b := range batches {
		id, offset := b.bytes.ProducerID(), b.bytes.BaseOffset()
		first, isOpen := open[id]
		if isMarker, commits := secondreader.Batch(b.bytes).Marker(); isMarker && isOpen {
			delete(open, id)
			if !commits {
				list = append(list, abortEntry{id, first, offset, slices.Min(append(slices.Collect(maps.Values(open)), offset+1))})
			}
		} else if b.bytes.Transactional() && !b.bytes.Control() && !isOpen {
			open[id] = offset
		}
	}
	return list
}

// checkTxnIndexes checks the entries of the transaction indexes. The engine writes them late, so
// an entry may be missing unless its marker is below completeTo, or in a range with a matching
// hash.
func (c *stateCheck) checkTxnIndexes(completeTo int64) error {
	var got []abortEntry
	hashes := decodeAbortHashes(c.abortHashes)
	for i, base := range c.bases {
		next := int64(math.MaxInt64)
		if i+1 < len(c.bases) {
			next = c.bases[i+1]
		}
		if slices.ContainsFunc(hashes, func(r hashedRange) bool { return r.hash == mustRebuild && r.from < next && base < r.to }) {
			completeTo = min(completeTo, base)
			hashes = slices.DeleteFunc(hashes, func(r hashedRange) bool { return r.hash != mustRebuild && r.from < next && base < r.to })
			continue
		}
		list, isValid := decodeTxnIndex(c.txnIndexes[base])
		if !isValid {
			return fmt.Errorf("the file %d.txnindex is invalid: %x", base, c.txnIndexes[base])
		}
		for _, e := range list {
			if e.marker >= next {
				break // it is left over from a truncation or a loss
			}
			if e.marker < base || (len(got) > 0 && e.marker <= got[len(got)-1].marker) {
				return fmt.Errorf("the entry %+v of the file %d.txnindex is out of place", e, base)
			}
			got = append(got, e)
		}
	}
	// A batch that the log still serves is never forgotten.
	served := slices.DeleteFunc(slices.Clone(c.p.batches), func(b batch) bool {
		isRemoved := b.isGone || b.removed != 0 || b.bytes.Count() == 0 || b.bytes.BaseOffset() < c.removalsBelow
		return !c.isExact(&b) && !b.bytes.Control() && (isRemoved || b.bytes.NextOffset() <= c.p.start)
	})
	most, least := abortsOf(c.p.batches), abortsOf(served)
	for _, e := range got {
		if err := c.checkAbortEntry(e, most, least); err != nil && e.marker >= c.p.start {
			return fmt.Errorf("a transaction index has %+v, but %w", e, err)
		}
	}
	for _, want := range least {
		isListed := slices.ContainsFunc(got, func(e abortEntry) bool { return e.marker == want.marker })
		isTrusted := func(r hashedRange) bool { return r.from <= want.marker && want.marker < r.to && r.matches(got) }
		if !isListed && want.marker >= c.bases[0] && (want.marker < completeTo || slices.ContainsFunc(hashes, isTrusted)) {
			return fmt.Errorf("the transaction indexes lack %+v", want)
		}
	}
	return nil
}

// checkAbortEntry checks that an entry lies between those that all batches give, and those that the
// served ones give.
func (c *stateCheck) checkAbortEntry(got abortEntry, most, least []abortEntry) error {
	isSame := func(e abortEntry) bool { return e.marker == got.marker && e.producer == got.producer }
	// A reader stops at an entry whose last stable offset is behind its range, and would miss a
	// later entry.
	for _, later := range least {
		if later.marker > got.marker && later.first < got.lastStable {
			return fmt.Errorf("it hides %+v", later)
		}
	}
	if i := slices.IndexFunc(least, isSame); i >= 0 && (got.first > least[i].first || got.lastStable > least[i].lastStable) {
		return fmt.Errorf("the batches give %+v", least[i])
	}
	if c.hasLostBatches {
		return nil
	}
	i := slices.IndexFunc(most, isSame)
	if i < 0 {
		return errors.New("no transaction is aborted there")
	}
	if got.first < most[i].first || got.lastStable < most[i].lastStable {
		return fmt.Errorf("the batches give %+v", most[i])
	}
	return nil
}
