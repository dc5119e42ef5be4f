package engine

// leaveJournal makes the journal forget a log, before its records are removed or replaced. The
// records in the journal are made durable in the files of the log first. No append may run at the
// same time. The caller holds work, and flushing unless the files are closed.
func (l *Log) leaveJournal() error {
	l.mu.Lock()
	if o := l.mu.o; o != nil {
		o.journal.durable = position{} // no later write takes records that are about to be removed
	}
	l.mu.Unlock()
	j := &l.files.dir.journal
	j.lock()
	known := j.knows(l)
	j.writing.Unlock()
	if !known {
		return nil
	}
	if err := l.flush(); err != nil {
		return err
	}
	return j.void(l)
}

// knows reports whether the journal may have a valid entry of a log that a recovery would use. The
// files that a crash has left may have entries of any log, and so may a refused write. The caller
// holds writing.
func (j *journal) knows(l *Log) bool {
	return len(j.old.files) > 0 || max(l.lastWrite.Load(), j.refusedAt) >= max(j.settledOnDisk, 1)
}

// void writes a void entry, unless the journal has no valid entry of the log.
func (j *journal) void(l *Log) error {
	j.lock()
	defer j.writing.Unlock()
	return j.voidLocked(l)
}

// forget is void for a log whose partition directory is about to be removed. It needs no free
// space.
func (j *journal) forget(l *Log) error {
	j.lock()
	defer j.writing.Unlock()
	err := ErrDiskFull // after one failure, the next logs do not try to make a file
	if len(j.owed) == 0 || (!j.d.space.refused.Load() && !j.d.space.low.Load()) {
		err = j.voidLocked(l)
	}
	if !isFull(err) {
		return err
	}
	if j.knows(l) {
		j.owe(l)
	}
	return nil
}

// owe notes that the void entry of a log is still to be written. The caller holds writing.
func (j *journal) owe(l *Log) {
	if j.owed == nil {
		j.owed = map[string]*Log{}
	}
	j.owed[l.files.dirName] = l
}

// voidOwed writes the void entry for an earlier log in a partition directory, if that is still to
// be done.
func (j *journal) voidOwed(dirName string) error {
	j.lock()
	defer j.writing.Unlock()
	return j.voidOwedLocked(dirName)
}

func (j *journal) voidOwedLocked(dirName string) error {
	if l := j.owed[dirName]; l != nil {
		if err := j.voidLocked(l); err != nil {
			return err
		}
		delete(j.owed, dirName)
	}
	return nil
}

func (j *journal) voidLocked(l *Log) error {
	if !j.knows(l) {
		return nil
	}
	if err := j.d.Err(); err != nil {
		return err
	}
	if f := j.current; f == nil || f.size-f.end < journalBlock {
		if len(j.free) == 0 {
			f, err := j.make()
			if err != nil {
				return err
			}
			j.free = append(j.free, f)
		}
		j.next()
	}
	j.begin()
	e := entry{kind: entryVoid, topic: l.files.topic, id: l.files.id, partition: l.files.partition}
	j.buf = e.append(j.buf, 0)
	j.taken = append(j.taken, taken{l: l})
	if err := j.write(); err != nil {
		return err
	}
	l.lastWrite.Store(0)
	j.voids.Add(1)
	return nil
}
