package journal

import (
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/vfs"
)

// Knows reports whether the journal may have a valid entry of a log that a recovery would use. The
// files that a crash has left may have entries of any log, and so may a refused or failed write.
func (j *Journal[L, E]) Knows(l L) bool {
	j.lock()
	defer j.unlock()
	j.drain()
	return j.knows(l)
}

func (j *Journal[L, E]) knows(l L) bool {
	return len(j.old.files) > 0 || max(j.o.LastWrite(l).Load(), j.refusedAt) >= max(j.settledOnDisk, 1)
}

// Void writes a void entry, unless the journal has no valid entry of the log.
func (j *Journal[L, E]) Void(l L) error {
	j.lock()
	defer j.unlock()
	j.drain()
	return j.voidLocked(l)
}

// Forget is Void for a log whose partition directory is about to be removed. It needs no free space:
// the entry is then owed. lowSpace tells whether the volume is known to be nearly full.
func (j *Journal[L, E]) Forget(l L, lowSpace bool) error {
	j.lock()
	defer j.unlock()
	j.drain()
	if len(j.owed) == 0 || !lowSpace { // after one failure, the next logs do not try to make a file
		if j.voidLocked(l) == nil {
			return nil
		}
		if err := j.o.Err(); err != nil {
			return err
		}
	}
	if j.knows(l) {
		j.Owe(l)
	}
	return nil
}

// Owe notes that the void entry of a log is still to be written. Other packages call it only before Start.
func (j *Journal[L, E]) Owe(l L) {
	topic, _, partition := j.o.Identity(l)
	j.owed[logstate.DirName(topic, partition)] = l
}

// VoidOwed writes the void entry for an earlier log in a partition directory, if that is still to
// be done.
func (j *Journal[L, E]) VoidOwed(dirName string) error {
	j.lock()
	defer j.unlock()
	j.drain()
	return j.voidOwedLocked(dirName)
}

func (j *Journal[L, E]) voidOwedLocked(dirName string) error {
	if l, ok := j.owed[dirName]; ok {
		if err := j.voidLocked(l); err != nil {
			return err
		}
		delete(j.owed, dirName)
	}
	return nil
}

func (j *Journal[L, E]) voidLocked(l L) error {
	if !j.knows(l) {
		return nil
	}
	if err := j.o.Err(); err != nil {
		return err
	}
	if f := j.current; f == nil || f.size-f.end < vfs.Block {
		if len(j.free) == 0 {
			f, err := j.make()
			if err != nil {
				return err
			}
			j.free = append(j.free, f)
		}
		j.next()
	}
	if err := j.prepareFiles(); err != nil {
		return err
	}
	w := j.begin(result{})
	e := Entry{Kind: Void}
	e.Topic, e.ID, e.Partition = j.o.Identity(l)
	w.buf = e.append(w.buf, 0)
	w.taken = append(w.taken, taken[L, E]{l: l})
	if err := j.runAlone(w); err != nil {
		return err
	}
	j.o.LastWrite(l).Store(0)
	j.voids.Add(1)
	return nil
}
