package compare

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
)

// Bits in the first byte of an input of OwnerFile.
const (
	sharesDir           = 1 << iota // the partition is a link to the same target in both log directories
	sharesSegment                   // only its segment is such a link
	ownerInPartitionDir             // the file lies in the directory of the partition
)

// OwnerFile checks a copy of a directory with any content of millrace-owner. The copy must be refused
// exactly if the file names the original, and a link leads to files of both.
//
// The input is a byte of options and the content, in which $ stands for the parent of "original" and
// "copy". The target uses real files, because the file system in memory has no links.
func OwnerFile(t T, input []byte) {
	if len(input) == 0 || len(input) > 1<<12 {
		return
	}
	root, err := os.MkdirTemp("", "millrace-fuzz-")
	must(t, err)
	defer os.RemoveAll(root)
	options, content := input[0], strings.Replace(string(input[1:]), "$", root, 1)
	const segmentName = "00000000000000000000.log"
	volume := filepath.Join(root, "volume")
	original := filepath.Join(root, "original")
	copied := filepath.Join(root, "copy")
	must(t, os.Mkdir(volume, 0o755))
	must(t, os.WriteFile(filepath.Join(volume, segmentName), nil, 0o644))
	for _, dir := range []string{original, copied} {
		partitionDir := filepath.Join(dir, "a-0")
		must(t, os.Mkdir(dir, 0o755))
		if options&sharesDir != 0 {
			must(t, os.Symlink(volume, partitionDir))
			continue
		}
		must(t, os.Mkdir(partitionDir, 0o755))
		if options&sharesSegment != 0 {
			must(t, os.Symlink(filepath.Join(volume, segmentName), filepath.Join(partitionDir, segmentName)))
		}
	}
	place, isShared := copied, options&(sharesDir|sharesSegment) != 0
	if options&ownerInPartitionDir != 0 {
		place, isShared = filepath.Join(copied, "a-0"), options&sharesDir != 0
	}
	must(t, os.WriteFile(filepath.Join(place, engine.OwnerName), []byte(content), 0o644))

	files := confinedFS{vfs.OS, root}
	named, _ := files.Stat(strings.TrimRight(content, "\r\n"))
	want, err := os.Stat(original)
	must(t, err)
	err = engine.CheckLinks(files, copied)
	if !errors.As(err, new(*engine.SharedFilesError)) {
		must(t, err)
	}
	mustAgree(t, "CheckLinks", err, !isShared || !os.SameFile(named, want))
}

// confinedFS hides the files outside root from Stat, so that an input gives the same result everywhere.
type confinedFS struct {
	vfs.FS
	root string
}

func (c confinedFS) Stat(name string) (fs.FileInfo, error) {
	if !strings.HasPrefix(name, c.root+"/") || strings.Contains(name, "..") {
		return nil, fs.ErrNotExist
	}
	return c.FS.Stat(name)
}
