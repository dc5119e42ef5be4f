package engine

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"slices"
	"sync"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Neither a reader nor the cleaner uses a transaction index before it is known to be complete. It
// is complete where this process has appended or replayed the batches, and where it matches its sum
// in millrace-aborts. All other offsets are checked when they are first needed: each abort marker
// must have an entry that fits the batches. If not, they are replayed from the nearest snapshot.
// A reader that begins inside a segment needs only the markers from its first offset on.
//
// A check reads without the locks of the log, so appends and rolls continue. It needs no free
// space: an index that cannot be written stays in memory.

// txnIndex is the transaction index of a segment. The zero value is a complete, empty index.
type txnIndex struct {
	*index.Txn
	unread bool // the file was not read yet
	// unchecked means that entries below checkTo may be missing. If the index matches sum, only
	// those from sum.to on may be missing.
	unchecked     bool
	mismatch      bool // the index does not match sum, so its entries below checkTo may be wrong
	inMemory      bool // the index was rebuilt, and its file was not written; see saveRebuilt
	isProvisional bool // the check has skipped damaged batches
	isCut         bool // a truncation has just cut the segment; see checkState
	// wantCheck and wantReach are requests of readers to jobTxns.
	wantCheck, wantReach bool
	wantFrom             int64 // lowest offset that the waiting readers need; only valid with wantCheck

	sum     abortSum
	checkTo int64
	// reach is an offset below which all transactions with a batch in this segment have ended. 0:
	// unknown; MaxInt64: one was still open.
	reach int64
}

// txnIndex returns the state of the index of the segment from base to next, before its file is read.
func (ls listing) txnIndex(base, next int64) txnIndex {
	sum := ls.sums.of(base, next)
	unread := ls.txns[base] || sum.hash != 0
	return txnIndex{unread: unread, unchecked: unread || sum.to < next, sum: sum, checkTo: next}
}

func (t txnIndex) entries() []index.Aborted {
	if t.Txn == nil {
		return nil
	}
	return t.All()
}

// knownSum returns the sum for the largest first part of the segment whose aborted transactions are
// known.
func (t txnIndex) knownSum(base, next int64) abortSum {
	if t.unchecked {
		return t.sum
	}
	if t.isProvisional {
		return distrustedSum(base, next)
	}
	return sumAborted(t.entries(), base, next)
}

// distrusted returns the state of an index whose entries must be replayed before their next use.
func (t txnIndex) distrusted(base, next int64) txnIndex {
	t.unchecked, t.mismatch = true, true
	t.sum, t.checkTo = distrustedSum(base, next), next
	return t
}

// withFile returns the state of the index after its file was read.
func (t txnIndex) withFile(file *index.Txn, rebuilt bool) txnIndex {
	t.Txn = file
	t.unread = false
	t.inMemory = rebuilt
	t.mismatch = sumAborted(file.All(), t.sum.from, t.sum.to) != t.sum
	t.unchecked = t.unchecked && !rebuilt && t.checkTo > t.sum.from && (t.mismatch || t.sum.to < t.checkTo)
	return t
}

// checkAhead is the number of bytes in later segments that a check reads without asking whether the
// reader needs them.
const checkAhead = 8 << 20

// wantChecksLocked is called for a reader of a range of offsets that begins in segment i. It
// requests the work that the unchecked index j needs. It returns false if the reader needs neither
// this index nor a later one. So a reader of old records does not wait for a check of the whole log.
func (sl *segmentList) wantChecksLocked(i, j int, from, to int64) bool {
	end, bytes := j, int64(0)
	for ; end < len(sl.txns) && bytes <= threshold.Bytes(checkAhead); end++ {
		if t := &sl.txns[end]; t.unchecked && (t.mismatch || t.sum.to == t.sum.from) {
			bytes += sl.segments[end].Size()
		}
	}
	if bytes > threshold.Bytes(checkAhead) {
		end = max(j+1, end-1)
		reach := to
		for k := i; sl.segments[j].Base() >= to && sl.segments[k].Base() < to; k++ {
			if sl.txns[k].reach == 0 {
				sl.txns[k].wantReach = true
				return true
			}
			reach = max(reach, sl.txns[k].reach)
		}
		if sl.segments[j].Base() >= reach {
			return false
		}
	}
	for k := j; k < end; k++ {
		t := &sl.txns[k]
		if !t.wantCheck || from < t.wantFrom {
			t.wantFrom = from
		}
		t.wantCheck = t.unchecked
	}
	return true
}

