// Package logtest examines the log directory of a broker for the tests of the real binary.
package logtest

import (
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// OnlyInJournal reports whether the journal of a log directory has batches that the segment files
// lack. The broker must be frozen or killed.
func OnlyInJournal(t testing.TB, dir string) bool {
	t.Helper()
	withJournal, err := engine.WithJournal(vfs.OS, dir)
	if err != nil {
		t.Fatal(err)
	}
	list, err := engine.Look(vfs.OS, dir, "")
	if err != nil {
		t.Fatal(err)
	}
	for i := range list {
		f := &list[i]
		if len(f.Bases) == 0 {
			continue
		}
		last := f.Bases[len(f.Bases)-1]
		inFile, _, err := segment.Extent(vfs.OS, f.Path, last)
		if err != nil {
			t.Fatal(err)
		}
		if all, _, err := segment.Extent(withJournal, f.Path, last); err == nil && all > inFile {
			return true
		}
	}
	return false
}
