package inspect

import (
	"math"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/wire/record"
)

// Among lost offsets, Repair restores three kinds of transaction markers:
//
//   - An abort marker that the transaction index lists was at that very offset. It is an ordinary batch,
//     so another replica may still bring back the records around it.
//   - An abort marker for a transaction whose outcome is unknown (abortUndecided) is a guess.
//   - A commit marker (commitBefore, restoreCommits) has the right outcome, but its offset is a guess.
//     The records of another replica may replace it later.
//
// A guess may take the offset of a lost record, so it is a loss marker (record.AppendLossMarker).

// fill adds the pieces for the lost offsets up to to, which follow the batches of the segment with
// that base. They get the leader epochs in the checkpoint, within the epochs of their neighbours;
// after is the epoch of the next batch.
func (v *verifier) fill(pieces *[]piece, base, to int64, after int32) {
	next := v.next
	epochAt := func(offset int64) int32 {
		if v.epochsBad {
			return max(0, v.epoch)
		}
		return max(0, v.epoch, min(v.epochs.At(offset), after))
	}
	loseUpTo := func(to int64) {
		for _, end := range append(v.epochs.Starts(), to) {
			if end = min(end, to); end > next && (end == to || epochAt(end) != epochAt(next)) {
				*pieces = append(*pieces, piece{first: next, next: end, epoch: epochAt(next)})
				next = end
			}
		}
	}
	v.checkSnapshots(next)
	for ; len(v.snapshots) > 0 && v.snapshots[0].offset < to; v.snapshots = v.snapshots[1:] {
		v.replace(v.snapshots[0].name, nil) // it describes the lost batches, and would contradict the new ones
	}
	v.abortUndecided(base, to)
	for len(v.ends) > 0 && v.ends[0].LastOffset < to {
		a := v.ends[0]
		v.ends = v.ends[1:]
		if a.LastOffset < next || v.replay.Lost() {
			continue
		}
		loseUpTo(a.LastOffset)
		v.commitBefore(a)
		marker, _ := v.replay.Abort(a)
		marker.Stamp(a.LastOffset, epochAt(a.LastOffset))
		_, ended := v.replay.Apply(marker)
		v.restoredEnds[a.ProducerID] = append(v.restoredEnds[a.ProducerID], a.LastOffset)
		if pieces != &v.pieces { // an earlier segment
			v.indexRestored(base, a)
		} else if ended {
			v.aborted = append(v.aborted, a) // the index knows the begin, the batches may not
		}
		if v.guessedEnds[a.LastOffset] {
			*pieces = append(*pieces, guessed(marker))
		} else {
			*pieces = append(*pieces, piece{batch: marker})
		}
		next = a.LastOffset + 1
	}
	loseUpTo(to)
	v.checkSnapshots(to)
}

// guessed returns the piece with the loss marker for a stamped marker.
func guessed(marker record.Batch) piece {
	m, _ := record.ParseControl(marker) // Replay has built it
	_, b := record.AppendLossMarker(nil, m)
	b.Stamp(marker.BaseOffset(), marker.LeaderEpoch())
	return piece{first: b.BaseOffset(), next: b.NextOffset(), batch: b}
}

// commitBefore restores the lost commit marker of the transaction that the same producer had before
// a. Otherwise a log that is read again, as by a new follower, would have one aborted transaction
// in place of both. The marker gets the last lost offset between the two.
func (v *verifier) commitBefore(a index.Aborted) {
	marker, after, ok := v.replay.Commit(a)
	isAborted := func(t engine.AbortedTxn) bool { return t.ProducerID == a.ProducerID && v.isAborted(t, math.MaxInt64) }
	if !ok || slices.ContainsFunc(v.replay.OpenTransactions(), isAborted) { // an acceptance may have aborted it at a later offset
		return
	}
	lists := append(v.out.pieceLists(), &v.pieces)
	if insertCommit(lists, lostCommit{marker, after + 1, a.FirstOffset}) {
		v.replay.Apply(marker)
	}
}

// lostCommit is a lost commit marker whose offset was at least from, and below to.
type lostCommit struct {
	marker   record.Batch
	from, to int64
}

// pieceLists returns the pieces of each segment that the verifier has read.
func (c *Checked) pieceLists() (lists []*[]piece) {
	for i := range c.segments {
		lists = append(lists, &c.segments[i].pieces)
	}
	return lists
}

// insertCommit stamps a marker with the last lost offset that it may have had, and adds its piece.
// It returns false if there is no such offset.
func insertCommit(lists []*[]piece, lost lostCommit) bool {
	for _, pieces := range slices.Backward(lists) {
		for i, c := range slices.Backward(*pieces) {
			at := min(c.next, lost.to) - 1
			if !c.needsFillers() || at < max(c.first, lost.from) {
				continue
			}
			lost.marker.Stamp(at, c.epoch)
			var parts []piece
			if c.first < at {
				parts = append(parts, piece{first: c.first, next: at, epoch: c.epoch})
			}
			parts = append(parts, guessed(lost.marker))
			if at+1 < c.next {
				parts = append(parts, piece{first: at + 1, next: c.next, epoch: c.epoch})
			}
			*pieces = slices.Replace(*pieces, i, i+1, parts...)
			return true
		}
	}
	return false
}

