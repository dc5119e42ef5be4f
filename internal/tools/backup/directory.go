package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/fileowner"
	"github.com/millrace/millrace/internal/vfs"
)

const lockName = "millrace-backup.lock"

// partSuffix follows the name of a file that is being written.
const partSuffix = ".part"

// directory is the medium of a backup that the user names by a path. Its files grow.
type directory struct {
	path  string
	files tree
	dir   *os.File
	lock  *os.File // nil if a reader has found no lock file

	listed struct { // the result of spellings
		sync.Once
		names map[string][]string
	}
}

// createDirectory opens a directory for Save. It creates the directory, or takes an empty one.
func createDirectory(path string, note func(string)) (*directory, error) {
	f := &directory{path: filepath.Clean(path)}
	if err := f.checkNotFile(); err != nil {
		return nil, err
	}
	var err error
	if f.files, err = createTree(f.path); err != nil {
		return nil, err
	}
	if err := f.prepare(note); err != nil {
		f.close()
		return nil, err
	}
	// This also repairs a backup to which root has written with an earlier release.
	for _, name := range []string{lockName, manifestName, progressName, authorityName, recordsName, filepath.Clean(statesFolder)} {
		keepOwnerOfTree(filepath.Join(f.path, name))
	}
	return f, nil
}

// prepare makes the directory private and locks it, unless it has other files than those of a backup.
func (f *directory) prepare(note func(string)) error {
	entries, err := readDirIn(f.files, ".")
	if err != nil {
		return err
	}
	// A copy of a backup may lack the empty lock file.
	_, foreign := (&folder{medium: f, path: f.path}).read(manifestName)
	isNew := foreign != nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lockName })
	if name := firstForeign(entries); name != "" && isNew {
		return problem("not_empty", "use a new or empty directory, or the directory of an earlier backup",
			"%s is not a backup and not empty: it contains %s", f.path, name)
	}
	if err := restrict(f.files, f.path, isNew, note); err != nil {
		return fmt.Errorf("a backup has credentials, so only its owner may read it: %w", err)
	}
	return f.acquire(os.O_RDWR|os.O_CREATE, unix.LOCK_EX)
}

func (f *directory) checkNotFile() error {
	if info, err := os.Stat(f.path); err == nil && !info.IsDir() {
		return problem("no_backup", "name the directory of the backup; unpack an archive first", "%s is a file, but a backup is a directory", f.path)
	}
	return nil
}

// createTree opens a directory. It first creates a missing one, which only its owner can read.
func createTree(path string) (tree, error) {
	if _, missing := os.Stat(path); missing != nil {
		if err := fileowner.CheckLinks(path); err != nil {
			return nil, err
		}
		if err := makeDirectory(path, 0o700); err != nil {
			return nil, err
		}
	}
	return openTree(path)
}

