package segment

import (
	"errors"
	"io/fs"
	"os"
	"runtime/debug"
	"strings"

	"github.com/millrace/millrace/internal/storage/batchcheck"
)

// Walk calls fn with the steps of a batchcheck.Walker until fn returns false. It begins with the
// step whose batch or damage reaches above offset. end is the base offset of the next segment, or
// -1. Walk opens the log file again, so it also notices a file that was removed or replaced. It
// blocks.
func (s *Segment) Walk(offset, end int64, epochs batchcheck.Epochs, fn func(batchcheck.Step) bool) error {
	size := s.size.Load() // Loaded before next, so that all batches below size are below next.
	if end < 0 {
		end = s.next.Load()
	}
	if err := s.WriteOut(); err != nil {
		return err
	}
	first := batchcheck.Walker{File: strings.NewReader(""), Size: size, Offsets: batchcheck.Range{From: s.base, To: end}, Epochs: epochs}
	s.files.Lock()
	closed := s.files.closed
	h, err := s.o.FS.OpenFile(s.path(logSuffix), os.O_RDONLY, 0)
	s.files.Unlock()
	if err == nil {
		defer h.Close()
		first.File = s.o.Disk.Reader(h)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if closed {
		return ErrClosed
	}
	w := first
	w.Position = s.positionBefore(offset, size)
	for anchored := w.Position == 0; ; {
		from := w.Position
		step, err := w.Next()
		if err != nil {
			return err
		}
		s.CountScanned(from, w.Position)
		reaches := !step.Header.Known || step.Header.Next > offset
		// Only a good batch before the damage tells its first offset.
		if !anchored && (reaches || step.DamagedBytes > 0) {
			w, anchored = first, true
			continue
		}
		anchored = true
		if isLastInDoubt(&w, from, step) {
			step = batchcheck.Step{Skipped: batchcheck.Range{From: step.Skipped.From, To: end}, DamagedBytes: size - from, Cause: step.Cause}
			reaches = true
		}
		if reaches && (!fn(step) || !step.Header.Known) {
			return nil
		}
	}
}

// isLastInDoubt reports whether a step from a position has reached the last batch of the file, and
// that batch may have a wrong base offset. If two batches overlap behind a gap, either may be wrong.
// No further batch can confirm the second one here, so only the end of the segment can.
func isLastInDoubt(w *batchcheck.Walker, from int64, step batchcheck.Step) bool {
	if !step.Header.Known || step.DamagedBytes == 0 || w.Position < w.Size || step.Header.Next == w.Offsets.To {
		return false
	}
	// Without its neighbours, the first skipped batch is good if only the overlap was wrong with it.
	alone := batchcheck.Walker{File: w.File, Position: from, Size: from + step.DamagedBytes, Offsets: w.Offsets, Epochs: w.Epochs}
	before, err := alone.Next()
	return err == nil && before.DamagedBytes == 0 && before.Header.Overlaps(step.Header)
}

// positionBefore returns the position of a batch that ends below offset, or 0.
func (s *Segment) positionBefore(offset, size int64) (position int64) {
	if offset <= s.base {
		return 0
	}
	f, err := s.acquire(true)
	if err != nil {
		return 0 // the walk needs no index
	}
	defer f.pin.Release()
	defer catchFault(debug.SetPanicOnFault(true), &err)
	r := reader{s: s, f: f, limit: size, block: true}
	defer r.done()
	if position, err = r.seek(offset - 1); err != nil {
		return 0
	}
	return position
}
