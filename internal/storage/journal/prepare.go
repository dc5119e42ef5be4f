package journal

import "github.com/millrace/millrace/internal/vfs"

// This file has the writes that make old bytes in a file harmless before the journal continues. The
// callers hold the turn and mu. No other write is in flight while one of them is due.

// orphan is a second write whose predecessor was refused. It may be complete on the disk. The next
// write takes the sequence and the position of that predecessor. If it had the same length, too, the
// orphan would continue its chain, and a recovery would restore batches that a void entry has cancelled.
type orphan struct {
	file     vfs.File // nil: there is no orphan
	position int64
}

// needsPreparing reports whether prepareFiles has work to do.
func (j *Journal[L, E]) needsPreparing() bool { return j.orphan.file != nil || j.mustRestate() }

// prepareFiles precedes each write with entries.
func (j *Journal[L, E]) prepareFiles() error {
	if o := j.orphan; o.file != nil {
		if err := j.withoutMu(func() error { return j.erase(o) }); err != nil {
			return err
		}
		j.orphan = orphan{}
	}
	if j.mustRestate() {
		return j.restate()
	}
	return nil
}

// erase durably replaces the first block of an orphan with zeros.
func (j *Journal[L, E]) erase(o orphan) error {
	j.begun.Add(1)
	defer j.ended.Add(1)
	if _, err := o.file.WriteAt(vfs.AlignedBuffer(vfs.Block), o.position); err != nil {
		return j.classify(err)
	}
	return nil
}

// mustRestate reports whether the current file has old writes which the disk does not call settled.
func (j *Journal[L, E]) mustRestate() bool {
	f := j.current
	return f.end == 0 && f.last != 0 && j.settledOnDisk <= f.last
}

// restate begins a reused file with an empty write, which says that the old writes are settled. It
// changes only the first sector. So a power cut leaves either all old writes or none.
func (j *Journal[L, E]) restate() error {
	j.blank.io.File = j.current.file
	return j.runAlone(&j.blank)
}
