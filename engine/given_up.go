package engine

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/millrace/millrace/internal/vfs"
)

// givenUpName is a file in a partition directory with a line for each time that an operator has given up
// lost records. Their gaps look like those of compaction, so a backup would otherwise drop their last copy.
// Only the size of the file counts.
const givenUpName = "millrace-given-up"

// RecordGivenUp durably changes the result of GivenUp for a partition directory. The caller gives the
// records up afterwards, and command names it for a reader of the file.
func RecordGivenUp(fsys vfs.FS, dir, command string) error {
	path := filepath.Join(dir, givenUpName)
	earlier, err := readFile(fsys, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := writeFile(fsys, path, append(earlier, command+"\n"...)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// GivenUp returns a number that changes whenever an operator gives up records of a log. 0 means never.
// It blocks.
func GivenUp(l *Log) (int64, error) {
	info, err := l.files.dir.fs.Stat(l.files.path(givenUpName))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// recordAccepted is RecordGivenUp for AcceptLoss.
func (pf *partitionFiles) recordAccepted() error {
	err := pf.dir.withReserve(func() error { return RecordGivenUp(pf.dir.fs, pf.path(""), "cluster accept-loss") })
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a log that has lost its directory reports a lost start
	}
	return err
}
