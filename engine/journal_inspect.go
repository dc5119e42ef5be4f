package engine

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// WithJournal returns the file system for tools that read a log directory after a crash. In it the
// segments have the batches that are only in the journal, at the places where the next start will
// write them. Segments and partition directories that never got to the disk are there, too. Nothing
// is changed. Without a journal it returns fsys.
func WithJournal(fsys vfs.FS, path string) (vfs.FS, error) {
	d := &Dir{fs: vfs.OrOS(fsys), o: DirOptions{Path: path}}
	ls, err := d.findJournal()
	if len(ls.Files) == 0 || err != nil {
		return d.fs, err
	}
	r, err := d.journalFiles.Read(ls.Files)
	if err != nil {
		return nil, err
	}
	j := &journaled{FS: d.fs, segments: map[string]*journaledSegment{}, dirs: map[string]bool{}, inside: map[string][]string{}, ends: map[string]int64{}}
	m := readMarks(d.fs, path, "")
	for _, dirName := range slices.Sorted(maps.Keys(r.Logs)) {
		x := r.Logs[dirName]
		f, known := m.records[logtable.KeyOf(dirName)]
		if known = known && m.ours; known && f.ID != x.ID && !f.ID.IsZero() && !x.ID.IsZero() {
			continue // a topic that was deleted
		}
		if _, err := d.fs.Stat(d.path(dirName)); errors.Is(err, fs.ErrNotExist) {
			j.dirs[d.path(dirName)] = true
			j.inside[filepath.Clean(path)] = append(j.inside[filepath.Clean(path)], d.path(dirName))
		}
		j.ends[d.path(dirName)] = x.Spans[len(x.Spans)-1].To
		for _, s := range x.Spans {
			if known && s.To <= f.Durable {
				continue
			}
			if err := j.add(d, dirName, s); err != nil {
				return nil, err
			}
		}
	}
	return j, nil
}

// HasJournal reports whether a crash has left a journal in a log directory. Its records are not in
// the files of the partitions yet.
func HasJournal(fsys vfs.FS, path string) bool {
	d := &Dir{fs: vfs.OrOS(fsys), o: DirOptions{Path: path}}
	ls, err := d.findJournal()
	return len(ls.Files) > 0 && err == nil
}

// JournalDamaged reports whether the next start will find the journal of a log directory damaged.
// Acknowledged records may then be lost. An incomplete last write is not damage.
func JournalDamaged(fsys vfs.FS, path string) (bool, error) {
	d := &Dir{fs: vfs.OrOS(fsys), o: DirOptions{Path: path}}
	ls, err := d.findJournal()
	if err != nil {
		return false, err
	}
	r, err := d.journalFiles.Read(ls.Files)
	return r.Damaged || len(ls.Missing) > 0, err
}

// findJournal lists the files of the journal. As for a start, they count in both versions of
// meta.properties.
func (d *Dir) findJournal() (ls journal.Listing, err error) {
	b, err := readFile(d.fs, d.path(metaName))
	if errors.Is(err, fs.ErrNotExist) {
		return ls, nil
	}
	if err != nil {
		return ls, err
	}
	if d.meta, err = parseMetaProperties(b); err != nil {
		return ls, nil // for example a directory of Kafka with another version
	}
	entries, err := d.fs.ReadDir(d.o.Path)
	if err != nil {
		return ls, err
	}
	return d.listJournal(entries)
}

// journaled is a file system with the batches of a journal in the segments.
type journaled struct {
	vfs.FS
	segments map[string]*journaledSegment // segments by path
	dirs     map[string]bool              // partition directories that do not exist
	inside   map[string][]string          // paths of these segments and partition directories, by the parent directory
	ends     map[string]int64             // end of the last batch in the journal, by the path of the partition directory
}

// journaledSegment is the content of a segment that differs from its file.
type journaledSegment struct {
	missing bool  // there is no file
	size    int64 // size, including the batches of the journal
	pieces  []piece

	end, next int64 // position and offset behind the last piece
	gap       bool  // a batch is missing, so no later one counts
}

type piece struct {
	at int64
	b  []byte
}

