package inspect

import (
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
)

// abortUndecided adds ends for the transactions whose markers may be among the lost offsets up to
// to, in the segment with that base. A transaction that a complete index does not list was committed.
// If the index is lost, too, the outcome is unknown, and readers must not take it for a commit.
func (v *verifier) abortUndecided(base, to int64) {
	open := v.replay.OpenTransactions()
	if len(open) == 0 || to <= v.next {
		return
	}
	sums, _ := readSmall(v.fs, filepath.Join(v.out.Folder.Path, engine.AbortSumsName)) // without it, endsMissing decides
	if isComplete, isKnown := engine.HasAllAborted(sums, v.allEnds, v.next, to); isComplete || (!isKnown && !v.endsMissing) {
		return
	}
	var later engine.Replay
	if i := slices.IndexFunc(v.snapshots, func(s named) bool { return s.offset >= to }); i >= 0 {
		content, _ := readSmall(v.fs, filepath.Join(v.out.Folder.Path, v.snapshots[i].name)) // checkSnapshots reports an error
		later.Load(v.snapshots[i].name, content)
	}
	stillOpen, offset := later.OpenTransactions(), v.next
	for _, t := range open {
		isListed := slices.ContainsFunc(v.ends, func(a index.Aborted) bool {
			return a.ProducerID == t.ProducerID && a.FirstOffset <= t.FirstOffset && a.LastOffset >= v.next
		})
		for isPlaced := isListed || slices.Contains(stillOpen, t); !isPlaced && offset < to; offset++ {
			a := index.Aborted{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, LastOffset: offset}
			at, isTaken := slices.BinarySearchFunc(v.ends, a, byLastOffset)
			if !isTaken {
				v.ends, isPlaced = slices.Insert(v.ends, at, a), true
				v.indexRestored(base, a)
				v.out.Aborted = append(v.out.Aborted, t.FirstOffset)
			}
		}
	}
}
