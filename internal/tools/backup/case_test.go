package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/casefold"
	"github.com/millrace/millrace/internal/vfs"
)

func TestBackupsOnAVolumeThatIgnoresCase(t *testing.T) {
	t.Parallel()
	n, b := serve(t, t.TempDir()), newBucket(t)
	b.Faulty = storetest.NewFaulty(objstore.NewDir(casefold.FS{FS: vfs.OS}, t.TempDir()))
	dir := filepath.Join(t.TempDir(), "backup")
	n.create("orders", 1)
	n.write("orders", 0, "a=1")
	n.mustSave(dir)
	b.mustSave(n)
	alias := filepath.Join(dir, recordsName, "Orders-0")
	must(t, os.Symlink("orders-0", alias)) // both names lead to one directory
	n.create("Orders", 1)
	n.write("Orders", 0, "b=2")
	n.mustSave(dir)
	b.mustSave(n)
	if inDir, inBucket := n.mustSave(dir), b.mustSave(n); inDir.Copied+inBucket.Copied != 0 {
		t.Errorf("without new records, the backups copy %d and %d bytes", inDir.Copied, inBucket.Copied)
	}
	b.restored("", noProgress, n.read())
	must(t, os.Remove(alias)) // as after a copy of the backup to a case-sensitive volume
	restored(t, dir, n.read())
}