// makeDirectory creates a directory and its missing parents, and calls keepOwner for the new ones.
func makeDirectory(path string, mode fs.FileMode) error {
	err := os.Mkdir(path, mode)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err = makeDirectory(parent, 0o755); err == nil {
			err = os.Mkdir(path, mode)
		}
	}
	if err == nil {
		keepOwner(path)
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// firstForeign returns the first entry that does not belong to the file system or a desktop, or "".
func firstForeign(entries []fs.DirEntry) string {
	for _, e := range entries {
		if name := e.Name(); name != "lost+found" && !strings.HasPrefix(name, ".") {
			return name
		}
	}
	return ""
}

// openDirectory opens a backup for reading. begun means that Save has used the directory.
func openDirectory(path string) (_ *folder, begun bool, err error) {
	f := &directory{path: filepath.Clean(path)}
	if err := f.checkNotFile(); err != nil {
		return nil, false, err
	}
	if f.files, err = openTree(f.path); err != nil {
		return nil, false, err
	}
	_, err = f.files.Stat(lockName)
	return &folder{medium: f, path: f.path}, err == nil, nil
}

// lockShared takes the lock of a reader. A copy of a backup may lack the lock file.
func (f *directory) lockShared() error {
	if err := f.acquire(os.O_RDONLY, unix.LOCK_SH); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (f *directory) readFile(name string) ([]byte, error) {
	return readFileIn(f.files, name)
}

func (f *directory) remove(name string) error {
	if err := f.files.Remove(name); err != nil {
		return err
	}
	return f.syncFolderOf(name)
}

func (f *directory) syncFolderOf(name string) error {
	return vfs.OS.SyncDir(filepath.Join(f.path, filepath.Dir(name)))
}

// keepOwner is like the function of that name, for files inside of the backup.
func (f *directory) keepOwner(names ...string) {
	for _, name := range names {
		_ = fileowner.InheritAlways(filepath.Join(f.path, name))
	}
}

func (f *directory) namesIn(folder string) (names []string, err error) {
	entries, err := readDirIn(f.files, folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		names = append(names, folder+e.Name())
	}
	return names, err
}

func (f *directory) removeAll(names []string) error {
	for _, name := range names {
		if err := f.remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (f *directory) replace(name string, text []byte) error {
	if err := f.makeFolder(filepath.Dir(name)); err != nil {
		return err
	}
	part := name + partSuffix
	_ = f.files.Remove(part) // another copy of the backup may share the file of a killed call
	out, err := f.files.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = out.Write(text)
	if err = errors.Join(err, out.Sync(), out.Close()); err != nil {
		_ = f.files.Remove(part) // the first error is reported
		return err
	}
	f.keepOwner(part)
	if err := f.files.Rename(part, name); err != nil {
		return err
	}
	return f.syncFolderOf(name)
}

// makeFolder creates a folder of the backup durably. A killed call may have created it without a
// sync.
func (f *directory) makeFolder(name string) error {
	if name == "." {
		return nil
	}
	if err := f.files.MkdirAll(name, 0o700); err != nil {
		return err
	}
	f.keepOwner(name)
	return f.syncFolderOf(name)
}

// find returns the name under which a file is read. In a backup that comes from a volume that ignores
// case, it may lie in a directory with another spelling; see fileKey.
func (f *directory) find(p *partition, one *file) string {
	name := p.nameOf(one)
	if _, err := f.files.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return name
	}
	for _, spelling := range f.spellings()[fileKey(p.String())] {
		other := filepath.Join(recordsName, spelling, one.Name)
		if _, err := f.files.Stat(other); err == nil {
			return other
		}
	}
	return name
}

// spellings returns the names of the directories of the partitions by their fileKey.
func (f *directory) spellings() map[string][]string {
	f.listed.Do(func() {
		f.listed.names = map[string][]string{}
		dirs, _ := readDirIn(f.files, recordsName) // the caller reports its file as missing
		for _, e := range dirs {
			key := fileKey(e.Name())
			f.listed.names[key] = append(f.listed.names[key], e.Name())
		}
	})
	return f.listed.names
}

func (f *directory) fetchBytes() int32 { return partitionBytes }

func (f *directory) relieve([]*partition) error { return nil }

func (f *directory) flush([]*partition) error { return vfs.OS.SyncFS(f.path) }

func (f *directory) add(p *partition, added *piece) error {
	kept := len(p.Files)
	last := newFile(added.base)
	flags := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if kept > 0 && f.mayGrow(p, &p.Files[kept-1]) {
		kept--
		last, flags = p.Files[kept], os.O_WRONLY
	} else if err := f.files.MkdirAll(filepath.Dir(p.nameOf(&last)), 0o700); err != nil {
		return err
	}
	name := p.nameOf(&last)
	out, err := f.files.OpenFile(name, flags, 0o600)
	if err != nil {
		return err
	}
	if last.Bytes == 0 {
		f.keepOwner(recordsName, filepath.Dir(name), name)
	}
	_, err = out.WriteAt(added.data, last.Bytes)
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	p.extend(kept, last, added)
	return nil
}

// mayGrow reports whether batches may be added to a file. A file with deleted records gets none, so
// that it is removed soon. A shared file may have bytes of another backup at its end, and a longer
// one may have those of a state.
func (f *directory) mayGrow(p *partition, one *file) bool {
	if one.Bytes >= fileBytes || one.Base < p.Start || !f.ownFile(p.nameOf(one)) {
		return false
	}
	size, err := f.size(p, one)
	return err == nil && size == one.Bytes
}

func (f *directory) size(p *partition, one *file) (int64, error) {
	info, err := f.files.Stat(f.find(p, one))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f *directory) expect([]*partition) {}

func (f *directory) readBatches(p *partition, one *file, buf []byte) ([]byte, error) {
	size, err := f.size(p, one)
	if err != nil {
		return buf, err
	}
	in, err := f.files.OpenFile(f.find(p, one), os.O_RDONLY, 0)
	if err != nil {
		return buf, err
	}
	defer in.Close()
	size = min(size, one.Bytes)
	buf = slices.Grow(buf[:0], int(size))[:size]
	if _, err := io.ReadFull(in, buf); err != nil {
		return buf, unreadable{err}
	}
	return buf, nil
}

// removeUnused also cuts the bytes after the used ones.
func (f *directory) removeUnused(used map[string]int64) error {
	names, err := f.namesIn("")
	states, statesErr := f.namesIn(statesFolder)
	err = errors.Join(err, statesErr)
	for _, name := range append(names, states...) {
		whole, _, isPart := strings.Cut(name, partSuffix)
		if isPart && (slices.Contains([]string{manifestName, progressName, authorityName}, whole) || stateName().MatchString(whole)) {
			err = errors.Join(err, f.files.Remove(name))
		}
	}
	if info, err := f.files.Lstat(filepath.Clean(statesFolder)); err == nil && info.IsDir() && len(states) == 0 {
		_ = f.files.Remove(filepath.Clean(statesFolder)) // an empty directory does no harm
	}
	dirs, _ := readDirIn(f.files, recordsName) // a backup without records has none
	for _, e := range dirs {
		if e.IsDir() {
			err = errors.Join(err, f.tidyPartition(filepath.Join(recordsName, e.Name()), used))
		}
	}
	return err
}

func (f *directory) tidyPartition(dir string, used map[string]int64) error {
	entries, err := readDirIn(f.files, dir)
	left := len(entries)
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		switch size, ok := used[fileKey(name)]; {
		case !fileName().MatchString(e.Name()):
		case !ok:
			err, left = errors.Join(err, f.files.Remove(name)), left-1
		default:
			err = errors.Join(err, f.truncate(name, size))
		}
	}
	if err == nil && left == 0 {
		err = f.files.Remove(dir)
	}
	return err
}

// truncate shortens a longer file, unless it is shared. The manifest of another copy may cover more bytes.
func (f *directory) truncate(name string, size int64) error {
	if info, err := f.files.Stat(name); err != nil || info.Size() <= size || !f.ownFile(name) {
		return nil
	}
	out, err := f.files.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(out.Truncate(size), out.Close())
}
