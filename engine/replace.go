package engine

import "errors"

// ReplaceFolder exchanges the folder of the log for another complete copy of the partition. It
// closes the files and calls exchange with the path of the folder. Then it recovers the folder that
// is at this path, also after an error of exchange. LogStart stays. If exchange is atomic, a start
// after a crash finds one of the two copies whole. No append may run at the same time. It blocks.
func (l *Log) ReplaceFolder(exchange func(path string) error) error {
	l.work.Lock()
	defer l.work.Unlock()
	if err := l.open(true); err != nil {
		return err
	}
	if err := l.closeFiles(closeClean); err != nil {
		return err
	}
	if err := l.forgetMarks(); err != nil {
		return l.dir.failUnlessFull(err)
	}
	l.files.share.Load().Forget()
	err := exchange(l.files.path(""))
	if err := l.dir.fs.SyncDir(l.dir.o.Path); err != nil {
		return l.dir.fail(err)
	}
	return errors.Join(err, l.open(true))
}

// forgetMarks durably removes all that the log directory knows about the files of a closed log. The
// next open verifies all batches. The caller holds work.
func (l *Log) forgetMarks() error {
	if err := l.dir.journal.void(l); err != nil {
		return err
	}
	l.tableMu.Lock()
	defer l.tableMu.Unlock()
	if err := l.dir.lowerCleaned(l.files.folder, 0); err != nil {
		return err // nothing has changed, if the disk is full
	}
	l.mu.Lock()
	l.mu.phase = phaseUnknown
	l.resetLocked(l.logStart.Load())
	l.mu.Unlock()
	l.measured.Store(nil)
	slot := l.slot
	l.slot, l.record = -1, l.newRecord()
	if err := errors.Join(l.dir.table.release(slot), l.dir.table.sync()); err != nil {
		return l.dir.fail(err)
	}
	return nil
}
