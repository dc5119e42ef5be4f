package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// GivenUpName is a file in a partition directory with a line for each time that an operator has given up
// lost records. Their gaps look like those of compaction, so a backup would otherwise drop their last copy.
// Only the checksum of the file counts, which the times in its lines make unique.
const GivenUpName = "millrace-given-up"

// RecordGivenUp durably changes the result of GivenUp for a partition directory. The caller gives the
// records up afterwards, and command names it for a reader of the file.
func RecordGivenUp(fsys vfs.FS, dir, command string, nowMs int64) error {
	path := filepath.Join(dir, GivenUpName)
	earlier, err := readFile(fsys, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := writeFile(fsys, path, fmt.Appendln(earlier, nowMs, command)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// GivenUp returns a number that changes whenever an operator gives up records of a log. It is 0 if that
// has never happened, or if the log has no gaps. Without block the error may be segment.ErrCold.
func GivenUp(l *Log, block bool) (uint32, error) {
	if !l.mayHaveGaps() {
		return 0, nil
	}
	if !block {
		return 0, segment.ErrCold
	}
	content, err := readFile(l.files.dir.fs, l.files.path(GivenUpName))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return record.CRC32C(content), err
}

// recordAccepted is RecordGivenUp for AcceptLoss.
func (pf *partitionFiles) recordAccepted() error {
	err := pf.dir.withReserve(func() error { return RecordGivenUp(pf.dir.fs, pf.path(""), "cluster accept-loss", pf.dir.now.Load()) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a log that has lost its directory reports a lost start
	}
	return err
}
