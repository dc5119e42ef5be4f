// Package staging replaces several files of a partition directory at once.
//
// The offline repair splits a damaged segment into several, and a healing replaces several
// segments. A log with only some of the new ones would lack records or have them twice. So the new
// files get temporary names, and one more file commits them. Before the commit, an open of the log
// removes them like any temporary file. After the commit, an open or another repair calls Finish.
package staging

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
)

const (
	// CommitName is the file that commits the staged files. Its lines name the files to remove.
	CommitName = "millrace-repair"

	suffix        = ".repaired.tmp"
	maxCommitSize = 256 << 20
)

// Change is a set of files to replace or remove. Its methods block.
type Change struct {
	fs      vfs.FS
	dir     string
	replace map[string]bool // by name; false: the file is removed
}

// Begin starts a change of a directory that has no committed one. It removes the files of an earlier
// attempt, which the commit would otherwise include.
func Begin(fsys vfs.FS, dir string) (*Change, error) {
	names, err := stagedNames(fsys, dir)
	for _, name := range names {
		err = cmp.Or(err, fsys.Remove(filepath.Join(dir, name+suffix)))
	}
	return &Change{fs: fsys, dir: dir, replace: map[string]bool{}}, err
}

// Write stages a file, whose content is the bytes that produce passes to put.
func (c *Change) Write(name string, produce func(put func([]byte) error) error) error {
	c.replace[name] = true
	return writeFile(c.fs, filepath.Join(c.dir, name+suffix), produce)
}

// Move stages a durable file of the directory under another name.
func (c *Change) Move(from, name string) error {
	c.replace[name] = true
	return c.fs.Rename(filepath.Join(c.dir, from), filepath.Join(c.dir, name+suffix))
}

// Remove stages the removal of a file, which need not exist. It has no effect on a file that the change writes.
func (c *Change) Remove(name string) {
	if !c.replace[name] {
		c.replace[name] = false
	}
}

// Commit durably applies the change. After an error, the change is either committed or without effect.
func (c *Change) Commit() error {
	var lines []string
	for name, replace := range c.replace {
		if !replace {
			lines = append(lines, name+"\n")
		}
	}
	slices.Sort(lines)
	path := filepath.Join(c.dir, CommitName)
	err := writeFile(c.fs, path+".tmp", func(put func([]byte) error) error { return put([]byte(strings.Join(lines, ""))) })
	if err != nil {
		return err
	}
	if err := c.fs.SyncDir(c.dir); err != nil {
		return err
	}
	if err := c.fs.Rename(path+".tmp", path); err != nil {
		return err
	}
	return Finish(c.fs, c.dir)
}

// IsCommitted reports whether the entries of a directory show a change that needs Finish.
func IsCommitted(entries []fs.DirEntry) bool {
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == CommitName })
}

// Finish durably applies a committed change. After a crash or an error it can be called again. It blocks.
func Finish(fsys vfs.FS, dir string) error {
	commit := filepath.Join(dir, CommitName)
	content, err := vfs.ReadFile(fsys, commit, maxCommitSize)
	if err != nil {
		return err
	}
	if err := fsys.SyncDir(dir); err != nil { // the commit may be only in the page cache
		return err
	}
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	removed := strings.Fields(string(content))
	slices.Sort(removed)
	for _, e := range entries {
		// The names come from the directory, so a corrupt line cannot name a file outside of it.
		isOwn := e.Name() == CommitName || strings.HasSuffix(e.Name(), suffix)
		if _, found := slices.BinarySearch(removed, e.Name()); found && !isOwn {
			if err := fsys.Remove(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	names, err := stagedNames(fsys, dir)
	if err != nil {
		return err
	}
	// Kafka and releases up to 0.6.0 do not call Finish. With the later segments first, they find some
	// records twice after a crash, instead of missing them.
	for _, name := range slices.Backward(names) {
		if err := fsys.SyncDir(dir); err != nil {
			return err
		}
		if err := fsys.Rename(filepath.Join(dir, name+suffix), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	if err := fsys.SyncDir(dir); err != nil {
		return err
	}
	if err := fsys.Remove(commit); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// stagedNames returns the final names of the staged files, in ascending order.
func stagedNames(fsys vfs.FS, dir string) (names []string, err error) {
	entries, err := fsys.ReadDir(dir)
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), suffix); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, err
}

func writeFile(fsys vfs.FS, path string, produce func(put func([]byte) error) error) error {
	f, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	size := int64(0)
	err = produce(func(p []byte) error {
		_, err := f.WriteAt(p, size)
		size += int64(len(p))
		return err
	})
	if err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}
