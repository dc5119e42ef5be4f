package engine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/storage/threshold"
)

// settlingIsDue reports whether the logs of the full files should be synced now. Waiting saves
// syncs if there are many logs, but needs more files, which a start after a crash has to read.
func (j *journal) settlingIsDue() bool {
	var full, free int64
	logs := 0
	for _, f := range j.full {
		full, logs = full+f.size, max(logs, len(f.logs))
	}
	for _, f := range j.free {
		free += f.size
	}
	// The free files take the writes that come during the syncs.
	last := (j.files >= journalFiles || j.failed.Load() != 0) && 2*free < full
	return last || full >= max(threshold.Bytes(journalMost), int64(logs)*threshold.Bytes(journalPerLog))
}

// startSettling requests a job that syncs the logs of the full files. The caller holds writing.
func (j *journal) startSettling() {
	// No file is used again before the files of a crash are gone, because it may have void entries
	// for them.
	if j.settling || len(j.full) == 0 || len(j.old.files) > 0 {
		return
	}
	j.settling = true
	j.d.o.Rest(j.settle)
}

// settle syncs the logs of the full files, and makes the files free. Each log is synced once for
// all of these files. Other jobs of low priority run between the steps.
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
	s := &settling{j: j, full: full, logs: logs}
	s.jobs = min(max(len(logs)/threshold.Count(journalStep), 1), journalSettlers)
	for range s.jobs - 1 {
		j.d.o.Rest(s.step)
	}
	s.step()
}

// settling is the work of one call of settle. Several jobs share it, because one cannot sync many logs
// as fast as a good disk fills the journal.
type settling struct {
	j    *journal
	full []*journalFile

	mu   sync.Mutex
	logs []*Log // logs that no job has taken
	jobs int    // jobs that have not ended
	err  error  // first error of a sync
}

// step syncs some logs, and requests the next step. The last job to end makes the files free.
func (s *settling) step() {
	s.mu.Lock()
	mine := s.logs[:min(len(s.logs), threshold.Count(journalStep))]
	s.logs = s.logs[len(mine):]
	s.mu.Unlock()
	err := s.j.syncLogs(mine)

	s.mu.Lock()
	if s.err = cmp.Or(s.err, err); s.err != nil {
		s.logs = nil
	}
	more := len(s.logs) > 0
	if !more {
		s.jobs--
	}
	last := s.jobs == 0
	err = s.err
	s.mu.Unlock()
	if more {
		s.j.d.o.Rest(s.step)
	}
	if !last {
		return
	}
	if err == nil {
		err = s.j.d.table.sync()
	}
	s.j.reuse(s.full, err)
}

// reuse makes files free whose logs are synced. err is the error of the syncs.
func (j *journal) reuse(full []*journalFile, err error) {
	if err != nil && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrClosed) && !errors.Is(err, errOnlyInJournal) {
		_ = j.d.fail(err) // the next commit returns it
	}
	j.lock()
	defer j.writing.Unlock()
	j.settling = false
	if err != nil || j.d.closed.Load() {
		return // if a small file could not be written, Tick tries again
	}
	for _, f := range full {
		clear(f.logs)
		f.logs = f.logs[:0]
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

// syncLogs syncs the files of the logs. The kernel writes them all at the same time, so that each
// sync finds little left to wait for.
func (j *journal) syncLogs(logs []*Log) error {
	for _, l := range logs {
		l.startWriteback()
	}
	for _, l := range logs {
		if j.d.closed.Load() {
			return ErrClosed
		}
		if err := l.settle(); err != nil {
			return err
		}
		j.synced.Add(1)
	}
	return nil
}

// startWriteback begins to write what was not synced.
func (l *Log) startWriteback() {
	if l.mu.isGone() || l.offsets.syncedTo.Load() >= l.offsets.flushedTo.Load() {
		return
	}
	for _, s := range l.mu.unsynced() {
		s.StartWriteback()
	}
}

// settle syncs the files of a log, so that nothing of it is only in the journal.
func (l *Log) settle() error {
	if l.mu.isGone() || (l.offsets.syncedTo.Load() >= l.offsets.flushedTo.Load() && l.mu.hasDurableNames()) {
		return nil
	}
	if _, err := l.Sync(); err != nil && l.files.dir.Err() == nil && l.files.offline() != nil {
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
			_, err = l.Sync()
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
