// Package filler records a loss in the log itself.
//
// The lost offsets are taken by fillers (record.AppendFiller), and by abort markers for the
// transactions whose outcome was lost (record.AppendLossMarker). Each of these batches is alone in
// its segment. So the sizes of the segment files show which ones may record a loss, compaction has no
// reason to rewrite them, and every copy of the log carries them like any other batch.
//
// docs/design/storage.md describes the design as a whole.
package filler

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// maxOffsets limits a range, because only a corrupt file name makes a longer one.
const maxOffsets = 1024 * record.MaxFillerOffsets

// Batches returns the fillers for a range of lost offsets. A filler ends where a leader epoch begins,
// so that the batches alone still give the leader epochs of the log. Offsets below the known epochs
// get the epoch 0, which is in order before any other one.
func Batches(lost batchcheck.Range, epochs *logstate.Epochs) ([]record.Batch, error) {
	if lost.To-lost.From > maxOffsets {
		return nil, fmt.Errorf("the lost %s are more than %d; check the names of the segment files", lost, int64(maxOffsets))
	}
	var list []record.Batch
	starts := epochs.Starts()
	for from := lost.From; from < lost.To; {
		to := from + min(lost.To-from, record.MaxFillerOffsets)
		if i, _ := slices.BinarySearch(starts, from+1); i < len(starts) {
			to = min(to, starts[i])
		}
		list = append(list, record.AppendFiller(nil, from, to, max(epochs.At(from), 0)))
		from = to
	}
	return list, nil
}

// Clip returns the part of a filler that lies in a range, or nil if there is none. Two copies of a
// log may have lost different ranges, so one of them may need only a part of the other's filler.
func Clip(b record.Batch, r batchcheck.Range) record.Batch {
	from, to := max(b.BaseOffset(), r.From), min(b.NextOffset(), r.To)
	if from >= to {
		return nil
	}
	return record.AppendFiller(nil, from, to, b.LeaderEpoch())
}

// WriteSegment durably writes the segment for a filler or a loss marker into a partition directory
// that is not in use. It replaces an empty segment with the same base offset. After a crash, the
// segment is either complete or absent. It blocks.
func WriteSegment(fsys vfs.FS, dir string, b record.Batch) error {
	base := b.BaseOffset()
	// The indexes of a lost segment with this name would contradict the batch.
	for _, suffix := range []string{".index", ".timeindex"} {
		if err := fsys.Remove(segment.Path(dir, base, suffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := fsys.SyncDir(dir); err != nil {
		return err
	}
	path := segment.Path(dir, base, ".log")
	temporary := path + ".tmp" // the next open of the log removes it
	f, err := fsys.OpenFile(temporary, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(b, 0); err == nil {
		err = f.Sync()
	}
	if err := cmp.Or(err, f.Close()); err != nil {
		return err
	}
	if err := fsys.Rename(temporary, path); err != nil {
		return err
	}
	if err := segment.Reindex(dir, base, int64(len(b)), segment.Options{FS: fsys}); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}