// add puts the batches of a span into their segment.
func (j *journaled) add(d *Dir, dirName string, s journal.Span) error {
	path := segment.Path(d.path(dirName), s.Base, logSuffix)
	x := j.segments[path]
	if x == nil {
		x = &journaledSegment{next: s.Base}
		info, err := d.fs.Stat(path)
		if x.missing = errors.Is(err, fs.ErrNotExist); err != nil && !x.missing {
			return err
		}
		if err == nil {
			x.size = info.Size()
		}
		j.segments[path] = x
		j.inside[d.path(dirName)] = append(j.inside[d.path(dirName)], path)
	}
	if x.gap {
		return nil
	}
	if x.next < s.From && !x.missing {
		if err := x.skip(d.fs, path, s.From); err != nil {
			return err
		}
	}
	if x.gap = x.next < s.From; x.gap {
		return nil
	}
	f, err := d.fs.OpenFile(d.path(s.File), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	b := make([]byte, s.Size)
	if _, err := f.ReadAt(b, s.At); err != nil {
		return err
	}
	for len(b) > 0 { // batches that came before
		first, rest, err := record.Next(b)
		if err != nil || first.NextOffset() > x.next {
			break
		}
		b = rest
	}
	x.pieces = append(x.pieces, piece{x.end, b})
	x.end, x.next = x.end+int64(len(b)), s.To
	x.size = max(x.size, x.end)
	return nil
}

// skip moves the end over the batches of the file that come before an offset.
func (x *journaledSegment) skip(fsys vfs.FS, path string, offset int64) error {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	in := bufio.NewReaderSize(io.NewSectionReader(f, x.end, x.size-x.end), 256<<10)
	for x.next < offset {
		header, err := in.Peek(record.LegacyHeaderSize)
		b := record.Batch(header)
		if err == nil && b.Magic() == 2 {
			header, err = in.Peek(record.HeaderSize)
			b = record.Batch(header)
		}
		if err != nil || b.Size() < record.LegacyHeaderSize || b.BaseOffset() < x.next {
			break // the end of the file, or no batch
		}
		next := b.BaseOffset() + 1 // an old entry has the offset of its last record
		if b.Magic() == 2 {
			next = b.NextOffset()
		}
		if size, err := in.Discard(b.Size()); err != nil || next > offset {
			break
		} else {
			x.end, x.next = x.end+int64(size), next
		}
	}
	return nil
}

func (j *journaled) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	x := j.segments[filepath.Clean(name)]
	if x == nil {
		return j.FS.OpenFile(name, flag, perm)
	}
	if flag&(os.O_RDWR|os.O_WRONLY) != 0 {
		return nil, &os.PathError{Op: "open", Path: name, Err: os.ErrPermission}
	}
	fsys := j.FS
	if x.missing {
		fsys = vfs.NewMem()
		name = filepath.Base(name)
		flag = os.O_RDWR | os.O_CREATE
	}
	f, err := fsys.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &journaledFile{f, x}, nil
}

func (j *journaled) Stat(name string) (os.FileInfo, error) {
	name = filepath.Clean(name)
	if j.dirs[name] {
		return journaledInfo{name: filepath.Base(name), dir: true}, nil
	}
	x := j.segments[name]
	if x != nil && x.missing {
		return journaledInfo{name: filepath.Base(name), size: x.size}, nil
	}
	info, err := j.FS.Stat(name)
	if x != nil && err == nil {
		info = journaledInfo{name: info.Name(), size: x.size, written: info.ModTime()}
	}
	return info, err
}

func (j *journaled) ReadDir(name string) (entries []os.DirEntry, err error) {
	name = filepath.Clean(name)
	if !j.dirs[name] {
		if entries, err = j.FS.ReadDir(name); err != nil {
			return nil, err
		}
	}
	for _, path := range j.inside[name] {
		if info, err := j.Stat(path); err == nil {
			entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() == info.Name() })
			entries = append(entries, fs.FileInfoToDirEntry(info))
		}
	}
	slices.SortFunc(entries, func(a, b os.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, nil
}

// journaledFile is a segment that is read with the batches of the journal.
type journaledFile struct {
	vfs.File
	x *journaledSegment
}

func (f *journaledFile) Fd() int              { return -1 }
func (f *journaledFile) Size() (int64, error) { return f.x.size, nil }

func (f *journaledFile) Map(n int64, o vfs.MapOptions) (vfs.Mapping, error) {
	m, err := f.File.Map(n, vfs.MapOptions{Private: true})
	if err == nil {
		f.x.put(m.Bytes(), 0)
	}
	return m, err
}

func (f *journaledFile) ReadAt(p []byte, off int64) (int, error) {
	n := max(0, min(int64(len(p)), f.x.size-off))
	read, err := f.File.ReadAt(p[:n], off)
	if err != nil && err != io.EOF {
		return read, err
	}
	clear(p[read:n])
	f.x.put(p[:n], off)
	if n < int64(len(p)) {
		return int(n), io.EOF
	}
	return int(n), nil
}

// put copies the pieces into b, which shows the segment from a position on.
func (x *journaledSegment) put(b []byte, from int64) {
	for _, p := range x.pieces {
		if skip := from - p.at; skip < int64(len(p.b)) && p.at < from+int64(len(b)) {
			copy(b[max(0, -skip):], p.b[max(0, skip):])
		}
	}
}

type journaledInfo struct {
	name    string
	size    int64
	dir     bool
	written time.Time
}

func (i journaledInfo) Name() string       { return i.name }
func (i journaledInfo) Size() int64        { return i.size }
func (i journaledInfo) ModTime() time.Time { return i.written }
func (i journaledInfo) IsDir() bool        { return i.dir }
func (i journaledInfo) Sys() any           { return nil }
func (i journaledInfo) Mode() os.FileMode {
	if i.dir {
		return os.ModeDir | 0o755
	}
	return 0o644
}
