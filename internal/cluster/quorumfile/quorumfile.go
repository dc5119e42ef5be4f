// Package quorumfile has the files with which a node returns from a loss of its metadata. They lie in
// the log directory of the metadata log, and exist only until the node has returned.
package quorumfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace/millrace/internal/vfs"
)

const (
	// Refetch marks a node that fetches its metadata log again, until it has registered. It holds the
	// introduction of the node that had the log, as JSON.
	Refetch = "millrace-refetch"
	// TakeOver holds the snapshot with which the node becomes the only voter at its next start.
	TakeOver = "millrace-takeover"
	// Voters holds the ids of the nodes that get their votes back after a takeover, as JSON.
	Voters = "millrace-voters"
	// Ballot holds the votes of the node. It is permanent.
	Ballot = "millrace-quorum"
)

// Command is the way back for a cluster without a majority of its voters.
const Command = "millrace cluster recover"

// maxBytes limits the size of a file. A snapshot is the largest.
const maxBytes = 1 << 31

// Read returns the content of a file, or nil if it does not exist.
func Read(fsys vfs.FS, dir, name string) ([]byte, error) {
	content, err := vfs.ReadFile(fsys, filepath.Join(dir, name), maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return content, err
}

// Write replaces a file atomically and durably. A new log directory may have the hidden temporary file.
func Write(fsys vfs.FS, dir, name string, content []byte) error {
	temporary := filepath.Join(dir, "."+name+".tmp")
	f, err := fsys.OpenFile(temporary, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(content, 0); err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fsys.Rename(temporary, filepath.Join(dir, name)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// Remove removes a file durably, if it exists.
func Remove(fsys vfs.FS, dir, name string) error {
	if err := fsys.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsys.SyncDir(dir)
}

// PutAside durably renames a file, if it exists, to a name that nothing reads or deletes.
func PutAside(fsys vfs.FS, dir, name string) error {
	for n := 1; ; n++ {
		aside := filepath.Join(dir, fmt.Sprintf("%s.%d.aside", name, n))
		_, err := fsys.Stat(aside)
		if err == nil {
			continue
		}
		if errors.Is(err, fs.ErrNotExist) {
			err = fsys.Rename(filepath.Join(dir, name), aside)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return fsys.SyncDir(dir)
	}
}
