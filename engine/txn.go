package engine

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sort"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

func abortedEntry(c logstate.CompletedTxn) index.Aborted {
	return index.Aborted{ProducerID: c.ProducerID, FirstOffset: c.FirstOffset, LastOffset: c.LastOffset, LastStable: c.LastStable}
}

// LastStable returns the first offset that a reader of committed records must not see. This is the
// first offset of the oldest transaction that is open, or whose marker is not below the high
// watermark. Without such a transaction it is the high watermark. The result is never below
// LogStart. LastStable takes no lock while there are no transactions.
func (l *Log) LastStable(highWatermark int64) int64 {
	if l.offsets.unstable.Load() >= highWatermark {
		return highWatermark
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if o := l.mu.o; o != nil {
		l.offsets.unstable.Store(o.producers.Unstable(highWatermark))
	}
	return min(highWatermark, max(l.offsets.unstable.Load(), l.offsets.logStart.Load()))
}

// Producers returns the producers that the log remembers, ordered by ID.
func (l *Log) Producers() (list []Producer, err error) {
	var all []logstate.Producer
	if err := l.withOpened(func(o *opened) { all = o.producers.Copy() }); err != nil {
		return nil, err
	}
	return exportProducers(logstate.SortByID(all)), nil
}

// HasLateTransaction reports whether the oldest open transaction got its last record more than
// after ms before now. It opens no log. For a log that was not open since the start, the time counts
// from the first call.
func (l *Log) HasLateTransaction(now, after int64) bool {
	if l.offsets.unstable.Load() == math.MaxInt64 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	txns := l.mu.txnsLocked()
	if o := l.mu.o; o != nil {
		if len(o.producers.Open) == 0 {
			return false
		}
		txns.oldestAt = o.producers.Find(o.producers.Open[0].ProducerID).LastTimestamp
	} else if txns.oldestAt == 0 {
		txns.oldestAt = now
	}
	return now-txns.oldestAt > after
}

// Aborted appends to dst the aborted transactions that overlap the range from from to to,
// exclusive, ordered by first offset. A reader of that range must leave out their records. A
// transaction without a batch in the range may be missing. It returns ErrWait while an index is
// read or checked, and a *segment.CorruptError if damage hides the outcome of a transaction.
func (l *Log) Aborted(dst []AbortedTxn, from, to int64) ([]AbortedTxn, error) {
	if err := l.files.offline(); err != nil {
		return dst, err
	}
	l.mu.Lock()
	o := l.mu.o
	if o == nil {
		l.mu.Unlock()
		return dst, l.readClosed(from, to)
	}
	before := len(dst)
	i := o.list.findOrFirst(from)
	for j := i; j < len(o.list.txns); j++ {
		t := &o.list.txns[j]
		// Entries whose markers lie below from do not concern this reader.
		if t.unchecked && (t.unread || from < t.checkTo) {
			if !t.unread && !o.list.wantChecksLocked(i, j, from, to) {
				break
			}
			err := l.mu.takeErrLocked()
			l.mu.Unlock()
			if err == nil {
				err = l.request(jobTxns)
			}
			return dst[:before], err
		}
		if t.Txn == nil {
			continue
		}
		var done bool
		if dst, done = appendOverlapping(dst, t.Txn, from, to); done {
			break
		}
	}
	err := o.provisional.checkDecided(&l.files, from, to)
	l.mu.Unlock()
	if err != nil {
		return dst[:before], err
	}
	// The indexes are ordered by marker. Some clients rely on the order of the first offsets.
	slices.SortFunc(dst[before:], func(a, b AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return dst, nil
}

// AbortedIn is the same as Aborted for a slice that Read has returned for the offset from. Without
// it, each read of a small part would get all aborted transactions up to the end of the log.
func (l *Log) AbortedIn(dst []AbortedTxn, from, to int64, s vfs.Slice) ([]AbortedTxn, error) {
	if v := l.view.Load(); v != nil {
		for _, seg := range v.segments[v.findOrFirst(from):] {
			if end, ok := seg.EndOf(s); ok {
				to = min(to, end)
				break
			}
			if seg.Base() >= to {
				break
			}
		}
	}
	return l.Aborted(dst, from, to)
}

// appendOverlapping appends the transactions of one index. It returns true if an entry shows that
// no later transaction began below to.
func appendOverlapping(dst []AbortedTxn, t *index.Txn, from, to int64) ([]AbortedTxn, bool) {
	all := t.All()
	for _, a := range all[sort.Search(len(all), func(i int) bool { return all[i].LastOffset >= from }):] {
		if a.FirstOffset < to {
			dst = append(dst, AbortedTxn{a.ProducerID, a.FirstOffset})
		}
		if a.LastStable >= to {
			return dst, true
		}
	}
	return dst, false
}

// readTxns reads the indexes of all segments, unless they are in memory. The caller holds work.
func (o *opened) readTxns() error {
	for i := range o.list.segments { // the list changes only under work
		if !o.list.txns[i].unread {
			continue
		}
		t, rebuilt, err := o.readTxn(i)
		if err != nil {
			return o.files.fail(err)
		}
		o.mu.Lock()
		o.list.txns[i] = o.list.txns[i].withFile(t, rebuilt)
		o.mu.Unlock()
		if err := o.saveRebuilt(i); err != nil {
			return o.files.fail(err)
		}
	}
	return nil
}

// readTxn reads the file of one index. If the file is invalid, the index is rebuilt from the
// batches, in memory.
func (o *opened) readTxn(i int) (t *index.Txn, rebuilt bool, err error) {
	base := o.list.segments[i].Base()
	path := o.files.path(offsetName(base, txnIndexSuffix))
	t, err = index.OpenTxn(o.files.dir.fs, path)
	if err == nil {
		err = checkAborted(t.All(), base)
	}
	if err == nil && i+1 < len(o.list.segments) {
		return t, false, dropEntriesFrom(t, o.list.segments[i+1].Base())
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return t, false, nil
	}
	if isFull(err) {
		return nil, false, err // the file could not be opened, and may be intact
	}
	o.files.logWarn("transaction index rebuilt", "baseOffset", base, "err", err)
	// The checker is a new one, because the caller holds work and cannot wait for o.checker.
	c := txnCheck{o: o, checker: new(txnChecker), segments: o.list.segments, at: i}
	entries, err := c.replay(o.list.segments[i].NextOffset())
	if err == nil && c.isDamaged() {
		err = &segment.CorruptError{Path: path, Err: errors.New("the file is invalid, and damaged batches prevent its rebuilding")}
	}
	t.ReplaceBelow(math.MaxInt64, entries)
	return t, true, err
}

// dropEntriesFrom durably removes the entries whose markers lie at or above end. A truncation has
// removed these markers, and readers would drop the committed records that now have their offsets.
func dropEntriesFrom(t *index.Txn, end int64) error {
	if searchAborted(t.All(), end) == len(t.All()) {
		return nil
	}
	t.TruncateTo(end)
	return unlessFull(t.Flush(true))
}

// newTxn returns the empty index for a segment that is about to be created. It removes the file
// that an interrupted deletion of an earlier segment with this base offset may have left.
func (pf *partitionFiles) newTxn(base int64) (*index.Txn, error) {
	name := offsetName(base, txnIndexSuffix)
	_, err := pf.dir.fs.Stat(pf.path(name))
	if err == nil {
		err = pf.unlink(name)
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return index.NewTxn(pf.dir.fs, pf.path(name)), err
}

// checkAborted rejects impossible entries, such as the zeros that may follow the last synced entry
// after a power failure. A marker must lie in the segment and behind the start of its transaction.
func checkAborted(list []index.Aborted, base int64) error {
	for i, a := range list {
		if a.FirstOffset >= a.LastOffset || a.LastOffset < base || a.LastStable > a.LastOffset+1 {
			return fmt.Errorf("entry %d: %+v in the segment at %d", i, a, base)
		}
	}
	return nil
}

// txnsOf returns the indexes that were read and that a flush writes. It leaves out a rebuilt index
// that found no space, so that a full disk does not stop flushes.
func txnsOf(list []txnIndex) []*index.Txn {
	var read []*index.Txn
	for _, t := range slices.Clip(list) {
		if t.Txn != nil && !t.inMemory {
			read = append(read, t.Txn)
		}
	}
	return read
}
