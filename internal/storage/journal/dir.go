package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
)

// Dir is the log directory that holds the files of a journal.
type Dir struct {
	FS   vfs.FS
	Path string
	ID   wire.UUID // each write has it, so that the files of another directory do not count
	// Marked means that meta.properties says that there may be a journal.
	Marked bool
}

func (d Dir) path(name string) string { return filepath.Join(d.Path, name) }

// MarkerPrefix begins the name of a marker.
//
// Each file of the journal has a marker, an empty file with the same digits. The marker is durable
// after the file and before its first write, and it is durably removed before the file. So a marker
// without its file shows that somebody has removed records. Earlier releases leave markers alone, so
// they count only while meta.properties says that there may be a journal.
const MarkerPrefix = "millrace-needed-"

func markerName(number uint64) string { return fmt.Sprintf("%s%016x", MarkerPrefix, number) }

// journalOfMarker returns the name of the journal file that a marker stands for.
func journalOfMarker(name string) (journal string, number uint64, ok bool) {
	digits, ok := strings.CutPrefix(name, MarkerPrefix)
	if !ok {
		return "", 0, false
	}
	number, ok = parseName(Prefix + digits)
	return Prefix + digits, number, ok
}

// Listing is what a log directory has of the journal.
type Listing struct {
	Files, Markers []string
	Missing        []string // files that have a marker, and are gone or truncated
	number         uint64   // largest number in the names of files and markers
}

// List finds the files of the journal among the entries of the log directory.
func (d Dir) List(entries []fs.DirEntry) (ls Listing, err error) {
	for _, e := range entries {
		if number, ok := parseName(e.Name()); ok {
			ls.Files, ls.number = append(ls.Files, e.Name()), max(ls.number, number)
		}
		name, number, ok := journalOfMarker(e.Name())
		if !ok {
			continue
		}
		ls.Markers, ls.number = append(ls.Markers, e.Name()), max(ls.number, number)
		if !d.Marked {
			continue
		}
		if truncated, err := d.isTruncated(name); truncated || errors.Is(err, fs.ErrNotExist) {
			ls.Missing = append(ls.Missing, name)
		} else if err != nil {
			return ls, err
		}
	}
	return ls, nil
}

// isTruncated reports whether a file is shorter than it was made.
func (d Dir) isTruncated(name string) (bool, error) {
	info, err := d.FS.Stat(d.path(name))
	if err != nil {
		return false, err
	}
	first, err := d.firstHeader(name)
	return info.Size() < max(first.fileSize, writeHeaderSize), err
}

// hasMarker reports whether a journal file has a marker. It is false unless Marked is set.
func (d Dir) hasMarker(name string) bool {
	_, err := d.FS.Stat(d.path(MarkerPrefix + strings.TrimPrefix(name, Prefix)))
	return d.Marked && err == nil
}

// createMarker durably creates the marker of a journal file.
func (d Dir) createMarker(number uint64) error {
	f, err := d.FS.OpenFile(d.path(markerName(number)), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), d.FS.SyncDir(d.Path))
}

// removeMarkers durably removes markers, so that their files may be removed.
func (d Dir) removeMarkers(names ...string) error {
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		if err := d.FS.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return d.FS.SyncDir(d.Path)
}