// CheckTransactions compares all transaction indexes with the batches, unless they are known to be
// complete, and rebuilds those that are not. A log does this itself for the part that a reader
// needs. It blocks.
func (l *Log) CheckTransactions() error { return l.checkAllTxns(nil) }

func (l *Log) checkAllTxns(step func() error) error {
	for {
		l.work.Lock()
		err := l.open(false)
		l.mu.Lock()
		done := l.mu.o == nil || !l.mu.o.list.hasUncheckedLocked()
		l.mu.Unlock()
		l.work.Unlock()
		if err != nil || done {
			return err
		}
		if err := l.checkTxns(true, step); err != nil {
			return err
		}
	}
}

func (sl *segmentList) hasUncheckedLocked() bool {
	return slices.ContainsFunc(sl.txns, func(t txnIndex) bool { return t.unchecked })
}

// checkTxns reads the files of all indexes. Then it checks all of them, or those that readers wait
// for. It calls step, if it is not nil, before it reads a segment. It ends early and without an
// error if the log is closed or cut meanwhile.
func (l *Log) checkTxns(all bool, step func() error) error {
	l.work.Lock()
	var err error
	o := l.mu.current()
	if o != nil {
		err = o.readTxns()
	}
	l.work.Unlock()
	if o == nil || err != nil {
		return err
	}
	for next := int64(0); ; {
		c := l.nextCheck(o, next, all)
		if c == nil {
			return nil
		}
		if step != nil {
			if err := step(); err != nil {
				return err
			}
		}
		err := l.runCheck(c)
		if errors.Is(err, errChanged) {
			continue
		}
		if err != nil {
			return err
		}
		next = c.segments[c.at].Base() + 1
	}
}

// txnChecker is locked while a transaction index is compared with the batches. It keeps the open
// transactions at the end of the last replay, so that the next segment needs no snapshot.
type txnChecker struct {
	sync.Mutex
	replayed   *logstate.Producers
	replayedTo int64
}

// txnCheck is the work on the index of one segment.
type txnCheck struct {
	o             *opened
	checker       *txnChecker
	segments      []*segment.Segment // segments of the log when the check began
	at            int                // index in segments
	t             txnIndex
	takesOutdated bool // see verifiedScan

	damage []damagelist.Range // the ranges that could not be read
	found  provisionalState
}

func (c *txnCheck) isDamaged() bool { return len(c.damage) > 0 }

// nextCheck returns the first work for a segment that begins at or above an offset, or nil.
func (l *Log) nextCheck(o *opened, offset int64, all bool) *txnCheck {
	l.work.Lock() // waits for a truncation
	defer l.work.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.o != o {
		return nil
	}
	for i := o.list.find(offset-1) + 1; i < len(o.list.txns); i++ {
		t := o.list.txns[i]
		if all {
			t.wantFrom = 0
		}
		if t.wantCheck = t.unchecked && (all || t.wantCheck); t.wantCheck || t.wantReach {
			return &txnCheck{o: o, checker: &o.checker, segments: o.list.segments, at: i, t: t}
		}
	}
	return nil
}

