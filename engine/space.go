package engine

import (
	"cmp"
	"errors"
	"io/fs"
	"sync/atomic"
	"syscall"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
)

// A part of the volume is kept free for operations that make room again: records of the cluster,
// without which no topic can be deleted, and the offsets of groups. Producers are refused earlier.
// Other programs may still fill the volume. Therefore a ballast file is allocated while the volume
// is nearly full, and removed when it is completely full.
const (
	ballastMost = 256 << 20
	ballastPart = 4 // the ballast is 1/4 of the space that is kept free
	// probeBytes is the size of the file that tests whether a volume accepts data again.
	probeBytes = 1 << 20
)

// space is the result of the last check of the volume.
type space struct {
	low atomic.Bool
	// refused means that an operation has found no space since the last check.
	refused atomic.Bool
	// exhausted means that the volume accepts no new file, whatever it reports as free. A quota or a
	// lack of inodes may be the reason.
	exhausted  atomic.Bool
	groupsWait atomic.Bool // a record of a group has found no space since the last check
	reserved   atomic.Bool // all files of the reserve are there
	ballast    ballast     // only used by Tick
	// lastRefusal is the last refusal for another cause than a full disk, or nil.
	lastRefusal atomic.Pointer[timedRefusal]
	// reported is the last such cause that was logged, as a syscall.Errno.
	reported atomic.Uintptr
}

// isFull reports whether an error comes from a full disk, or from another refusal of a resource
// (see vfs.ErrNoSpace). Such an error takes nothing offline.
func isFull(err error) bool { return errors.Is(err, ErrDiskFull) || errors.Is(err, vfs.ErrNoSpace) }

// unlessFull returns err, or nil if it comes from a full disk.
func unlessFull(err error) error {
	if isFull(err) {
		return nil
	}
	return err
}

// noRoom returns the error for an operation that has found no space, and lets Tick check the volume.
func (d *Dir) noRoom() error {
	d.space.refused.Store(true)
	return ErrDiskFull
}

type ballast int

const (
	ballastNone ballast = iota
	ballastHeld
	ballastGiven // removed, and not allocated again before there is room
)

// failUnlessFull takes the directory offline, unless the error comes from a full disk. The caller
// must be able to repeat its work then.
func (d *Dir) failUnlessFull(err error) error {
	if isFull(err) {
		return cmp.Or(d.reportRefusal(err), d.noRoom())
	}
	return d.fail(err)
}

// NearlyFull reports that the volume has only the space left that is kept free. The records of
// clients must then be refused.
func (l *Log) NearlyFull() bool {
	if l.files.elsewhere.Load() {
		return l.files.low.Load()
	}
	return l.files.dir.space.low.Load()
}

// NearlyFull returns the IDs of the directories whose volumes refuse the records of clients.
func (ds Dirs) NearlyFull() (ids []wire.UUID) {
	return ds.idsOf(func(d *Dir) bool { return d.space.low.Load() })
}

// probe finds out whether the volume accepts a new file, if an operation has found no space.
func (d *Dir) probe() {
	if !d.space.refused.Swap(false) && !d.space.exhausted.Load() {
		return
	}
	path := d.path(ballastName + tmpSuffix)
	err := d.allocateFile(path, probeBytes)
	if err == nil {
		_ = d.fs.Remove(path) // the next probe uses the same name
	}
	if vfs.LacksDescriptor(err) {
		return // the probe has not reached the volume
	}
	// A limit of the file size ends segments early, but the volume accepts new ones.
	exhausted := isFull(err) && !errors.Is(err, syscall.EFBIG)
	if !d.space.exhausted.Swap(exhausted) && exhausted {
		d.o.Log.Error("the volume accepts no new file", "path", d.o.Path, "err", err)
	}
}

// checkSpace compares the free space with the limits. It returns the free bytes.
func (d *Dir) checkSpace() (free int64) {
	d.probe()
	if d.space.groupsWait.Swap(false) && d.space.exhausted.Load() {
		d.releaseReserve(reserveForMetadata)
	}
	total, free, err := d.Space()
	if err != nil {
		return 0 // a volume with an error fails at the next sync
	}
	kept := diskspace.KeptFree(total)
	size := min(kept/ballastPart, ballastMost)
	own := int64(0)
	if d.space.ballast == ballastHeld {
		own = size
	}
	low := free+own < kept || d.space.exhausted.Load()
	if low != d.space.low.Swap(low) {
		if low {
			d.o.Log.Error("the volume is nearly full: producers are refused until there is room", "path", d.o.Path, "free", free, "kept", kept, "size", total)
		} else {
			d.o.Log.Info("the volume has room again", "path", d.o.Path, "free", free)
		}
	}
	switch held := d.space.ballast; {
	case !low && held == ballastHeld:
		d.dropBallast(ballastNone)
	case !low:
		d.space.ballast = ballastNone
	case held == ballastNone && free > 2*size:
		// Without ballast, the space that is kept free must be enough.
		if d.allocateFile(d.path(ballastName), size) == nil {
			d.space.ballast = ballastHeld
		}
	case held == ballastHeld && free < size/2:
		d.o.Log.Error("the volume is full: its ballast file is removed, so that topics can be deleted", "path", d.o.Path, "free", free, "ballast", size)
		d.dropBallast(ballastGiven)
	}
	return free
}

func (d *Dir) dropBallast(next ballast) {
	if err := d.fs.Remove(d.path(ballastName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.o.Log.Warn("removing the ballast file failed", "path", d.path(ballastName), "err", err)
		return
	}
	d.space.ballast = next
}
