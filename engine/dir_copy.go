package engine

import (
	"errors"
	"io/fs"

	"github.com/millrace/millrace/internal/vfs"
)

// syncIfCopied makes a restored directory durable. A copy may still be in the page cache, although
// its table says that the records are synced, so a power cut would lose them. Other starts skip the
// sync, because it also waits for the files of other programs. Each start writes the table afterwards,
// so a copy is synced only once.
func (d *Dir) syncIfCopied() error {
	info, err := d.fs.Stat(d.path(tableName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || !vfs.MayBeCopy(info) {
		return err
	}
	return d.fs.SyncFS(d.o.Path)
}
