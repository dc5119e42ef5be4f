package engine

import (
	"math"
	"sync"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// opened is the state that a log keeps in memory while its files are open. Its methods load that
// state from the files or the batches and write it back. They change no phase or offset of the log.
type opened struct {
	files *partitionFiles
	slot  *tableSlot
	mu    *sync.Mutex // Log.mu, which guards the fields unless their comment names another lock

	list          segmentList
	roller        roller
	epochs        leaderEpochs
	producers     logstate.Producers
	producerFiles producerFiles
	durable       position         // end of the batches that are durable; the next journal write begins here
	inFlight      inFlight         // or here, if it follows the write that has taken these batches
	unverifiedGap batchcheck.Range // see findUnverifiedGap

	// expiredAt and sealedIdleAt are the times in ms at which Tick last expired producers and
	// closed old segments.
	expiredAt, sealedIdleAt int64
	// appendsFrom is the end of the log when it was opened after a clean close, and otherwise 0.
	appendsFrom int64
	// flushedAt is the time in ms at which Tick last found no records to flush, or requested a
	// flush.
	flushedAt int64

	names         int   // number of changes of file names in the partition directory
	namesSynced   int   // number of changes of file names that are durable
	rootDirty     bool  // the name of the partition directory itself is not durable
	mayAppendGaps bool  // the table durably says that offsets may be missing, also at the end
	changed       bool  // something was appended or healed since the log was opened
	isCut         bool  // a truncation or SkipTo is moving the end, so nothing else may write the marks
	unnoted       int64 // bytes appended since the record in the table was last written
	aborts        int   // aborted transactions appended since the log was opened
	abortsNoted   int   // aborts that are written to their index files; guarded by slot.mu
	abortsSynced  int   // aborts that are durable; guarded by flushing

	rebuilt []logstate.CompletedTxn // aborted transactions that a replay found, until their indexes are open
	sums    savedSums
	checker txnChecker

	replayedFrom int64 // the offset from which the open has replayed the batches
	provisional  provisionalState
}

func newOpened(pf *partitionFiles, slot *tableSlot, mu *sync.Mutex) *opened {
	o := &opened{files: pf, slot: slot, mu: mu, roller: roller{files: pf, mu: mu, firstTimestamp: -1}}
	o.producerFiles = producerFiles{files: pf, mu: mu, snapshotAt: -1, producersNew: math.MaxInt64, sinceCapture: math.MaxInt64}
	o.producers.SetLimits(pf.dir.o.MaxProducers, &pf.dir.producers, pf.dir.o.AllProducers)
	o.producers.OwnFrom = pf.config.Load().OwnFrom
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
	r.Through, r.Snapshot = min(r.Written, o.producerFiles.producersNew), o.producerFiles.snapshotAt
	if o.producerFiles.snapshotAt == noSnapshot || o.producerFiles.isProvisional {
		r.Through, r.Snapshot = -1, -1 // a start must look for the newest usable file
	}
	r.ActiveBase = o.list.active().Base()
	r.Boot = o.files.dir.boot
	r.Clean = false
	r.Unstable = o.producers.Unstable(0)
	if o.producerFiles.isProvisional { // the skipped batches may have begun a transaction
		r.Unstable = 0
	}
	r.StartMoved = o.slot.startMoved.Load()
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

// loadState loads the epochs, the sums and the producers from their files. The arguments and the
// result are those of producerFiles.load.
func (o *opened) loadState(ls listing, end, through, snapshot int64) (from int64, err error) {
	if err := o.epochs.load(o.files, end); err != nil {
		return 0, err
	}
	o.sums.list = ls.sums
	logStart := o.slot.recordCopy().LogStart
	o.replayedFrom, err = o.producerFiles.load(&o.producers, ls, logStart, end, through, snapshot)
	if o.replayedFrom < min(logStart, ls.bases[0]) {
		o.passDeletedGap(o.replayedFrom)
	}
	return o.replayedFrom, err
}

// passDeletedGap forgets the open transactions where a replay lacks deleted records; see
// verifiedScan.
func (o *opened) passDeletedGap(from int64) {
	if len(o.producers.Open) > 0 {
		o.producerFiles.noteProducer(from)
		o.producers.ForgetOpen()
	}
}

// replay updates producers and transactions with a verified batch of the log itself.
func (o *opened) replay(b record.Batch) {
	if b.ProducerID() < 0 {
		return
	}
	o.producerFiles.noteProducer(b.BaseOffset())
	if done, ended := o.producers.Apply(b); ended && done.Aborted {
		o.rebuilt = append(o.rebuilt, done)
	}
}

// checkState completes the state after a replay that began at from, when all segments are open. It
// adds the aborted transactions to the indexes of their segments, and checks the epochs.
func (o *opened) checkState(logStart, from int64, cached bool) error {
	for i, s := range o.list.segments {
		next := o.list.nextBase(i)
		if next <= from && i+1 < len(o.list.segments) && !o.list.txns[i].isCut {
			continue // the last index and that of a cut segment may have entries of removed records
		}
		t, rebuilt, err := o.readTxn(i)
		if err != nil {
			return err
		}
		hadCutEntries := searchAborted(t.All(), s.NextOffset()) < len(t.All())
		entries := o.provisional.entriesOfSkippedMarkers(t.All()[searchAborted(t.All(), from):])
		t.TruncateTo(from)
		for _, done := range o.rebuilt {
			if done.LastOffset >= s.Base() && done.LastOffset < next {
				entries = append(entries, abortedEntry(done))
			}
		}
		for _, a := range sortAborted(entries) {
			t.Append(a)
		}
		// The replay has covered the offsets from from on. The entries before it come from the file.
		below := min(from, next)
		sum := o.list.txns[i].knownSum(s.Base(), below)
		if sum.to > next {
			sum = abortSums{sum}.of(s.Base(), next)
		}
		o.list.txns[i] = txnIndex{unchecked: true, sum: sum, checkTo: below}.withFile(t, rebuilt)
		if err := o.saveRebuilt(i); err != nil {
			return err
		}
		// The entries of cut records must not return after a power cut. A start that finds a newer
		// producers file does not replay their offsets, and readers would drop committed records.
		if hadCutEntries {
			if err := unlessFull(t.Flush(true)); err != nil {
				return err
			}
		}
	}
	o.rebuilt = nil
	o.aborts++ // the indexes may differ from their files now
	return o.epochs.check(o.files, &o.list.view, logStart, from, cached)
}
