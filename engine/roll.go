package engine

import (
	"errors"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/logstate"
)

// spareJob prepares the files of the next segment.
func (l *Log) spareJob() {
	l.work.Lock()
	var err error
	if o := l.mu.current(); o != nil {
		err = o.roller.prepareSpare()
	}
	l.work.Unlock()
	l.mu.endJob(jobSpare, err)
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
	o.roller.rolling = true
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
	if o == nil || !o.roller.rolling {
		l.mu.Unlock()
		return nil, nil
	}
	base := l.offsets.logEnd.Load()
	l.mu.Unlock()

	s, t, err := o.roller.nextSegment(o.list.active(), base)
	l.mu.Lock()
	defer l.mu.Unlock()
	o.roller.rolling = false
	if err != nil {
		return nil, err
	}
	o.list.seal()
	o.list.add(s, txnIndex{Txn: t})
	o.roller.beginLocked(base) // the first flush syncs the names of the new files
	r := &rolled{o: o, base: base, list: o.producerFiles.captureLocked(&o.producers, base)}
	r.bases = o.list.bases()
	l.view.Store(o.list.newView())
	return r, nil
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

// saveAfterRollIfCurrent calls rolled.save, unless the log was closed, removed or cut since the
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
	if err := r.save(txns); err != nil {
		return l.files.fail(err)
	}
	return nil
}

// save writes the aborted transactions before the producers, because a start does not
// replay batches that the producers file covers. The caller holds slot.mu.
func (r *rolled) save(txns []*index.Txn) error {
	for _, t := range txns {
		if err := t.Flush(false); err != nil {
			return err
		}
	}
	if err := r.o.producerFiles.save(r.base, r.list, r.bases, true); err != nil {
		return err
	}
	return r.o.producerFiles.writeSnapshot(r.base, r.list, r.bases, true)
}
