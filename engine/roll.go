package engine

import (
	"errors"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
)

// spareJob prepares the files of the next segment.
func (l *Log) spareJob() {
	l.work.Lock()
	err := l.prepareSpare()
	l.work.Unlock()
	l.mu.endJob(jobSpare, err)
}

// prepareSpare makes a spare that fits the current settings of the topic, unless there is one. The
// caller holds work.
func (l *Log) prepareSpare() error {
	o := l.mu.current()
	if o == nil || l.files.offline() != nil {
		return nil
	}
	if sp := o.spare; sp != nil {
		if sp.Fits(l.files.segmentOptions()) {
			return nil
		}
		l.mu.Lock()
		o.spare = nil
		l.mu.Unlock()
		if err := sp.Discard(); err != nil {
			return l.files.fail(err)
		}
	}
	sp, err := segment.Prepare(l.files.path(""), l.files.segmentOptions())
	if err != nil {
		return l.files.fail(err) // the roll tries again and returns the error
	}
	l.mu.Lock()
	o.spare = sp
	l.mu.Unlock()
	return nil
}

// rollJob starts a new segment for an append that waits.
func (l *Log) rollJob() {
	l.work.Lock()
	list, err := l.roll()
	l.work.Unlock()
	l.mu.endJob(jobRoll, err)
	if list != nil {
		l.afterRoll(list)
	}
}

// Roll starts a new segment, unless the active one is empty or the files are closed. It blocks.
func (l *Log) Roll() error {
	l.work.Lock()
	l.mu.Lock()
	o := l.mu.o
	if o == nil || o.list.active().Size() == 0 {
		l.mu.Unlock()
		l.work.Unlock()
		return l.files.offline()
	}
	o.rolling = true
	running := l.mu.jobs&jobRoll != 0 // the job will then find the work done
	l.mu.jobs |= jobRoll
	l.mu.Unlock()
	rolled, err := l.roll()
	l.work.Unlock()
	if !running {
		l.mu.endJob(jobRoll, nil) // Roll returns err itself
	}
	if rolled != nil {
		l.afterRoll(rolled)
	}
	return err
}

// rolled is the state at a roll that must still be written to files.
type rolled struct {
	o     *opened
	base  int64
	list  []logstate.Producer
	bases []int64
}

// roll replaces the active segment. No append runs between the time when rolling is set and the end
// of roll. The caller holds work.
func (l *Log) roll() (*rolled, error) {
	l.mu.Lock()
	o := l.mu.o
	if o == nil || !o.rolling {
		l.mu.Unlock()
		return nil, nil
	}
	base := l.offsets.logEnd.Load()
	l.mu.Unlock()

	s, t, err := l.nextSegment(o, base)
	l.mu.Lock()
	defer l.mu.Unlock()
	o.rolling = false
	if err != nil {
		return nil, err
	}
	o.list.seal()
	o.list.add(s, txnIndex{Txn: t})
	o.jitter = l.jitter()
	// The first flush syncs the names of the new files.
	o.firstTimestamp, o.begun, o.pace = -1, begun{base: base}, pace{}
	r := &rolled{o: o, base: base, list: o.captureLocked(base)}
	r.bases = o.list.bases()
	l.view.Store(o.list.newView())
	return r, nil
}

// nextSegment makes the segment that begins at base, and its transaction index.
func (l *Log) nextSegment(o *opened, base int64) (*segment.Segment, *index.Txn, error) {
	// After kill -9 no segment may follow one that lacks batches.
	if err := l.files.writeOut(o.list.active()); err != nil {
		return nil, nil, err
	}
	t, err := l.files.newTxn(base)
	if err != nil {
		return nil, nil, l.files.fail(err)
	}
	s, err := l.takeSpare(o, base)
	if errors.Is(err, ErrDiskFull) {
		// Retention can delete the old segment only if there is a new one.
		if s, err = segment.CreateEmpty(l.files.path(""), base, l.files.segmentOptions()); err != nil {
			err = l.files.fail(err)
		}
	}
	return s, t, err
}

// ageOf finds the time from which the age of the active segment counts. It is the timestamp of its
// first batch, or the time when that batch was appended if it has no timestamp. After a restart
// that time is unknown, and the time of the last append is used instead. The caller holds work.
func (l *Log) ageOf(o *opened) (err error) {
	s := o.list.active()
	if o.firstTimestamp, err = s.FirstTimestamp(); err != nil {
		return err
	}
	o.begun = begun{base: s.Base()}
	if o.firstTimestamp >= 0 || s.Size() == 0 {
		return nil
	}
	if l.begun.base == s.Base() && l.begun.at > 0 {
		o.begun = l.begun
		return nil
	}
	written, err := s.Written()
	o.begun.at = max(0, written.UnixMilli())
	return err
}

// jitter returns a random time in ms by which a new segment rolls earlier than the settings say.
func (l *Log) jitter() int64 {
	c := l.files.config.Load()
	if c.SegmentJitterMs <= 0 {
		return 0
	}
	return int64(l.files.dir.o.Rand() % uint64(min(c.SegmentJitterMs, c.SegmentMs)))
}

func (l *Log) takeSpare(o *opened, base int64) (*segment.Segment, error) {
	if err := l.prepareSpare(); err != nil {
		return nil, err
	}
	l.mu.Lock()
	sp := o.spare
	o.spare = nil
	l.mu.Unlock()
	if sp == nil {
		return nil, l.files.offline()
	}
	s, err := sp.Take(base)
	if err != nil {
		return nil, l.files.fail(err)
	}
	return s, nil
}

// afterRoll writes the producers at the time of the roll to files. It also makes the finished
// segment durable, in every durability mode.
func (l *Log) afterRoll(r *rolled) {
	err := l.saveAfterRollIfCurrent(r)
	if err == nil || errors.Is(err, ErrDiskFull) {
		_, err = l.Flush()
	}
	if err != nil && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrOffline) {
		l.files.logError("writing files after a roll failed", "err", err)
	}
}

// saveAfterRollIfCurrent calls saveAfterRoll, unless the log was closed, removed or cut since the
// roll.
func (l *Log) saveAfterRollIfCurrent(r *rolled) error {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	l.mu.Lock()
	current := l.mu.o == r.o && !r.o.isCut
	txns := txnsOf(r.o.list.txns)
	l.mu.Unlock()
	if !current {
		return nil
	}
	if err := l.saveAfterRoll(r, txns); err != nil {
		return l.files.fail(err)
	}
	return nil
}

// saveAfterRoll writes the aborted transactions before the producers, because a start does not
// replay batches that the producers file covers. The caller holds slot.mu.
func (l *Log) saveAfterRoll(r *rolled, txns []*index.Txn) error {
	for _, t := range txns {
		if err := t.Flush(false); err != nil {
			return err
		}
	}
	if err := l.saveProducers(r.o, r.base, r.list, r.bases, true); err != nil {
		return err
	}
	return l.writeSnapshot(r.o, r.base, r.list, r.bases, true)
}
