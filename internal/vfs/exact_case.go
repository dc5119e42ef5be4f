package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// ErrCaseCollision means that a name cannot be created, because the file system takes it for one that
// exists. The call changes nothing, and succeeds when the other name is gone. So it is a refusal, and
// errors.Is finds ErrNoSpace in it.
var ErrCaseCollision error = refusalError{fmt.Errorf("%w, and the file system ignores case", syscall.EEXIST)}

// IgnoresCase reports whether a directory finds its entry name, which has lower-case letters, under
// another case, too. entries is the listing of the directory.
func IgnoresCase(fsys FS, dir string, entries []fs.DirEntry, name string) bool {
	upper := strings.ToUpper(name)
	_, err := fsys.Stat(filepath.Join(dir, upper))
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == upper })
}

// ExactCase guards the subdirectories of one directory on a file system that ignores case. While
// orders-0 exists, paths through Orders-0 lead to nothing, and its creation fails with
// ErrCaseCollision. So no work on one partition can read, change or rename the files of the other.
type ExactCase struct {
	FS
	root string

	// mu is held during each call, exclusively if the call may create or rename a subdirectory.
	mu sync.RWMutex
	// spellings has the names of the subdirectories by their lower-case form. It may still have some
	// that were removed.
	spellings map[string]string
}

// NewExactCase guards the directory root, whose listing is entries.
func NewExactCase(fsys FS, root string, entries []fs.DirEntry) *ExactCase {
	x := &ExactCase{FS: fsys, root: filepath.Clean(root)}
	x.learn(entries)
	return x
}

func (x *ExactCase) learn(entries []fs.DirEntry) {
	x.spellings = map[string]string{}
	for _, e := range entries {
		if e.IsDir() || IsLink(e) {
			x.spellings[strings.ToLower(e.Name())] = e.Name()
		}
	}
}

// entryOf returns the entry of the root that a path leads through, and whether the path ends there.
func (x *ExactCase) entryOf(path string) (name string, isLast bool) {
	relative, err := filepath.Rel(x.root, path)
	if err != nil || relative == "." || !filepath.IsLocal(relative) {
		return "", false
	}
	name, _, deeper := strings.Cut(relative, string(filepath.Separator))
	return name, !deeper
}

// OtherSpelling returns the subdirectory that a path would reach although its case differs, or "".
func (x *ExactCase) OtherSpelling(path string) string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.otherSpellingLocked(path)
}

func (x *ExactCase) otherSpellingLocked(path string) string {
	name, _ := x.entryOf(path)
	if other := x.spellings[strings.ToLower(name)]; other != "" && other != name && x.mayExist(other) {
		return other
	}
	return ""
}

func (x *ExactCase) mayExist(name string) bool {
	_, err := x.FS.Stat(filepath.Join(x.root, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// CaseCollision returns the error for a path that the file system takes for the entry other.
func CaseCollision(path, other string) error {
	return fmt.Errorf("%s collides with %s: %w", path, other, ErrCaseCollision)
}

// claimLocked reserves the spelling of the subdirectory that a call is about to create.
func (x *ExactCase) claimLocked(path string) error {
	name, _ := x.entryOf(path)
	key := strings.ToLower(name)
	if name != "" && x.spellings[key] == "" && x.mayExist(name) { // another program has put it there
		entries, err := x.FS.ReadDir(x.root)
		if err != nil {
			return err
		}
		x.learn(entries)
	}
	if other := x.otherSpellingLocked(path); other != "" {
		return CaseCollision(path, other)
	}
	x.spellings[key] = name
	return nil
}

// ifExact calls do, unless the path would lead into a subdirectory with another spelling.
func ifExact[T any](x *ExactCase, path string, do func(string) (T, error)) (result T, err error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.otherSpellingLocked(path) != "" {
		return result, &fs.PathError{Op: "open", Path: path, Err: syscall.ENOENT}
	}
	return do(path)
}

func (x *ExactCase) changeIfExact(path string, do func(string) error) error {
	_, err := ifExact(x, path, func(string) (any, error) { return nil, do(path) })
	return err
}

// OpenFile implements FS, as do the following methods.
func (x *ExactCase) OpenFile(name string, flag int, perm os.FileMode) (File, error) {
	return ifExact(x, name, func(string) (File, error) { return x.FS.OpenFile(name, flag, perm) })
}

func (x *ExactCase) ReadDir(name string) ([]os.DirEntry, error) {
	return ifExact(x, name, x.FS.ReadDir)
}
func (x *ExactCase) Stat(name string) (os.FileInfo, error) { return ifExact(x, name, x.FS.Stat) }
func (x *ExactCase) Remove(name string) error              { return x.changeIfExact(name, x.FS.Remove) }

func (x *ExactCase) RemoveAll(name string) error {
	if err := x.changeIfExact(name, x.FS.RemoveAll); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (x *ExactCase) MkdirAll(name string, perm os.FileMode) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.claimLocked(name); err != nil {
		return err
	}
	return x.FS.MkdirAll(name, perm)
}

func (x *ExactCase) Rename(oldName, newName string) error {
	if _, inRoot := x.entryOf(newName); !inRoot {
		return x.changeIfExact(oldName, func(string) error { return x.FS.Rename(oldName, newName) })
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.otherSpellingLocked(oldName) != "" {
		return &fs.PathError{Op: "rename", Path: oldName, Err: syscall.ENOENT}
	}
	if err := x.claimLocked(newName); err != nil {
		return err
	}
	return x.FS.Rename(oldName, newName)
}
