package inspect

import (
	"math"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/wire/record"
)

// commitBefore restores the lost commit marker of the transaction that the same producer had before
// a. Otherwise a log that is read again, as by a new follower, would have one aborted transaction
// in place of both. The marker gets the last lost offset between the two.
func (v *verifier) commitBefore(a index.Aborted) {
	marker, after, ok := v.replay.Commit(a)
	if !ok {
		return
	}
	open := v.replay.OpenTransactions()
	i := slices.IndexFunc(open, func(t engine.AbortedTxn) bool { return t.ProducerID == a.ProducerID })
	if i < 0 || v.isAborted(open[i], math.MaxInt64) { // an acceptance may have aborted it at a later offset
		return
	}
	lists := append(v.out.pieceLists(), &v.pieces)
	if v.insertCommit(lists, lostCommit{marker, open[i].FirstOffset, after + 1, a.FirstOffset}) {
		v.apply(marker)
	}
}

// commitBeforeEmptyAbort restores the lost commit marker of a transaction that b would abort,
// although a complete index has no entry for b. b then ends a later transaction without records.
func (v *verifier) commitBeforeEmptyAbort(b record.Batch) {
	if !v.incomplete || !b.Control() || v.mayBeForgotten(b.ProducerID()) {
		return
	}
	a := index.Aborted{ProducerID: b.ProducerID(), FirstOffset: b.BaseOffset(), LastOffset: b.BaseOffset()}
	if m, err := record.ParseControl(b); err != nil || m.Commit {
		return
	}
	if _, isListed := slices.BinarySearchFunc(v.allEnds, a, byLastOffset); !isListed && v.hasAllAborted(a.LastOffset, a.LastOffset+1) {
		v.commitBefore(a)
	}
}

// commitSettled restores the lost commit markers that only the table of logs reveals: it has these
// transactions as ended, and they were not aborted.
func (v *verifier) commitSettled() {
	f := &v.out.Folder
	for _, t := range v.replay.OpenTransactions() {
		if t.FirstOffset < f.EndedBelow && !slices.Contains(v.out.Unmarked, t.FirstOffset) {
			v.commitBefore(index.Aborted{ProducerID: t.ProducerID, FirstOffset: f.EndedBelow})
		}
	}
}

// lostCommit is a lost commit marker whose offset was at least from, and below to.
type lostCommit struct {
	marker   record.Batch
	first    int64 // the first offset of its transaction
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
func (v *verifier) insertCommit(lists []*[]piece, lost lostCommit) bool {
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
			v.recommitted = append(v.recommitted, Span{lost.first, at})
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
			if after >= next.FirstOffset { // the replay has taken the records of both transactions for one
				after = t.FirstOffset
			}
			v.lostCommits = append(v.lostCommits, lostCommit{marker, t.FirstOffset, after + 1, next.FirstOffset})
		}
	}
	v.replay.Load(s.name, content)
}

// isAborted reports whether Repair aborts a transaction, or an index lists it with a marker below
// an offset. The entry may have a damaged producer id, or an earlier first offset if the first
// records are lost.
func (v *verifier) isAborted(t engine.AbortedTxn, below int64) bool {
	return slices.Contains(v.out.Aborted, t.FirstOffset) || slices.ContainsFunc(v.allEnds, func(a index.Aborted) bool {
		includes := a.FirstOffset == t.FirstOffset || (a.ProducerID == t.ProducerID && a.FirstOffset < t.FirstOffset && t.FirstOffset < a.LastOffset)
		return includes && a.LastOffset < below
	})
}

// restoreCommits makes Repair write the lost commit markers that only a producer snapshot reveals.
// Otherwise their transactions stay open in backups, links and new replicas, which get only
// batches.
func (v *verifier) restoreCommits() {
	lists := v.out.pieceLists()
	for _, lost := range v.lostCommits {
		v.insertCommit(lists, lost)
	}
}

// withRestoredCommits lowers the last stable offset of an index entry for the transactions that are
// now open at its marker, because their restored markers follow the original ones. A reader would
// otherwise stop at that entry, and overlook the abort of such a transaction after a further loss.
func (v *verifier) withRestoredCommits(a index.Aborted) index.Aborted {
	for _, t := range v.recommitted {
		if t.From < a.LastOffset && a.LastOffset < t.To {
			a.LastStable = min(a.LastStable, t.From)
		}
	}
	return a
}
