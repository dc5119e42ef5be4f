package model

import (
	"math/rand/v2"
	"os"
	"path"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
)

// ending tells how a process ends, and what remains of the data that was not synced.
type ending int

const (
	killed          ending = iota // all remains, and is still not synced
	nothingUnsynced               // this and the following ones are power cuts
	someFiles                     // each file, and the names in each directory, remain completely or not at all
	someSectors
	mostSectors
	onlyTable // the marks in the table of logs remain, and no other unsynced data
	endings
)

const tableName = "millrace-logs"

// crash returns the disk that the next process finds.
func crash(disk *vfs.Mem, how ending, r *rand.Rand) (*vfs.Mem, error) {
	if how != someFiles && how != onlyTable {
		return disk.CrashClone(r, [endings]int{killed: 100, someSectors: 50, mostSectors: 90}[how]), nil
	}
	disk = disk.CrashClone(r, 100)
	keeps := func(string) bool { return r.IntN(2) == 0 }
	if how == onlyTable {
		keeps = func(name string) bool { return path.Base(name) == tableName }
	}
	err := syncSome(disk, "/", keeps)
	return disk.CrashClone(r, 0), err
}

func syncSome(disk *vfs.Mem, dir string, keeps func(name string) bool) error {
	entries, err := disk.ReadDir(dir)
	if err == nil && keeps(dir) {
		err = disk.SyncDir(dir)
	}
	for i := 0; i < len(entries) && err == nil; i++ {
		name := path.Join(dir, entries[i].Name())
		if entries[i].IsDir() {
			err = syncSome(disk, name, keeps)
		} else if keeps(name) {
			var f vfs.File
			if f, err = disk.OpenFile(name, os.O_RDWR, 0); err == nil {
				err = f.Sync()
			}
		}
	}
	return err
}

// change is a file operation that has changed the disk.
type change struct {
	op, name string
	position int64 // position of a write
	isDirect bool
}

func (c change) isOfJournal() bool { return strings.Contains(c.name, "millrace-journal-") }

// isOfLog reports whether the file is in a partition directory.
func (c change) isOfLog() bool { return strings.Count(c.name, "/") == 3 }

// watchedDisk reports each change after it has happened. Unlike the hook of vfs.Mem, the func may
// use the disk.
type watchedDisk struct {
	*vfs.Mem
	changed  func(change)
	examined func(name string) // reports each call of Stat
	isPlain  bool              // the file system cannot allocate space ahead
}

func (d watchedDisk) after(err error, c change) error {
	if err == nil {
		d.changed(c)
	}
	return err
}

func (d watchedDisk) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := d.Mem.OpenFile(name, flag&^vfs.Dsync, perm)
	if err != nil {
		return nil, err
	}
	if flag&os.O_TRUNC != 0 {
		d.changed(change{op: "truncate", name: name})
	}
	return watchedFile{f, d, flag&vfs.Direct != 0, flag&vfs.Dsync != 0}, nil
}

func (d watchedDisk) Stat(name string) (os.FileInfo, error) {
	defer d.examined(name)
	return d.Mem.Stat(name)
}

func (d watchedDisk) Remove(name string) error {
	return d.after(d.Mem.Remove(name), change{op: "remove", name: name})
}

func (d watchedDisk) RemoveAll(name string) error {
	return d.after(d.Mem.RemoveAll(name), change{op: "remove", name: name})
}

func (d watchedDisk) Rename(oldName, newName string) error {
	return d.after(d.Mem.Rename(oldName, newName), change{op: "rename", name: newName})
}

func (d watchedDisk) SyncDir(name string) error {
	return d.after(d.Mem.SyncDir(name), change{op: "syncdir", name: name})
}

func (d watchedDisk) SyncFS(name string) error {
	return d.after(d.Mem.SyncFS(name), change{op: "syncfs", name: name})
}

type watchedFile struct {
	vfs.File
	disk     watchedDisk
	isDirect bool
	isDsync  bool // a write and its sync are two changes, so that a power cut can tear the write
}

func (f watchedFile) WriteAt(p []byte, position int64) (int, error) {
	n, err := f.File.WriteAt(p, position)
	err = f.disk.after(err, change{"write", f.Name(), position, f.isDirect})
	if !f.isDsync {
		return n, err
	}
	if err != nil {
		return n, &vfs.SyncError{Err: err}
	}
	return n, f.Sync()
}

func (f watchedFile) WriteAhead(p []byte, position, end int64) error {
	return f.disk.after(f.File.WriteAhead(p, position, end), change{op: "write", name: f.Name(), position: position})
}

func (f watchedFile) Allocate(position, n int64) error {
	if f.disk.isPlain {
		return vfs.ErrNotSupported
	}
	return f.File.Allocate(position, n)
}

func (f watchedFile) Truncate(size int64) error {
	return f.disk.after(f.File.Truncate(size), change{op: "truncate", name: f.Name()})
}

func (f watchedFile) Sync() error {
	return f.disk.after(f.File.Sync(), change{op: "sync", name: f.Name()})
}
