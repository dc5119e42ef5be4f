package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/vfs"
)

const (
	// createAttempts limits how often Put creates a folder that a Delete removes at the same time.
	createAttempts = 100
	// tempLifetime is the age at which List removes the temporary file of a writer that has died.
	tempLifetime = 24 * time.Hour
)

// dir keeps each object in a file.
type dir struct {
	fs    vfs.FS
	root  string
	calls callSlots
	drain Drain
}

// NewDir returns the store in a directory, which several processes may share. The directory must
// exist: a share that is not mounted must not look like an empty bucket, or fill the local disk.
// Only the owner can read the files. A name cannot be both an object and a folder.
//
// A call returns when its context ends, also if the file system hangs. With a context that cannot
// end, it starts no goroutine.
func NewDir(fs vfs.FS, root string) Store {
	return &dir{fs: vfs.OrOS(fs), root: filepath.Clean(root), calls: make(callSlots, maxCalls)}
}

func (d *dir) String() string { return "file://" + filepath.ToSlash(d.root) }

func (d *dir) path(name string) string { return filepath.Join(d.root, name) }

// absent reports whether an error says that a path leads to no file.
func absent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EISDIR)
}

func (d *dir) checkRoot() error {
	info, err := d.fs.Stat(d.root)
	switch {
	case absent(err):
		return &Error{Problem: fmt.Sprintf("the directory of the bucket %s does not exist", d), Remedy: "create it, or mount its file system"}
	case err == nil && !info.IsDir():
		return &Error{Problem: fmt.Sprintf("the bucket %s is a file", d), Remedy: "name a directory"}
	}
	return err
}

func (d *dir) Put(ctx context.Context, name string, data []byte) error {
	if err := CheckName(name); err != nil {
		return err
	}
	return d.calls.run(ctx, d, func(c *call) error {
		temp, f, err := d.createTemp(path.Dir(name))
		if err != nil {
			return err
		}
		if err = c.write(f, data); err == nil {
			endDrain := d.drain.Begin(ctx, int64(len(data)))
			err = f.Sync()
			endDrain()
		}
		if err = cmp.Or(err, f.Close(), ctx.Err()); err == nil {
			err = d.fs.Rename(temp, d.path(name))
		}
		if err != nil {
			_ = d.fs.Remove(temp) // List removes it later
			return err
		}
		// Another writer may have created a folder without syncing it yet, so all of them are synced.
		for folder := name; folder != "."; {
			folder = path.Dir(folder)
			// A missing folder means that a Delete has removed the object already.
			if err := d.fs.SyncDir(d.path(folder)); err != nil && (folder == "." || !absent(err)) {
				return err
			}
		}
		return nil
	})
}

// createTemp creates a temporary file in a folder. From then on no Delete can remove the folder.
func (d *dir) createTemp(folder string) (name string, f vfs.File, err error) {
	name = filepath.Join(d.path(folder), fmt.Sprintf("%s%016x", tempPrefix, rand.Uint64()))
	for range createAttempts {
		if f, err = d.fs.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); !absent(err) {
			break
		}
		if err := d.checkRoot(); err != nil {
			return "", nil, err
		}
		if err := d.fs.MkdirAll(d.path(folder), 0o700); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", nil, err
		}
	}
	return name, f, err
}

func (d *dir) Get(ctx context.Context, name string, dst []byte, limit int) ([]byte, error) {
	if err := CheckName(name); err != nil {
		return dst, err
	}
	var whole []byte
	err := d.calls.run(ctx, d, func(c *call) error {
		f, err := d.fs.OpenFile(d.path(name), os.O_RDONLY, 0)
		if absent(err) {
			return cmp.Or(d.checkRoot(), fmt.Errorf("%s/%s: %w", d, name, ErrNotFound))
		}
		if err != nil {
			return err
		}
		defer f.Close()
		size, err := f.Size()
		if info, _ := d.fs.Stat(d.path(name)); info != nil && info.IsDir() { // Linux opens a directory, too
			return fmt.Errorf("%s/%s: %w", d, name, ErrNotFound)
		}
		if err != nil {
			return err
		}
		if size > int64(limit) {
			return fmt.Errorf("%s/%s has %d bytes, and the limit is %d: %w", d, name, size, limit, ErrTooLarge)
		}
		if err := c.withMemory(func() { whole = slices.Grow(dst, int(size))[:len(dst)+int(size)] }); err != nil {
			return err
		}
		return c.read(f, whole[len(dst):])
	})
	if err != nil {
		return dst, err
	}
	return whole, nil
}

func (d *dir) List(ctx context.Context, prefix string, f func(Object) error) error {
	if err := CheckPrefix(prefix); err != nil {
		return err
	}
	folder, start := path.Split(prefix)
	objects, folders, err := d.readFolder(ctx, folder, start)
	if err != nil {
		return err
	}
	for _, o := range objects {
		if err := f(o); err != nil {
			return err
		}
	}
	for _, name := range folders {
		if err := d.List(ctx, folder+name+"/", f); err != nil {
			return err
		}
	}
	return nil
}

func (d *dir) Folders(ctx context.Context, folder string) ([]string, error) {
	if err := CheckPrefix(folder); err != nil {
		return nil, err
	}
	_, folders, err := d.readFolder(ctx, folder, "")
	return folders, err
}

// readFolder returns the entries of a folder whose names begin with start.
func (d *dir) readFolder(ctx context.Context, folder, start string) ([]Object, []string, error) {
	var objects []Object
	var folders []string
	err := d.calls.run(ctx, d, func(*call) error {
		entries, err := d.fs.ReadDir(d.path(folder))
		if absent(err) {
			return d.checkRoot()
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			name := e.Name()
			switch {
			case !strings.HasPrefix(name, start):
			case e.IsDir():
				if validName(name) && (folder != "" || name != "lost+found") { // only root can read that one
					folders = append(folders, name)
				}
			case e.Type().IsRegular():
				info, err := e.Info()
				Moved(ctx)
				switch {
				case absent(err):
				case err != nil:
					return err
				case validName(name):
					objects = append(objects, Object{Name: folder + name, Size: info.Size(), Modified: info.ModTime()})
				case strings.HasPrefix(name, tempPrefix) && !info.ModTime().IsZero() && time.Since(info.ModTime()) > tempLifetime:
					_ = d.fs.Remove(d.path(folder + name)) // the medium may be read-only
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	return objects, folders, nil
}

func (d *dir) Delete(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	return d.calls.run(ctx, d, func(*call) error {
		if err := d.fs.Remove(d.path(name)); absent(err) || errors.Is(err, syscall.ENOTEMPTY) {
			return d.checkRoot()
		} else if err != nil {
			return err
		}
		// The file system removes only empty folders, so the file of a Put keeps its folder.
		folder := path.Dir(name)
		for folder != "." && d.fs.Remove(d.path(folder)) == nil {
			folder = path.Dir(folder)
		}
		for ; ; folder = path.Dir(folder) {
			if err := d.fs.SyncDir(d.path(folder)); folder == "." || !absent(err) {
				return err
			}
		}
	})
}
