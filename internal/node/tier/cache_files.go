package tier

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/vfs"
)

const (
	// filePrefix begins the names of the files of the cache. They lie directly in a log directory,
	// because Kafka refuses unknown folders there.
	filePrefix = "millrace-cache-"
	// leastCacheBytes is the size to which the cache shrinks on a disk that is nearly full.
	leastCacheBytes = 16 << 20
	maxOpenFiles    = 256
)

// files has the files of the cache. They are never synced, and no later start reads them. Its
// methods block.
type files struct {
	s        *Service
	once     sync.Once
	prefix   string // prefix of the file names of this start
	last     atomic.Int64
	warned   atomic.Int64          // ms
	failure  atomic.Pointer[error] // error of the last write
	failedAt atomic.Int64          // ms
}

func (f *files) ownPrefix() string {
	f.once.Do(func() { f.prefix = fmt.Sprintf("%s%08x-", filePrefix, uint32(f.s.o.Rand())) })
	return f.prefix
}

// dir returns the first log directory that works, or "".
func (f *files) dir() string {
	for _, d := range f.s.o.Dirs {
		if d.Err() == nil {
			return d.Path()
		}
	}
	return ""
}

// limit returns the size that the cache may have, if it has used bytes now. It leaves twice the
// space at which producers are refused.
func (f *files) limit(used int64) int64 {
	total, err := f.s.o.FS.TotalBytes(f.dir())
	free, freeErr := f.s.o.FS.FreeBytes(f.dir())
	if err != nil || freeErr != nil {
		return leastCacheBytes
	}
	const setting = "millrace.bucket.cache.bytes"
	limit := total / 20
	if !f.s.o.Config.IsNull(setting) {
		limit = f.s.o.Config.Int64(setting)
	}
	return max(min(limit, used+free-2*diskspace.KeptFree(total)), leastCacheBytes)
}

// create writes a part to a new file.
func (f *files) create(data []byte) (path string, pin *vfs.Pin, err error) {
	defer func() { f.note(err) }()
	dir := f.dir()
	if dir == "" {
		return "", nil, errors.New("no log directory works")
	}
	path = filepath.Join(dir, fmt.Sprint(f.ownPrefix(), f.last.Add(1)))
	file, err := f.s.o.FS.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", nil, err
	}
	if _, err = file.WriteAt(data, 0); err != nil {
		_ = file.Close() // the first error is reported
	} else {
		pin, err = pinFile(file, len(data))
	}
	if err != nil {
		f.remove(path, nil)
	}
	return path, pin, err
}

func (f *files) note(err error) {
	if err == nil {
		f.failure.Store(nil)
		return
	}
	f.failedAt.Store(f.s.o.Now())
	f.failure.Store(&err)
	if now, at := f.s.o.Now(), f.warned.Load(); (at == 0 || now-at >= warnEvery) && f.warned.CompareAndSwap(at, now) {
		f.s.o.Log.Warn("records from the bucket cannot be written to the cache, so their readers wait", "err", err)
	}
}

// forgetFailure ends the report of a failed write that no reader has repeated for a minute.
func (f *files) forgetFailure(now int64) {
	if err := f.failure.Load(); err != nil && now-f.failedAt.Load() >= warnEvery {
		f.failure.CompareAndSwap(err, nil)
	}
}

func (f *files) open(path string, size int) (*vfs.Pin, error) {
	file, err := f.s.o.FS.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	return pinFile(file, size)
}

// pinFile maps a file, so that readers can ask whether its pages are in memory. It closes the file
// after an error.
func pinFile(file vfs.File, size int) (*vfs.Pin, error) {
	mapping, err := file.Map(int64(size), vfs.MapOptions{Optional: true})
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return vfs.NewPin(file, mapping, nil), nil
}

// remove removes a file. pin may be nil. A file that a response still holds is emptied first,
// because its space would stay in use.
func (f *files) remove(path string, pin *vfs.Pin) {
	if pin != nil && pin.Shared() && !f.s.stopped() {
		if file, err := f.s.o.FS.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0); err == nil {
			_ = file.Close() // nothing was written
			f.s.o.Log.Warn("a client does not read its records from the bucket and loses its connection, because other readers need the cache",
				"remedy", "raise millrace.bucket.cache.bytes")
		}
	}
	_ = f.s.o.FS.Remove(path) // the next start tries again
	if pin != nil {
		pin.Release()
	}
}

// removeLeft removes the files of earlier starts.
func (f *files) removeLeft() {
	for _, d := range f.s.o.Dirs {
		entries, _ := f.s.o.FS.ReadDir(d.Path()) // the directory reports its own failure
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), filePrefix) && !strings.HasPrefix(e.Name(), f.ownPrefix()) && !f.s.stopped() {
				f.remove(filepath.Join(d.Path(), e.Name()), nil)
			}
		}
	}
}

// setPinLocked gives a part its open file, and closes the file that was not used for the longest
// time. pin is nil for an index.
func (c *cache) setPinLocked(e *entry, pin *vfs.Pin) {
	if pin == nil {
		return
	}
	for old := c.open.First(); old != nil && c.opened >= maxOpenFiles; {
		next := old.openLink.Next()
		if !old.inUse() {
			c.s.o.Go(c.takePinLocked(old).Release)
		}
		old = next
	}
	e.pin, c.opened = pin, c.opened+1
	c.open.PushBack(e, &e.openLink)
}

// takePinLocked takes the open file from a part. It returns nil if there is none.
func (c *cache) takePinLocked(e *entry) (pin *vfs.Pin) {
	if pin, e.pin = e.pin, nil; pin != nil {
		c.open.Remove(&e.openLink)
		c.opened--
	}
	return pin
}
