package engine

import (
	"io/fs"

	"github.com/millrace/millrace/internal/vfs"
)

// IgnoresCase reports whether the file system takes names that differ only in case for the same. Of
// two such partitions, the one whose directory exists works. The other one stays empty, and its appends
// get a *RefusalError.
func (d *Dir) IgnoresCase() bool { return d.exactCase != nil }

// guardCase keeps partitions out of each other's directories if the file system ignores case.
func (d *Dir) guardCase(entries []fs.DirEntry) {
	if vfs.IgnoresCase(d.fs, d.o.Path, entries, lockName) {
		d.exactCase = vfs.NewExactCase(d.fs, d.o.Path, entries)
		d.fs = d.exactCase
	}
}

// makeWayFor returns an error if the name of a new partition directory is taken in another case. If
// that belongs to a deleted topic, it completes the removal instead. It blocks.
func (d *Dir) makeWayFor(dirName string) error {
	if !d.IgnoresCase() {
		return nil
	}
	other := d.exactCase.OtherSpelling(d.path(dirName))
	if other == "" {
		return nil
	}
	d.mu.Lock()
	l := d.mu.logs[other]
	d.mu.Unlock()
	if l != nil && l.leaving.Load() {
		return l.Remove()
	}
	return vfs.CaseCollision(d.path(dirName), other)
}
