package inspect

import (
	"slices"

	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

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
				next, v.lostTo = end, end
			}
		}
	}
	v.checkSnapshots(next)
	for ; len(v.snapshots) > 0 && v.snapshots[0].offset < to; v.snapshots = v.snapshots[1:] {
		v.replace(v.snapshots[0].name, nil) // it describes the lost batches, and would contradict the new ones
	}
	isVerified := next >= to || v.hasAllAborted(next, to)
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
		_, ended := v.apply(marker)
		v.indexRestored(base, a)
		if pieces == &v.pieces && ended { // the current segment
			v.aborted = append(v.aborted, a) // the index knows the begin, the batches may not
		}
		if !isVerified || v.wasLossMarker(a.LastOffset) {
			v.noteAborted(a.FirstOffset)
			*pieces = append(*pieces, guessed(marker))
			v.lostTo = a.LastOffset + 1
			v.dropLastProducers(a.LastOffset)
		} else {
			*pieces = append(*pieces, piece{batch: marker})
		}
		next = a.LastOffset + 1
	}
	loseUpTo(to)
	v.checkSnapshots(to)
}

// wasLossMarker reports whether the manifest shows that the lost batch at an offset was itself a
// guess.
func (v *verifier) wasLossMarker(offset int64) bool {
	if v.manifest == nil {
		return false
	}
	s, isListed := v.manifest.Find(offset)
	return isListed && s.CheckEnd && segment.MayRecordLoss(s.Size)
}

// dropLastProducers removes the newest producers file of a broker if it lies before a guessed
// marker. The table of logs may state that the batches behind that file do not change the
// producers, and a start would then skip the marker. Kafka's snapshot or an earlier file takes its
// place.
func (v *verifier) dropLastProducers(marker int64) {
	list := v.out.Folder.Sidecars
	if len(list) == 0 || list[len(list)-1] > marker {
		return
	}
	name := fileName(list[len(list)-1], ".producers")
	if !slices.ContainsFunc(v.out.small, func(f smallFile) bool { return f.name == name }) {
		v.replace(name, nil)
	}
}

// guessed returns the piece with the loss marker for a stamped marker.
func guessed(marker record.Batch) piece {
	m, _ := record.ParseControl(marker) // Replay has built it
	_, b := record.AppendLossMarker(nil, m)
	b.Stamp(marker.BaseOffset(), marker.LeaderEpoch())
	return piece{first: b.BaseOffset(), next: b.NextOffset(), batch: b}
}