// run returns the right entries in place of the given ones. onlyEnd means that it has checked only
// those from wantFrom on. The caller holds c.checker.
func (c *txnCheck) run(entries []index.Aborted) (right []index.Aborted, onlyEnd bool, err error) {
	right = entries
	if c.t.wantCheck && !c.t.mismatch && c.t.wantFrom > c.t.sum.to && c.segments[c.at].Size() >= threshold.Bytes(smallLog) {
		var found comparison
		found, err = c.compare(entries, c.t.wantFrom)
		onlyEnd = !found.wrong && !found.missing && !c.isDamaged()
	}
	if err == nil && c.t.wantCheck && !onlyEnd {
		right, err = c.complete(entries)
	}
	if err == nil && c.t.wantReach && c.t.reach == 0 {
		c.t.reach, err = c.findReach()
	}
	return right, onlyEnd, err
}

// runCheck runs a check, and publishes its result unless the log has changed meanwhile.
func (l *Log) runCheck(c *txnCheck) error {
	c.checker.Lock()
	defer c.checker.Unlock()
	o, entries := c.o, c.t.entries()
	entries = entries[:searchAborted(entries, c.t.checkTo)]
	right, onlyEnd, err := c.run(entries)
	l.work.Lock()
	defer l.work.Unlock()
	l.mu.Lock()
	i := slices.Index(o.list.segments, c.segments[c.at])
	// A segment that was deleted or repaired meanwhile explains an error.
	changed := l.mu.o != o || i < 0 || ((err != nil || c.isDamaged()) && slices.ContainsFunc(c.segments, func(s *segment.Segment) bool {
		return o.list.segments[o.list.findOrFirst(s.Base())] != s
	}))
	l.mu.Unlock()
	switch {
	case l.files.dir.closed.Load():
		return ErrClosed
	case changed:
		return errChanged
	case err != nil:
		return l.files.fail(err)
	}
	file := o.list.txns[i].Txn
	rebuilt := c.t.wantCheck && o.list.txns[i].unchecked && !slices.Equal(right, entries)
	if rebuilt {
		l.files.logWarn("transaction index rebuilt", "baseOffset", c.t.sum.from, "entries", len(right), "entriesBefore", len(entries))
		if file == nil {
			file = index.NewTxn(l.files.dir.fs, l.files.path(offsetName(c.t.sum.from, txnIndexSuffix)))
		}
		l.mu.Lock()
		o.list.txns[i].Txn, o.list.txns[i].inMemory = file, true
		l.mu.Unlock()
		file.ReplaceBelow(c.t.checkTo, right)
	}
	l.mu.Lock()
	t := &o.list.txns[i]
	if onlyEnd {
		t.checkTo, t.wantCheck = min(t.checkTo, c.t.wantFrom), false // other readers ask again
	} else if c.t.wantCheck {
		t.unchecked = false
		t.wantCheck = false
		t.isProvisional = c.isDamaged()
		o.sums.changed = true
	}
	for _, r := range c.damage {
		l.files.noteSkipped(r)
		o.provisional.skipped = append(o.provisional.skipped, r.Range)
		o.provisional.noteCorrupt(r)
	}
	o.provisional.undecided = append(o.provisional.undecided, c.found.undecided...)
	t.reach = max(t.reach, c.t.reach)
	t.wantReach = t.wantReach && t.reach == 0
	l.mu.Unlock()
	if !rebuilt {
		return nil
	}
	if err := o.saveRebuilt(i); err != nil {
		return l.files.fail(err)
	}
	return nil
}

// searchAborted returns the index of the first entry whose marker is at or above offset.
func searchAborted(entries []index.Aborted, offset int64) int {
	i, _ := slices.BinarySearchFunc(entries, offset, func(a index.Aborted, offset int64) int { return cmp.Compare(a.LastOffset, offset) })
	return i
}

// comparison tells how the entries of an index agree with the batches.
type comparison struct {
	wrong         bool // the batches contradict an entry
	missing       bool // an abort marker has no entry
	transactional bool // there is a transactional batch or a marker
}

