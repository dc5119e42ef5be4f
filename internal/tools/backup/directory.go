package backup

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// The directory of a backup has these entries. Bytes that a manifest covers never change.
const (
	manifestName  = "manifest.json" // the last complete backup
	progressName  = "progress.json" // the partitions of an unfinished call; only Save reads it
	authorityName = "authority.pem" // key and certificate of the certificate authority
	lockName      = "millrace-backup.lock"
	recordsName   = "records" // has TOPIC-PARTITION/BASE_OFFSET-RANDOM.log with the batches as fetched
)

// partSuffix follows the name of a file that is being written.
const partSuffix = ".part"

// fileBytes is the size from which the batches of a partition go to a new file.
const fileBytes = 64 << 20

var errAbsent = errors.New("the file does not exist")

// directory holds the files of a backup, and its lock.
type directory struct {
	path string
	dir  *os.File
	lock *os.File // nil if a reader has found no lock file
}

// createDirectory opens a directory for Save. It creates the directory, or takes an empty one.
func createDirectory(path string) (*directory, error) {
	f := &directory{path: filepath.Clean(path)}
	if err := f.checkNotFile(); err != nil {
		return nil, err
	}
	if err := makePrivate(f.path); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(f.path)
	if err != nil {
		return nil, err
	}
	// A copy of a backup may lack the empty lock file.
	_, foreign := f.read(manifestName)
	if name := firstForeign(entries); name != "" && foreign != nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lockName }) {
		return nil, problem("not_empty", "use a new or empty directory, or the directory of an earlier backup",
			"%s is not a backup and not empty: it contains %s", f.path, name)
	}
	if err := os.Chmod(f.path, 0o700); err != nil {
		return nil, fmt.Errorf("a backup has credentials, so only its owner may read it: %w", err)
	}
	if err := f.acquire(os.O_RDWR|os.O_CREATE, unix.LOCK_EX); err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

func (f *directory) checkNotFile() error {
	if info, err := os.Stat(f.path); err == nil && !info.IsDir() {
		return problem("no_backup", "name the directory of the backup; unpack an archive first", "%s is a file, but a backup is a directory", f.path)
	}
	return nil
}

// makePrivate creates a directory that only its owner can read, unless it exists.
func makePrivate(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); !errors.Is(err, fs.ErrExist) {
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

// openDirectory opens a backup for reading. It changes no file, so the medium may be read-only.
func openDirectory(path string) (*directory, *manifest, error) {
	f := &directory{path: filepath.Clean(path)}
	if err := f.checkNotFile(); err != nil {
		return nil, nil, err
	}
	if err := f.acquire(os.O_RDONLY, unix.LOCK_SH); err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.close()
		return nil, nil, err
	}
	m, err := f.read(manifestName)
	switch {
	case errors.Is(err, errAbsent) && f.lock != nil:
		err = problem("unfinished", "call millrace backup with this directory again; it continues the copy",
			"%s has no %s, so no backup in it was finished", f.path, manifestName)
	case errors.Is(err, errAbsent):
		err = problem("no_backup", "name the directory that millrace backup has written", "%s is not a backup: it has no %s", f.path, manifestName)
	case err == nil:
		if err = m.decodeMetadata(); err == nil {
			err = m.reviveDeleted()
		}
		err = f.explain(manifestName, err)
	}
	if err != nil {
		f.close()
		return nil, nil, err
	}
	return f, m, nil
}

