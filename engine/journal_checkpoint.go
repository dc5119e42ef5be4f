package engine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/storage/iosched"
)

// checkpointBurst limits the logs that a checkpoint syncs together while they have unwritten bytes, because
// a sync bypasses the I/O scheduler.
const checkpointBurst = 6

// failCheckpoint takes the directory offline, unless a later checkpoint may succeed. It returns err.
func (d *Dir) failCheckpoint(err error) error {
	if err != nil && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrClosed) && !errors.Is(err, errOnlyInJournal) {
		_ = d.fail(err) // the next commit returns it
	}
	return err
}

// syncLogs syncs the files of the logs. It first writes their records back with permits, so that the syncs
// find little to write, and can run together.
//
// On a fast disk such a burst would take ten times as long as a commit. There the logs are synced one at a
// time, with pauses, while the journal has room for that.
func (d *Dir) syncLogs(logs []*Log) error {
	disk := d.disk
	for ; len(logs) > 0 && !d.closed.Load() && iosched.StateOf(disk).PacesBackground() && d.journal.Usage().HasAmpleRoom(); logs = logs[1:] {
		began := d.o.Clock()
		logs[0].writeBackJournaled()
		if err := logs[0].settle(); err != nil {
			return err
		}
		disk.Rest(d.o.Clock() - began)
	}
	disk.Together(len(logs), func(i int) { logs[i].writeBackJournaled() })
	for len(logs) > 0 {
		if d.closed.Load() {
			return ErrClosed
		}
		disk.Yield(iosched.Checkpoint)
		sortForSync(logs)
		count, dirty := 0, 0
		for ; count < len(logs) && dirty < checkpointBurst; count++ {
			if logs[count].unwritten() > 0 {
				dirty++
			}
		}
		errs := make([]error, count)
		began := d.o.Clock()
		disk.Together(count, func(i int) { errs[i] = logs[i].settle() })
		if err := cmp.Or(errs...); err != nil {
			return err
		}
		logs = logs[count:]
		took := d.o.Clock() - began
		if dirty == checkpointBurst && d.journal.Usage().CheckpointMayRest() {
			disk.Rest(took)
		}
	}
	return nil
}

// writeBackJournaled writes the records back that only the journal has made durable.
func (l *Log) writeBackJournaled() {
	if !l.mu.isGone() && l.offsets.syncedTo.Load() < l.offsets.flushedTo.Load() {
		l.writeBack(iosched.Checkpoint)
	}
}

// sortForSync puts the logs with the most unwritten bytes first. A sync costs a request however little it
// writes, and the other logs fill theirs meanwhile.
func sortForSync(logs []*Log) {
	unwritten := make(map[*Log]int64, len(logs))
	for _, l := range logs {
		unwritten[l] = l.unwritten()
	}
	slices.SortStableFunc(logs, func(a, b *Log) int { return cmp.Compare(unwritten[b], unwritten[a]) })
}

// settle syncs the files of a log, so that none of its earlier commits is only in the journal.
func (l *Log) settle() error {
	committed := l.offsets.flushedTo.Load() // commits during the sync belong to the next checkpoint
	if l.mu.isGone() || (l.offsets.syncedTo.Load() >= committed && l.mu.hasDurableNames()) {
		return nil
	}
	if _, err := l.syncFiles(); err != nil && l.files.dir.Err() == nil && l.files.offline() != nil {
		return l.syncOffline()
	} else if err != nil {
		return err
	}
	if l.offsets.syncedTo.Load() < min(committed, l.offsets.flushedTo.Load()) {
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