// compare looks for the entry of each abort marker from an offset up to checkTo.
func (c *txnCheck) compare(entries []index.Aborted, from int64) (found comparison, err error) {
	seen := seenTxns{first: map[int64]int64{}, ended: map[int64]int64{}}
	// Only the earlier batches show that an entry includes an earlier transaction of its producer.
	begin, unmatched := from, len(entries)-searchAborted(entries, from)
	for _, entry := range entries[searchAborted(entries, from):] {
		begin = min(begin, entry.FirstOffset)
	}
	err = c.scan(begin, c.t.checkTo, nil, func(b record.Batch) bool {
		found.transactional = true
		if !b.Control() {
			seen.add(b)
			return true
		}
		m, err := record.ParseControl(b)
		if err == nil && !m.Commit && b.LastOffset() >= from {
			i := searchAborted(entries, b.LastOffset())
			listed := i < len(entries) && entries[i].LastOffset == b.LastOffset()
			if listed {
				unmatched--
			}
			// The marker of a transaction without records has no entry. A replay tells the two apart.
			found.missing, found.wrong = found.missing || !listed, listed && seen.contradicts(entries[i], b.ProducerID())
		}
		delete(seen.first, b.ProducerID())
		if err == nil {
			seen.ended[b.ProducerID()] = b.LastOffset()
		}
		return !found.wrong
	})
	found.wrong = found.wrong || unmatched > 0 // a reader would drop records until the next abort marker
	return found, err
}

// complete returns the right entries below checkTo. It keeps the given ones unless they are known
// to be wrong, because they may know records that are deleted or damaged by now.
func (c *txnCheck) complete(entries []index.Aborted) ([]index.Aborted, error) {
	found := comparison{wrong: c.t.mismatch}
	if !found.wrong {
		var err error
		if found, err = c.compare(entries, c.t.sum.to); err != nil {
			return nil, err
		}
		if next := c.at + 1; !found.transactional && !c.isDamaged() && c.t.sum.to == c.t.sum.from &&
			next < len(c.segments) && c.t.checkTo == c.segments[next].Base() {
			c.t.reach = c.t.checkTo
		}
	}
	if !found.wrong && !found.missing && !c.isDamaged() {
		return entries, nil
	}
	replayed, err := c.replay(c.t.checkTo)
	if err != nil || (found.wrong && !c.isDamaged()) {
		return replayed, err
	}
	if c.isDamaged() {
		entries = c.found.entriesOfSkippedMarkers(entries)
	}
	return sortAborted(slices.Concat(entries, replayed)), nil
}

// sortAborted orders entries by their markers, and keeps the first entry of each marker.
func sortAborted(entries []index.Aborted) []index.Aborted {
	slices.SortStableFunc(entries, func(a, b index.Aborted) int { return cmp.Compare(a.LastOffset, b.LastOffset) })
	return slices.CompactFunc(entries, func(a, b index.Aborted) bool { return a.LastOffset == b.LastOffset })
}

// replay returns the transactions that the batches of the segment abort below an offset.
func (c *txnCheck) replay(to int64) (list []index.Aborted, err error) {
	o, base := c.o, c.segments[c.at].Base()
	o.slot.mu.Lock()
	files := producerFiles{files: o.files, snapshots: slices.Clone(o.producerFiles.snapshots), sidecars: slices.Clone(o.producerFiles.sidecars)}
	o.slot.mu.Unlock()
	ps := new(logstate.Producers)
	from, err := files.loadNewest(ps, base, c.segments[0].Base())
	if err != nil {
		return nil, err
	}
	if last := c.checker; last.replayed != nil && from < last.replayedTo && last.replayedTo <= base {
		ps, from = last.replayed, last.replayedTo
	}
	c.checker.replayed = nil
	onDamage := func(r damagelist.Range) { c.found.noteUndecided(o.files, r.Range, ps) }
	err = c.scan(from, to, onDamage, func(b record.Batch) bool {
		done, ended := ps.Apply(b)
		if p := ps.Find(b.ProducerID()); p != nil && p.TxnFirst < 0 {
			ps.Forget(p) // only open transactions matter here
		}
		ps.Done = ps.Done[:0]
		if ended && done.Aborted && done.LastOffset >= base {
			list = append(list, abortedEntry(done))
		}
		return true
	})
	if err == nil && len(c.found.undecided) > 0 {
		// A transaction that a later file has as open has no marker in the damaged range.
		var later logstate.Producers
		_, err = files.loadNewest(&later, to, to)
		c.found.undecided = slices.DeleteFunc(c.found.undecided, func(u undecidedTxn) bool {
			p := later.Find(u.ProducerID)
			return p != nil && p.TxnFirst >= 0 && p.TxnFirst <= u.FirstOffset
		})
	}
	if err == nil && !c.isDamaged() {
		c.checker.replayed, c.checker.replayedTo = ps, to
	}
	return list, err
}

