package engine

import (
	"math"
	"sync"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
)

// opened is the state that a log keeps in memory while its files are open. Its methods load that
// state from the files and write it back; they do not change the phase or the offsets of the log.
type opened struct {
	files *partitionFiles
	slot  *tableSlot
	mu    *sync.Mutex // Log.mu, which guards the fields unless their comment names another lock

	list          segmentList
	roller        roller
	epochs        leaderEpochs
	producers     logstate.Producers
	producerFiles producerFiles
	journal       journalPosition

	// expiredAt and sealedIdleAt are the times in ms at which Tick last expired producers and
	// closed old segments.
	expiredAt, sealedIdleAt int64
	// flushedAt is the time in ms at which Tick last found no records to flush, or requested a
	// flush.
	flushedAt int64

	names         int   // number of changes of file names in the folder
	namesSynced   int   // how many of these changes are durable
	rootDirty     bool  // the name of the folder itself is not durable
	hasOffsetGaps bool  // the table says that offsets may be missing
	changed       bool  // something was appended since the log was opened
	isCut         bool  // a truncation has lowered the marks, so the table must not get the old end
	unnoted       int64 // bytes appended since the record in the table was last written
	aborts        int   // aborted transactions appended since the log was opened
	abortsNoted   int   // how many of them are written to their index files; guarded by slot.mu
	abortsSynced  int   // how many of them are durable; guarded by flushing

	rebuilt []logstate.CompletedTxn // aborted transactions that a replay found, until their indexes are open
	sums    savedSums
	checker txnChecker
}

func newOpened(pf *partitionFiles, slot *tableSlot, mu *sync.Mutex) *opened {
	o := &opened{files: pf, slot: slot, mu: mu, roller: roller{files: pf, mu: mu, firstTimestamp: -1}}
	o.producerFiles = producerFiles{files: pf, mu: mu, snapshotAt: -1, producersNew: math.MaxInt64, sinceCapture: math.MaxInt64}
	o.producers.SetLimits(pf.dir.o.MaxProducers, &pf.dir.producers, pf.dir.o.AllProducers)
	return o
}

// addSealed adds the first n segments of a listing, which are never appended to. It opens no file.
func (o *opened) addSealed(ls listing, n int) error {
	for i, base := range ls.bases[:n] {
		s, err := segment.OpenSealed(o.files.path(""), base, ls.bases[i+1], o.files.segmentOptions())
		if err != nil {
			return err
		}
		o.list.add(s, ls.txnIndex(base, ls.bases[i+1]))
	}
	return nil
}

// noteStateLocked copies the state of an open log, except for its ends, into the record of the
// table. The caller holds slot.mu.
func (o *opened) noteStateLocked() {
	r := &o.slot.record
	r.through, r.snapshot = min(r.written, o.producerFiles.producersNew), o.producerFiles.snapshotAt
	if o.producerFiles.snapshotAt == noSnapshot {
		r.through, r.snapshot = -1, -1 // a start must look for the newest usable file
	}
	r.activeBase, r.boot, r.clean = o.list.active().Base(), o.files.dir.boot, false
	r.unstable = o.producers.Unstable(0)
	r.startMoved = o.slot.startMoved.Load()
}

// abandon closes the files without writing anything.
func (o *opened) abandon() {
	if o.roller.spare != nil {
		_ = o.roller.spare.Discard() // a start deletes the files if this fails
	}
	for _, s := range o.list.segments {
		_ = s.Close(false) // nothing was written
	}
	o.producers.Clear()
}
