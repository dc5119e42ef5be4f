package engine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/threshold"
)

// startSettling requests a job that syncs the logs of the full files. The caller holds writing.
func (j *journal) startSettling() {
	// No file is used again before the files of a crash are gone, because it may have void entries
	// for them.
	if j.settling || len(j.full) == 0 || len(j.old.files) > 0 {
		return
	}
	j.settling = true
	j.bytesBefore = j.bytes.Load()
	j.d.o.Background(j.settle)
}

// settle syncs the logs of the full files, and makes the files free. Each log is synced once for
// all of these files. This is the checkpoint of the journal.
func (j *journal) settle() {
	j.lock()
	full := slices.Clone(j.full)
	j.writing.Unlock()
	var logs []*Log
	known := map[*Log]bool{}
	for _, f := range full {
		for _, l := range f.logs {
			if !known[l] {
				known[l] = true
				logs = append(logs, l)
			}
		}
	}
	j.lock()
	j.busyLogs = len(logs)
	j.writing.Unlock()
	j.settleStep(full, logs)
}

// settleStep syncs some logs, and requests the next step. The last step makes the files free.
func (j *journal) settleStep(full []*journalFile, logs []*Log) {
	count := min(len(logs), threshold.Count(journalStep))
	err := j.syncLogs(logs[:count])
	if err == nil && count < len(logs) {
		j.d.o.Background(func() { j.settleStep(full, logs[count:]) })
		return
	}
	if err == nil {
		err = j.d.table.sync()
	}
	j.reuse(full, err)
}

// reuse makes files free whose logs are synced. err is the error of the syncs.
func (j *journal) reuse(full []*journalFile, err error) {
	if err != nil && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrClosed) && !errors.Is(err, errOnlyInJournal) {
		_ = j.d.fail(err) // the next commit returns it
	}
	j.lock()
	defer j.writing.Unlock()
	j.settling = false
	j.bytesDuring = j.bytes.Load() - j.bytesBefore
	j.stuck = err != nil
	j.resume()
	if err != nil || j.d.closed.Load() {
		return // if a small file could not be written, Tick tries again
	}
	for _, f := range full {
		clear(f.logs)
		f.logs = f.logs[:0]
		f.entries = 0
		f.end = 0
		f.first = 0
	}
	j.full = slices.Delete(j.full, 0, len(full))
	j.free = append(j.free, full...)
	j.noteSettled()
}

// noteSettled finds the oldest write that a recovery may need. The caller holds writing.
func (j *journal) noteSettled() {
	switch {
	case j.old.left > 0:
	case len(j.full) > 0:
		j.settled.Store(j.full[0].first)
	case j.current != nil && j.current.first != 0:
		j.settled.Store(j.current.first)
	default:
		j.settled.Store(j.sequence)
	}
}

// syncLogs syncs the files of the logs. It first writes their records back in turns, so that the syncs
// find little to write, and can run together.
func (j *journal) syncLogs(logs []*Log) error {
	disk := j.d.disk
	disk.Together(len(logs), func(i int) {
		if l := logs[i]; !l.mu.isGone() && l.offsets.syncedTo.Load() < l.offsets.flushedTo.Load() {
			l.writeBack(iosched.Checkpoint)
		}
	})
	for len(logs) > 0 {
		if j.d.closed.Load() {
			return ErrClosed
		}
		disk.Yield(iosched.Checkpoint)
		count := 0
		for dirty := 0; count < len(logs) && dirty < journalBurst; count++ {
			if logs[count].unwritten() > 0 {
				dirty++
			}
		}
		errs := make([]error, count)
		disk.Together(count, func(i int) { errs[i] = logs[i].settle() })
		if err := cmp.Or(errs...); err != nil {
			return err
		}
		j.synced.Add(uint64(count))
		logs = logs[count:]
	}
	return nil
}

// settle syncs the files of a log, so that nothing of it is only in the journal.
func (l *Log) settle() error {
	if l.mu.isGone() || (l.offsets.syncedTo.Load() >= l.offsets.flushedTo.Load() && l.mu.hasDurableNames()) {
		return nil
	}
	if _, err := l.syncFiles(); err != nil && l.files.dir.Err() == nil && l.files.offline() != nil {
		return l.syncOffline()
	} else if err != nil {
		return err
	}
	if l.offsets.syncedTo.Load() < l.offsets.flushedTo.Load() {
		// The files were closed after an error, such as a full disk. A recovery syncs them.
		l.work.Lock()
		err := l.open(false)
		l.work.Unlock()
		if err == nil {
			_, err = l.syncFiles()
		}
		if (err != nil && l.files.dir.Err() == nil && l.files.offline() != nil) || errors.Is(err, ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return l.NoteSync()
}

// errOnlyInJournal means that the files of an offline log refuse batches that the journal has made
// durable. The journal files must then stay, at the longest until the next start reads them.
var errOnlyInJournal = fmt.Errorf("%w: its files refuse its last records, so the journal keeps them", ErrOffline)

// syncOffline syncs the segments of a log that is offline alone, so that the next start finds what
// was appended before. It returns errOnlyInJournal if batches stay in the buffers, or if the disk is
// full. After another error nothing more can be done for the segment.
func (l *Log) syncOffline() error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	var lost error
	for _, s := range l.mu.unsynced() {
		_ = l.files.writeOut(s) // this may use the reserve; Flush returns the error
		_, err := s.Flush()
		if isFull(err) || s.Waiting() {
			return errOnlyInJournal
		}
		lost = cmp.Or(lost, err)
	}
	if lost != nil {
		l.files.logError("the last records of an offline log may be lost", "err", lost)
	}
	return nil
}