// read reads the manifest or the progress.
func (f *directory) read(name string) (*manifest, error) {
	text, err := os.ReadFile(filepath.Join(f.path, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errAbsent
	}
	if err != nil {
		return nil, err
	}
	m, err := decodeManifest(text)
	return m, f.explain(name, err)
}

// explain adds the remedy to an error in the content of a manifest.
func (f *directory) explain(name string, err error) error {
	switch path := filepath.Join(f.path, name); {
	case err == nil:
		return nil
	case errors.Is(err, errNewer):
		return problem("newer_release", "use that release", "%s cannot be read: %v", path, err)
	default:
		return problem("damaged", "take the file from another copy of this backup, or make a backup in a new directory", "%s is damaged: %v", path, err)
	}
}

// write replaces the manifest or the progress, after the batches that it covers are durable.
func (f *directory) write(name string, m *manifest) error {
	text, err := m.encode()
	if err != nil {
		return err
	}
	if name == manifestName {
		// An older progress must not return beside the new manifest, because its files are deleted.
		if err := os.Remove(filepath.Join(f.path, progressName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := vfs.OS.SyncFS(f.path); err != nil {
		return err
	}
	return f.replace(name, text)
}

// replace writes a small file durably, and in one step.
func (f *directory) replace(name string, text []byte) error {
	path := filepath.Join(f.path, name)
	if err := certs.WriteSecret(path+partSuffix, text, 0o600); err != nil {
		return err
	}
	if err := os.Rename(path+partSuffix, path); err != nil {
		return err
	}
	return vfs.OS.SyncDir(f.path)
}

func (f *directory) pathOf(p *partition, one *file) string {
	return filepath.Join(f.path, recordsName, p.String(), one.Name)
}

// piece is a sequence of batches that is added to a partition.
type piece struct {
	data      []byte
	base, end int64
	records   int64
	last      batchID
	lastBytes int32
}

func (p *piece) add(b record.Batch) {
	if len(p.data) == 0 {
		p.base = b.BaseOffset()
	}
	p.data, p.end, p.last = append(p.data, b...), b.NextOffset(), identify(b)
	p.records, p.lastBytes = p.records+int64(b.Count()), int32(len(b))
}

// add writes batches behind the end of a partition. After an error the partition is unchanged.
func (f *directory) add(p *partition, added *piece) error {
	kept := len(p.Files)
	last := file{Name: fmt.Sprintf("%020d-%016x.log", added.base, rand.Uint64()), Base: added.base}
	flags := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if kept > 0 && f.mayGrow(p, &p.Files[kept-1]) {
		kept--
		last, flags = p.Files[kept], os.O_WRONLY
	} else if err := os.MkdirAll(filepath.Dir(f.pathOf(p, &last)), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(f.pathOf(p, &last), flags, 0o600)
	if err != nil {
		return err
	}
	_, err = out.WriteAt(added.data, last.Bytes)
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	last.End, last.Records, last.Bytes = added.end, last.Records+added.records, last.Bytes+int64(len(added.data))
	last.CRC = crc32.Update(last.CRC, crc32.MakeTable(crc32.Castagnoli), added.data)
	p.Files, p.End, p.Last, p.LastBytes = append(p.Files[:kept], last), added.end, added.last, added.lastBytes
	return nil
}

// mayGrow reports whether batches may be added to a file. A file with deleted records gets none, so
// that it is removed soon. A shared file may have bytes of another backup at its end.
func (f *directory) mayGrow(p *partition, one *file) bool {
	return one.Bytes < fileBytes && one.Base >= p.Start && ownFile(f.pathOf(p, one))
}

// damagedFile returns the error for a file with batches.
func (f *directory) damagedFile(p *partition, one *file, what string) error {
	return problem("damaged", repairHint, "%s %s (offsets %d to %d of %s)", f.pathOf(p, one), what, one.Base, one.End-1, p)
}

const repairHint = "take the file from another copy of this backup; or delete it and call millrace backup, which copies its partition again"

// checkSize returns an error if a file is missing or too short.
func (f *directory) checkSize(p *partition, one *file) error {
	info, err := os.Stat(f.pathOf(p, one))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f.damagedFile(p, one, "is missing")
	case err == nil && info.Size() < one.Bytes:
		return f.damagedFile(p, one, fmt.Sprintf("has only %d of %d bytes", info.Size(), one.Bytes))
	}
	return err
}

// dropDamaged removes the files that are missing or too short from a copy, and returns their
// errors.
func (f *directory) dropDamaged(p *partition) (dropped []error) {
	p.Files = slices.DeleteFunc(slices.Clone(p.Files), func(one file) bool {
		err := f.checkSize(p, &one)
		damaged := errors.As(err, new(*migrate.Error))
		if damaged {
			dropped = append(dropped, err)
		}
		return damaged
	})
	if len(dropped) == 0 {
		return nil
	}
	// The next call that reaches the partition copies it again.
	p.End, p.Last, p.LastBytes, p.Suspect = p.Start, batchID{}, 0, true
	if n := len(p.Files); n > 0 {
		tail := partition{Topic: p.Topic, Number: p.Number, Files: p.Files[n-1:]}
		p.End = p.Files[n-1].End
		// Without the last batch, the next call takes the copy for one of lost records.
		_ = f.eachBatch(&tail, new([]byte), func(b record.Batch) error {
			p.Last = identify(b)
			return nil
		})
	}
	return dropped
}

// load returns the batches of a file after a check of its checksum. It reuses buf.
func (f *directory) load(p *partition, one *file, buf []byte) ([]byte, error) {
	if err := f.checkSize(p, one); err != nil {
		return buf, err
	}
	in, err := os.Open(f.pathOf(p, one))
	if err != nil {
		return buf, err
	}
	defer in.Close()
	buf = slices.Grow(buf[:0], int(one.Bytes))[:one.Bytes]
	if _, err := io.ReadFull(in, buf); err != nil {
		return buf, f.damagedFile(p, one, "cannot be read: "+err.Error())
	}
	if record.CRC32C(buf) != one.CRC {
		return buf, f.damagedFile(p, one, "does not match its checksum")
	}
	return buf, nil
}

// eachBatch calls each for the batches of a partition that have records from its start on.
func (f *directory) eachBatch(p *partition, buf *[]byte, each func(record.Batch) error) (err error) {
	for i := range p.Files {
		if *buf, err = f.load(p, &p.Files[i], *buf); err != nil {
			return err
		}
		err = fetch.EachBatch(*buf, p.Files[i].Base, func(b record.Batch) error {
			if b.NextOffset() <= p.Start {
				return nil
			}
			return each(b)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// tidy removes the files and bytes that neither the manifest nor the progress covers. It leaves
// files with other names alone.
func (f *directory) tidy() error {
	used := map[string]int64{} // sizes by path
	for _, name := range []string{manifestName, progressName} {
		m, err := f.read(name)
		if errors.Is(err, errAbsent) || name == progressName && errors.As(err, new(*migrate.Error)) {
			continue
		}
		if err != nil {
			return err
		}
		for _, p := range m.copies() {
			for i := range p.Files {
				path := f.pathOf(p, &p.Files[i])
				used[path] = max(used[path], p.Files[i].Bytes)
			}
		}
	}
	entries, err := os.ReadDir(f.path)
	for _, e := range entries {
		if name, _, ok := strings.Cut(e.Name(), partSuffix); ok && slices.Contains([]string{manifestName, progressName, authorityName}, name) {
			err = errors.Join(err, os.Remove(filepath.Join(f.path, e.Name())))
		}
	}
	dirs, _ := os.ReadDir(filepath.Join(f.path, recordsName)) // a backup without records has none
	for _, e := range dirs {
		if e.IsDir() {
			err = errors.Join(err, tidyPartition(filepath.Join(f.path, recordsName, e.Name()), used))
		}
	}
	return err
}

func tidyPartition(dir string, used map[string]int64) error {
	entries, err := os.ReadDir(dir)
	left := len(entries)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		size, ok := used[path]
		var stat unix.Stat_t
		switch {
		case !fileName().MatchString(e.Name()):
		case !ok:
			err, left = errors.Join(err, os.Remove(path)), left-1
		// The manifest of another copy may cover more bytes.
		case unix.Stat(path, &stat) == nil && stat.Size > size && ownFile(path):
			err = errors.Join(err, os.Truncate(path, size))
		}
	}
	if err == nil && left == 0 {
		err = os.Remove(dir)
	}
	return err
}