// loadSnapshot continues with the state in a producer snapshot, which knows the lost batches. A
// transaction that has ended there, and was not aborted, has lost its commit marker.
func (v *verifier) loadSnapshot(s named, content []byte) {
	var later engine.Replay
	later.Load(s.name, content)
	stillOpen := later.OpenTransactions()
	for _, t := range v.replay.OpenTransactions() {
		if v.replay.Lost() || slices.Contains(stillOpen, t) || v.isAborted(t, s.offset) {
			continue
		}
		next := index.Aborted{ProducerID: t.ProducerID, FirstOffset: s.offset}
		if i := slices.IndexFunc(stillOpen, func(o engine.AbortedTxn) bool { return o.ProducerID == t.ProducerID }); i >= 0 {
			next.FirstOffset = stillOpen[i].FirstOffset // the marker precedes the next transaction
		}
		if marker, after, ok := v.replay.Commit(next); ok {
			v.out.lostCommits = append(v.out.lostCommits, lostCommit{marker, after + 1, next.FirstOffset})
		}
	}
	v.replay.Load(s.name, content)
}

// isAborted reports whether Repair aborts a transaction, or an index lists it with a marker below an
// offset. The entry may have a damaged producer id, or an earlier first offset if the first records
// are lost.
func (v *verifier) isAborted(t engine.AbortedTxn, below int64) bool {
	return slices.Contains(v.out.Aborted, t.FirstOffset) || slices.ContainsFunc(v.allEnds, func(a index.Aborted) bool {
		includes := a.FirstOffset == t.FirstOffset || (a.ProducerID == t.ProducerID && a.FirstOffset < t.FirstOffset && t.FirstOffset < a.LastOffset)
		return includes && a.LastOffset < below
	})
}

// restoreCommits makes Repair write the lost commit markers that only a producer snapshot reveals.
// Otherwise their transactions stay open in backups, links and new replicas, which get only batches.
func (c *Checked) restoreCommits() {
	lists := c.pieceLists()
	for _, lost := range c.lostCommits {
		insertCommit(lists, lost)
	}
	c.lostCommits = nil
}

// abortUndecided adds ends for the transactions whose markers may be among the lost offsets up to
// to, in the segment with that base. A transaction that a complete index does not list was committed.
// If the index is lost, too, the outcome is unknown, and readers must not take it for a commit.
func (v *verifier) abortUndecided(base, to int64) {
	open := v.replay.OpenTransactions()
	if len(open) == 0 || to <= v.next {
		return
	}
	// Millrace keeps checksums of the indexes. Where they are missing, as after a healing, the
	// indexes may be missing, too. Kafka's logs never have them.
	needsSums := !v.out.Folder.ID.IsZero()
	sums, _ := readSmall(v.fs, filepath.Join(v.out.Folder.Path, engine.AbortSumsName))
	if isComplete, isKnown := engine.HasAllAborted(sums, v.allEnds, v.next, to); isComplete || (!isKnown && !v.endsMissing && !needsSums) {
		return
	}
	var later engine.Replay
	laterAt := int64(math.MaxInt64)
	if i := slices.IndexFunc(v.snapshots, func(s named) bool { return s.offset >= to }); i >= 0 {
		content, _ := readSmall(v.fs, filepath.Join(v.out.Folder.Path, v.snapshots[i].name)) // checkSnapshots reports an error
		later.Load(v.snapshots[i].name, content)
		laterAt = v.snapshots[i].offset
	}
	stillOpen, offset := later.OpenTransactions(), v.next
	firstEnd, _ := slices.BinarySearchFunc(v.ends, index.Aborted{LastOffset: v.next}, byLastOffset)
	if lastEnd, _ := slices.BinarySearchFunc(v.ends, index.Aborted{LastOffset: to}, byLastOffset); int64(lastEnd-firstEnd) >= to-v.next {
		return // all lost batches are known markers
	}
	for _, t := range open {
		isListed := slices.ContainsFunc(v.ends, func(a index.Aborted) bool {
			return a.ProducerID == t.ProducerID && a.FirstOffset <= t.FirstOffset && v.next <= a.LastOffset && a.LastOffset < laterAt
		})
		// A broker that has skipped a lost marker lists the transaction with the next abort of its producer.
		if isListed && !slices.Contains(stillOpen, t) && !slices.Contains(v.out.Aborted, t.FirstOffset) {
			v.out.Aborted = append(v.out.Aborted, t.FirstOffset)
		}
		for isPlaced := isListed || slices.Contains(stillOpen, t); !isPlaced && offset < to; offset++ {
			a := index.Aborted{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, LastOffset: offset}
			at, isTaken := slices.BinarySearchFunc(v.ends, a, byLastOffset)
			if !isTaken {
				v.ends, isPlaced = slices.Insert(v.ends, at, a), true
				v.guessedEnds[offset] = true
				v.indexRestored(base, a)
				v.out.Aborted = append(v.out.Aborted, t.FirstOffset)
			}
		}
	}
}
