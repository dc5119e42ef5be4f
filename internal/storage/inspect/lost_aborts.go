package inspect

import (
	"cmp"
	"math"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Among lost offsets, Repair restores three kinds of transaction markers:
//
//   - An abort marker that a verified transaction index lists was at that very offset. It is an ordinary
//     batch.
//   - Any other abort marker is a guess: an unverified index may be corrupt, and abortUndecided adds more.
//   - A commit marker (lost_commits.go) has the right outcome, but its offset is a guess.
//
// A guess may take the offset of a lost record, so it is a loss marker (record.AppendLossMarker).

// noteDamagedBatch notes what the header of a batch with a wrong checksum says about markers. The
// batch fills the bytes between two good ones, or follows another such batch.
func (v *verifier) noteDamagedBatch(b record.Batch) {
	switch {
	case b.Control():
		v.damagedMarkers[b.ProducerID()] = b.BaseOffset()
	case len(b) <= markerSize: // the damage may have changed its attributes
	case b.BaseOffset() == v.next:
		v.damagedRecords = Span{v.next, b.NextOffset()}
	case b.BaseOffset() == v.damagedRecords.To:
		v.damagedRecords.To = b.NextOffset()
	}
}

// markerSize is the length of a batch with a transaction marker.
const markerSize = record.HeaderSize + 17

// abortUndecided adds ends for the transactions whose markers may be among the lost offsets up to
// to, in the segment with that base. A transaction that a complete index does not list was
// committed. If the index is lost, too, the outcome is unknown, and readers must not take it for a
// commit.
func (v *verifier) abortUndecided(base, to int64) {
	open := v.replay.OpenTransactions()
	if len(open) == 0 || to <= v.next || v.damagedRecords == (Span{v.next, to}) {
		return
	}
	free := v.freeOffsets(to, len(open))
	stillOpen, snapshotAt := v.openAtNextSnapshot(to)
	open = slices.DeleteFunc(open, func(t engine.AbortedTxn) bool { return slices.Contains(stillOpen, t) })
	if len(free) == 0 {
		return // all lost batches are known markers
	}
	for _, t := range open {
		v.spansLoss[t.FirstOffset] = true
	}
	if v.hasAllAborted(v.next, to) {
		return
	}
	open = slices.DeleteFunc(open, func(t engine.AbortedTxn) bool {
		return slices.ContainsFunc(v.ends, func(a index.Aborted) bool {
			return a.ProducerID == t.ProducerID && a.FirstOffset <= t.FirstOffset && v.next <= a.LastOffset && a.LastOffset < snapshotAt
		})
	})
	if len(open) > len(free) {
		v.sortByEvidence(open)
	}
	for i, t := range open {
		if i >= len(free) {
			v.out.Unmarked = append(v.out.Unmarked, t.FirstOffset)
			continue
		}
		a := index.Aborted{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, LastOffset: free[i]}
		at, _ := slices.BinarySearchFunc(v.ends, a, byLastOffset)
		v.ends = slices.Insert(v.ends, at, a)
		v.indexRestored(base, a)
	}
}

func (v *verifier) noteAborted(firstOffset int64) {
	if at, isNoted := slices.BinarySearch(v.out.Aborted, firstOffset); !isNoted {
		v.out.Aborted = slices.Insert(v.out.Aborted, at, firstOffset)
	}
}

// apply passes a batch of the repaired log to the replay, and returns the transaction that it
// aborts.
//
// A broker that has skipped a damaged marker lists the next abort of that producer with the first
// offset of the earlier transaction. If the repaired log has that marker, the entry is corrected.
// Otherwise both transactions count as aborted, and only a verified index shows that this is no
// guess.
func (v *verifier) apply(b record.Batch) (aborted index.Aborted, ended bool) {
	aborted, ended = v.replay.Apply(b)
	if RecordsLoss(b) {
		v.lostTo = b.NextOffset()
	}
	if b.Control() {
		delete(v.hasRecords, b.ProducerID())
	} else if b.Transactional() && !v.replay.Lost() {
		v.hasRecords[b.ProducerID()] = true
	}
	if !b.Control() || (!v.incomplete && len(v.out.Damages) == 0) {
		return aborted, ended
	}
	at := b.BaseOffset()
	isIncluded := true // the entry of the marker includes the begin of the transaction
	if i, isListed := slices.BinarySearchFunc(v.allEnds, index.Aborted{LastOffset: at}, byLastOffset); isListed {
		previous, hasPrevious := v.lastMarkers[b.ProducerID()]
		first := v.allEnds[i].FirstOffset
		isIncluded = first <= aborted.FirstOffset
		mayBeGone := v.compacted || first < max(v.lostTo, v.out.Folder.LogStart, v.out.Folder.Bases[0])
		isMisplaced := ended && (first > aborted.FirstOffset || (first < aborted.FirstOffset && !mayBeGone))
		if isMisplaced || v.allEnds[i].ProducerID != b.ProducerID() || (hasPrevious && first <= previous) {
			v.correctedEnds[at] = nil
			if ended {
				v.correctedEnds[at] = []index.Aborted{aborted}
			}
		} else if entry := v.withOpenTransactions(v.allEnds[i]); entry != v.allEnds[i] {
			v.correctedEnds[at] = []index.Aborted{entry}
		}
	}
	v.lastMarkers[b.ProducerID()] = at
	if ended && v.spansLoss[aborted.FirstOffset] && !(isIncluded && v.hasAllAborted(at, at+1)) {
		v.noteAborted(aborted.FirstOffset)
	}
	return aborted, ended
}

// withOpenTransactions lowers the last stable offset of the entry for the current marker to the
// oldest open transaction. A broker that has skipped the first records of that transaction may have
// written a higher one, at which readers would stop their search for its abort.
func (v *verifier) withOpenTransactions(a index.Aborted) index.Aborted {
	for _, t := range v.replay.OpenTransactions() {
		a.LastStable = min(a.LastStable, t.FirstOffset)
	}
	return a
}

// mayBeForgotten reports whether the indexes need no entry for the open transaction of a producer.
// Only a snapshot knows of it, and compaction removes the entry of a transaction without records.
func (v *verifier) mayBeForgotten(producer int64) bool { return v.compacted && !v.hasRecords[producer] }

// hasAllAborted reports whether the transaction indexes list all abort markers in a range of
// offsets. Millrace keeps checksums of its indexes. Where they are missing, as after a healing, the
// indexes may be missing, too. Kafka's logs never have checksums.
func (v *verifier) hasAllAborted(from, to int64) bool {
	isComplete, isKnown := engine.HasAllAborted(v.abortSums, v.allEnds, from, to)
	return isComplete || (!isKnown && !v.endsMissing && v.out.Folder.ID.IsZero())
}

// freeOffsets returns up to limit of the lost offsets below to at which no index has a marker.
func (v *verifier) freeOffsets(to int64, limit int) (free []int64) {
	for offset := v.next; offset < to && len(free) < limit; offset++ {
		if _, isTaken := slices.BinarySearchFunc(v.ends, index.Aborted{LastOffset: offset}, byLastOffset); !isTaken {
			free = append(free, offset)
		}
	}
	return free
}

// openAtNextSnapshot returns the open transactions in the first snapshot from an offset on, and the
// offset of that snapshot, or MaxInt64.
func (v *verifier) openAtNextSnapshot(from int64) (open []engine.AbortedTxn, offset int64) {
	i := slices.IndexFunc(v.snapshots, func(s named) bool { return s.offset >= from })
	if i < 0 {
		return nil, math.MaxInt64
	}
	content, _ := readSmall(v.fs, filepath.Join(v.out.Folder.Path, v.snapshots[i].name)) // checkSnapshots reports an error
	var later engine.Replay
	later.Load(v.snapshots[i].name, content)
	return later.OpenTransactions(), v.snapshots[i].offset
}

// evidence tells how likely the batches of a producer make it that its transaction has ended in the
// lost offsets. The most likely case comes first.
type evidence int

const (
	markerDamaged evidence = iota // a damaged batch still has the header of such a marker
	nextEpoch                     // records with a new epoch cannot belong to the transaction
	noBatch                       // the transaction may also be still open
	sameEpoch                     // the records may continue the transaction, or begin another one
	markerFollows                 // the marker ends this transaction, unless it ends an empty one
)

// sortByEvidence decides between transactions if fewer offsets are lost than transactions are open.
// Only some of them can have ended there, and those come first. It reads the batches behind the
// damage.
func (v *verifier) sortByEvidence(open []engine.AbortedTxn) {
	found := map[int64]evidence{}
	see := func(b record.Batch) {
		id := b.ProducerID()
		if _, isKnown := found[id]; isKnown || !slices.ContainsFunc(open, func(t engine.AbortedTxn) bool { return t.ProducerID == id }) {
			return
		}
		switch {
		case b.Control():
			found[id] = markerFollows
		case b.ProducerEpoch() == v.replay.ProducerEpoch(id):
			found[id] = sameEpoch
		default:
			found[id] = nextEpoch
		}
	}
	bases, position := v.out.Folder.Bases, v.position
	for i, _ := slices.BinarySearch(bases, v.base); i < len(bases) && len(found) < len(open); i++ {
		// The check of that segment reports an error.
		_ = Content(v.fs, segment.Path(v.out.Folder.Path, bases[i], ".log"), func(content []byte) error {
			for b, rest, err := record.Next(content[min(position, len(content)):]); err == nil && len(found) < len(open); b, rest, err = record.Next(rest) {
				see(b)
			}
			return nil
		})
		position = 0
	}
	evidenceOf := func(t engine.AbortedTxn) evidence {
		if at, ok := v.damagedMarkers[t.ProducerID]; ok && at >= v.next {
			return markerDamaged
		}
		if e, ok := found[t.ProducerID]; ok {
			return e
		}
		return noBatch
	}
	slices.SortStableFunc(open, func(a, b engine.AbortedTxn) int { return cmp.Compare(evidenceOf(a), evidenceOf(b)) })
}
