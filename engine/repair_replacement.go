package engine

import (
	"errors"
	"io/fs"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// replacement has the new segments that take the place of one old segment. There may be several of them,
// because a batch that records a loss is alone in its segment.
//
// All parts are durable with segment.CleanedSuffix before the first one is committed, and that commit
// decides for all of them. Before it, a start removes the parts. After it, a start installs the later
// parts, and then the first one (resumeSwap).
type replacement struct {
	files   *partitionFiles
	written time.Time // see segment.Cleaned
	parts   []*segment.Cleaned
	bases   []int64
	next    int64 // end of the last batch
	isApart bool  // the last batch records a loss
}

// newReplacement creates the first part. The error is errChanged while the cleaner or another repair
// works on the log. The caller ends the replacement with abandon or commit.
func (pf *partitionFiles) newReplacement(base int64, written time.Time) (*replacement, error) {
	if !pf.beginRewrite() {
		return nil, errChanged
	}
	r := &replacement{files: pf, written: written, next: base}
	if err := r.addPart(base); err != nil {
		pf.endRewrite()
		return nil, err
	}
	return r, nil
}

func (r *replacement) addPart(base int64) error {
	part, err := segment.CreateCleaned(r.files.path(""), base, r.files.segmentOptions(), threshold.Count(256<<10))
	if err != nil {
		return err
	}
	part.Written = r.written
	r.parts, r.bases = append(r.parts, part), append(r.bases, base)
	return nil
}

func (r *replacement) last() *segment.Cleaned { return r.parts[len(r.parts)-1] }

// append adds a batch, in a new part if the last one would grow beyond maxBytes.
func (r *replacement) append(b record.Batch, raw []byte, maxBytes int64) error {
	fits := b.LastOffset()-r.bases[len(r.bases)-1] <= maxRelative
	if size := r.last().Size(); !fits || (size > 0 && (r.isApart || b.MarksLoss() || size+int64(len(raw)) > maxBytes)) {
		base := r.next
		if b.MarksLoss() || NeedsSkip(r.next, b) {
			base = b.BaseOffset()
		}
		if err := r.last().Finish(); err != nil {
			return err
		}
		if err := r.addPart(base); err != nil {
			return err
		}
	}
	r.next, r.isApart = b.NextOffset(), b.MarksLoss()
	return r.last().AppendStored(b, raw)
}

// endOf returns the end of a part, if the last one ends at next.
func (r *replacement) endOf(part int, next int64) int64 {
	if part+1 < len(r.bases) {
		return r.bases[part+1]
	}
	return next
}

// finish makes all parts durable. Each part gets the aborted transactions whose markers it has.
func (r *replacement) finish(aborted []index.Aborted) error {
	for i, part := range r.parts {
		n := searchAborted(aborted, r.endOf(i, math.MaxInt64))
		var b []byte
		for _, a := range aborted[:n] {
			b = a.Append(b)
		}
		if n > 0 || (i == 0 && len(aborted) > 0) { // the first part must replace the old index
			if err := replaceFile(r.files.dir.fs, part.TxnPath(), b, true); err != nil {
				return err
			}
		}
		aborted = aborted[n:]
	}
	return r.last().Finish()
}

// commit makes the parts valid. After it, the next open of the log installs them, unless the caller
// does. The caller holds work, and calls endRewrite unless there is an error.
func (r *replacement) commit() error {
	if err := r.parts[0].Commit(); errors.Is(err, fs.ErrNotExist) {
		return errChanged // an open has removed the new files
	} else if err != nil {
		return r.files.dir.failUnlessFull(err)
	}
	return nil
}

// abandon removes the parts, unless a failed commit has already renamed the first one.
func (r *replacement) abandon() {
	defer r.files.endRewrite()
	if r.files.dir.closed.Load() {
		return // the files may have a new owner, whose open removes them
	}
	if _, err := r.files.dir.fs.Stat(r.files.path(offsetName(r.bases[0], logSuffix+swapSuffix))); !errors.Is(err, fs.ErrNotExist) {
		return
	}
	for _, part := range r.parts {
		_ = part.Abandon() // the next open removes the files, too
	}
}

// installLaterParts gives the parts behind a committed one their final names. It begins with the last
// part, so that the remaining ones always lie between the committed part and the next segment.
func (pf *partitionFiles) installLaterParts(bases []int64) error {
	for _, base := range slices.Backward(bases) {
		path := pf.path(offsetName(base, logSuffix))
		if err := pf.dir.fs.Rename(path+cleanedSuffix, path+swapSuffix); err != nil {
			return err
		}
		if err := segment.Install(pf.path(""), base, pf.dir.fs); err != nil {
			return err
		}
	}
	return nil
}

// laterParts returns the parts that a crash has left behind the committed segment at base. bases are
// the segments of the log, in ascending order.
func laterParts(entries []fs.DirEntry, base int64, bases []int64) (parts []int64) {
	end := int64(math.MaxInt64)
	if i, _ := slices.BinarySearch(bases, base+1); i < len(bases) {
		end = bases[i]
	}
	for _, e := range entries {
		if offset, ok := parseOffsetName(e.Name(), logSuffix+cleanedSuffix); ok && base < offset && offset < end {
			parts = append(parts, offset)
		}
	}
	return parts
}
