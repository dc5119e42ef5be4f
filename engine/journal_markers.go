package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// Each file of the journal has a marker, an empty file with the same digits. The marker is durable
// after the file and before its first write, and it is durably removed before the file. So a marker
// without its file shows that somebody has removed records. Earlier releases leave markers alone, so
// they count only while meta.properties says that there may be a journal.
const markerPrefix = "millrace-needed-"

func markerName(number uint64) string { return fmt.Sprintf("%s%016x", markerPrefix, number) }

// journalOfMarker returns the name of the journal file that a marker stands for.
func journalOfMarker(name string) (journal string, number uint64, ok bool) {
	digits, ok := strings.CutPrefix(name, markerPrefix)
	if !ok {
		return "", 0, false
	}
	number, ok = parseJournalName(journalPrefix + digits)
	return journalPrefix + digits, number, ok
}

// journalListing is what a log directory has of the journal.
type journalListing struct {
	files, markers []string
	missing        []string // files that have a marker, and are gone or empty
	number         uint64   // largest number in the names of files and markers
}

// listJournal finds the files of the journal among the entries of the log directory.
func (d *Dir) listJournal(entries []fs.DirEntry) (ls journalListing, err error) {
	for _, e := range entries {
		if number, ok := parseJournalName(e.Name()); ok {
			ls.files, ls.number = append(ls.files, e.Name()), max(ls.number, number)
		}
		name, number, ok := journalOfMarker(e.Name())
		if !ok {
			continue
		}
		ls.markers, ls.number = append(ls.markers, e.Name()), max(ls.number, number)
		if d.meta.version != versionJournal {
			continue
		}
		if info, err := d.fs.Stat(d.path(name)); errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
			ls.missing = append(ls.missing, name)
		} else if err != nil {
			return ls, err
		}
	}
	return ls, nil
}

// createMarker durably creates the marker of a journal file.
func (d *Dir) createMarker(number uint64) error {
	f, err := d.fs.OpenFile(d.path(markerName(number)), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), d.fs.SyncDir(d.o.Path))
}

// removeMarkers durably removes markers, so that their files may be removed.
func (d *Dir) removeMarkers(names ...string) error {
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		if err := d.fs.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return d.fs.SyncDir(d.o.Path)
}
