package segment

import (
	"errors"
	"os"

	"github.com/millrace/millrace/internal/storage/threshold"
)

// In fsync mode with small appends, the space ahead of the last batch is filled with zeros in
// advance. The first sync of newly allocated space makes the file system write metadata, too, which
// takes half of the time of a small sync. With zeros written ahead, an append of 4,300 bytes and
// its fdatasync take 180 us instead of 340 us (ext4 without a journal). Readers see no difference,
// because allocated space reads as zeros anyway.
const (
	zeroStep = 1 << 20 // the largest space that is filled ahead
	// zeroSync is the number of bytes between two syncs of the zeros. A Flush at the same time
	// waits for one of them.
	zeroSync  = 64 << 10
	smallSync = 16 << 10 // largest average append per sync, in bytes, for which zeros are written
)

// zeros is one page. Larger writes would create larger folios, and the kernel accounts a whole
// folio to the process for each append that changes a part of it.
var zeros [4 << 10]byte

// syncsSmall reports whether little was appended for each sync since the last allocation step, and
// whether there was any sync. The caller holds s.files.
func (s *Segment) syncsSmall(f *files, size int64) (small, any bool) {
	if !s.o.Durable || f.path.Load() != pathCached { // the zeros go through the page cache
		return false, false
	}
	came, syncs := size-f.stepped, f.syncs.Swap(0)
	f.stepped = size
	return came <= max(syncs, 1)*smallSync, syncs > 0
}

// writeZeros fills the file with zeros between two positions, both above every append, and syncs
// them. It ends early when an append waits for the space, because on a busy disk the zeros would
// cost more time than they save. The caller holds s.files.
func (s *Segment) writeZeros(from, to int64) error {
	// The kernel reports a writeback error once to each open file. The zeros get their own file, so
	// that Flush still sees its errors.
	log, err := s.o.FS.OpenFile(s.path(logSuffix), os.O_RDWR, 0)
	if err != nil {
		return nil // The zeros only save time.
	}
	for from < to && err == nil && !s.work.appendWaits() {
		n := min(to-from, int64(len(zeros))-from%int64(len(zeros)))
		if _, err := log.WriteAt(zeros[:n], from); err != nil {
			break // as above
		}
		from += n
		if from%threshold.Bytes(zeroSync) == 0 || from == to {
			err = log.Sync()
		}
	}
	return errors.Join(err, log.Close())
}