// findReach reads the segment, and the following batches until its transactions have ended.
func (c *txnCheck) findReach() (int64, error) {
	open := map[int64]bool{}
	next, end := c.segments[c.at+1].Base(), c.segments[len(c.segments)-1].NextOffset()
	reach := next
	see := func(b record.Batch) bool {
		if !b.Control() && b.BaseOffset() < next {
			open[b.ProducerID()] = true
		} else if b.Control() && b.Count() > 0 {
			delete(open, b.ProducerID())
		}
		reach = max(next, b.NextOffset())
		return len(open) > 0 || b.BaseOffset() < next
	}
	err := c.scan(c.segments[c.at].Base(), next, nil, see)
	if err == nil && len(open) > 0 {
		err = c.scan(next, end, nil, see)
	}
	if len(open) > 0 || c.isDamaged() {
		reach = math.MaxInt64
	}
	return reach, err
}

var errScanned = errors.New("the scan has reached its end")

// scan calls see for the transactional batches and the markers from one offset to another, until it
// returns false. It calls onDamage, unless that is nil, for the ranges that it has to skip.
func (c *txnCheck) scan(from, to int64, onDamage func(damagelist.Range), see func(record.Batch) bool) error {
	pf, v := c.o.files, &view{c.segments}
	scan := verifiedScan{files: pf, from: from, to: to, takesOutdated: c.takesOutdated}
	scan.onBatch = func(b record.Batch) error {
		pf.noteUse()
		switch {
		case pf.dir.closed.Load():
			return ErrClosed
		case !pf.dir.mayContinue(int64(b.Size())):
			return errStopping
		case b.Transactional() && !see(b):
			return errScanned
		}
		return nil
	}
	scan.onDamage = func(r damagelist.Range) {
		c.damage = append(c.damage, r)
		if onDamage != nil {
			onDamage(r)
		}
	}
	for i := v.findOrFirst(from); i < len(v.segments) && v.segments[i].Base() < to; i++ {
		s := v.segments[i]
		opened := s.Opened()
		err := scan.run(v, i)
		if !opened && s.Sealed() { // a log may have thousands of segments
			c.o.mu.Lock()
			s.Idle()
			c.o.mu.Unlock()
		}
		switch {
		case errors.Is(err, errScanned):
			return nil
		case err != nil:
			return err
		}
	}
	return nil
}

// saveRebuilt writes the file of an index that is only in memory. On a full disk the index stays
// there, and the log tries again when it closes its files. The caller holds work.
//
// A provisional index does not replace the file of a sealed segment. That file was written from the
// intact batches, so it tells millrace log repair the outcomes of the damaged transactions.
func (o *opened) saveRebuilt(i int) error {
	t, isSealed := &o.list.txns[i], i+1 < len(o.list.txns)
	if !t.inMemory || (t.isProvisional && isSealed) {
		return nil
	}
	err := t.Flush(true)
	if isFull(err) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.list.txns[i].inMemory = false
	o.aborts++ // a flush may have left out an entry that was appended meanwhile
	o.names++
	return nil
}
