// Package casefold makes a file system ignore case, as a Mac's shared folder or ext4 with the option
// casefold does.
package casefold

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
)

// FS finds each name in any case, and keeps the case in which the name was created.
type FS struct{ vfs.FS }

func (f FS) resolve(path string) string {
	if _, err := f.FS.Stat(path); err == nil || path == filepath.Dir(path) {
		return path
	}
	dir, name := f.resolve(filepath.Dir(path)), filepath.Base(path)
	entries, _ := f.FS.ReadDir(dir) // the call for the path gets the error
	for _, e := range entries {
		if strings.EqualFold(e.Name(), name) {
			name = e.Name()
		}
	}
	return filepath.Join(dir, name)
}

// OpenFile implements vfs.FS, as do the following methods.
func (f FS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	return f.FS.OpenFile(f.resolve(name), flag, perm)
}

func (f FS) MkdirAll(name string, perm os.FileMode) error {
	return f.FS.MkdirAll(f.resolve(name), perm)
}
func (f FS) Remove(name string) error                   { return f.FS.Remove(f.resolve(name)) }
func (f FS) RemoveAll(name string) error                { return f.FS.RemoveAll(f.resolve(name)) }
func (f FS) Rename(from, to string) error               { return f.FS.Rename(f.resolve(from), f.resolve(to)) }
func (f FS) ReadDir(name string) ([]os.DirEntry, error) { return f.FS.ReadDir(f.resolve(name)) }
func (f FS) Stat(name string) (os.FileInfo, error)      { return f.FS.Stat(f.resolve(name)) }
func (f FS) SyncDir(name string) error                  { return f.FS.SyncDir(f.resolve(name)) }
