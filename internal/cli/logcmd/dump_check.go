//go:build linux && !386 && !arm

package logcmd

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
)

// This file decides which findings of log dump are damage.

// offsetOrder checks the offsets of batches, which their checksums do not cover.
type offsetOrder struct {
	path string // path of the current file
	base int64  // offset in the file's name; -1: the file is not a segment
	// renamed means that the name may not be the original one, so base says nothing about the batches.
	renamed bool
	next    int64 // one past the last offset of the previous batch
	// position is the end of the previous batch. No batch may be missing before one that begins there,
	// unless compaction has removed it.
	position int64
}

// beginLog starts a file. Files may be named in any order, so only a later segment of the same log
// continues the offsets.
func (d *dumping) beginLog(path string) {
	o := &d.order
	o.renamed = path == d.argument && vanished(filepath.Join(filepath.Dir(path), "..", "meta.properties"))
	name, isSegment := strings.CutSuffix(filepath.Base(path), ".log")
	base, err := strconv.ParseInt(name, 10, 64)
	if !isSegment || err != nil || len(name) != 20 {
		base = -1
	}
	if filepath.Dir(path) != filepath.Dir(o.path) || path <= o.path || base < 0 || o.base < 0 {
		o.next = 0
	}
	o.path = path
	o.base = base
	o.position = 0
}

// wrongOffset returns what is wrong with the offsets of the next batch of the file, or "". old
// means an entry of format 0 or 1, which shows no sign of compaction.
func (d *dumping) wrongOffset(first, last, position, size int64, old bool) (problem string) {
	o := &d.order
	base, expected := o.base, o.next
	if o.renamed {
		base = -1
	}
	if position == 0 {
		expected = base
	}
	switch lowest := max(o.next, base); {
	case first < lowest:
		problem = fmt.Sprintf("offset %d or more must follow", lowest)
	case base < 0:
	case last-base > math.MaxInt32:
		problem = fmt.Sprintf("the offsets of this segment end at %d", base+math.MaxInt32)
	case position == o.position && !old && first > expected && d.isContiguous(filepath.Dir(o.path)):
		problem = fmt.Sprintf("offset %d must follow in a log that was not compacted", expected)
	}
	o.next, o.position = last+1, position+size
	return problem
}

// isContiguous reports whether the log in a directory is known to have every offset.
func (d *dumping) isContiguous(dir string) bool {
	known, asked := d.contiguous[dir]
	if !asked {
		list, files, err := partitionDirs([]string{dir})
		known = err == nil && len(list) == 1 && inspect.IsContiguous(files, &list[0])
		d.contiguous[dir] = known
	}
	return known
}

// noteDamage keeps the first damage of the current file.
func (d *dumping) noteDamage(position int64, inField bool, err error) {
	if d.found.err == nil {
		d.found = finding{err, position, inField}
	}
}

// finding is the first damage of a file.
type finding struct {
	err      error
	position int64
	inField  bool
}

// checkedFile prints a file with printFile, and adds its damage to the result of the dump.
func (d *dumping) checkedFile(path string, printFile func(d *dumping) error) error {
	order := d.order
	err := d.printOnce(printFile)
	if err == nil && d.found.err == nil {
		return nil
	}
	// The flush also keeps the order of stdout and stderr on a terminal.
	if fatal := cmp.Or(d.ctx.Err(), d.out.Flush()); fatal != nil {
		return fatal
	}
	// Further damage does not change the result, so it is not worth the wait.
	certain := (d.damaged != nil && d.found.err != nil) || errors.Is(err, fs.ErrPermission) || errors.Is(err, inspect.ErrUnknownFile)
	if !certain && inUse(path) && !d.stays(path, order, printFile) {
		cli.Tell("note: the broker has changed %s while it was read, so the dump may lack a part of it", cli.Printable(path))
		return d.ctx.Err()
	}
	if d.damaged == nil {
		d.damaged, d.damageInField = d.found.err, d.found.inField
	}
	return err
}

// printOnce calls printFile, and leaves the first damage of the file in d.found.
func (d *dumping) printOnce(printFile func(d *dumping) error) error {
	d.found = finding{position: -1}
	err := printFile(d)
	if invalid := new(inspect.InvalidError); errors.As(err, &invalid) {
		d.noteDamage(invalid.Position, false, errors.New(cli.Printable(err.Error())))
	}
	return err
}

// stays reports whether later readings of a file end as the first one did. The writes of a running
// broker may look like damage, but not at the same position for long. order is that before the file.
func (d *dumping) stays(path string, order offsetOrder, printFile func(d *dumping) error) bool {
	for _, pause := range []time.Duration{inspect.ShortPause, inspect.LongPause} {
		if vanished(path) || clock.Sleep(d.ctx, pause) != nil {
			return false
		}
		again := *d
		again.out, again.order = bufio.NewWriter(io.Discard), order
		if d.write != nil {
			again.write = func(*kgo.Record) error { return nil }
		}
		delete(d.contiguous, filepath.Dir(path))
		if err := again.printOnce(printFile); again.found.position != d.found.position || (err == nil && again.found.err == nil) {
			return false
		}
	}
	return !vanished(path)
}

// inUse reports whether a broker uses the log directory that contains a path.
func inUse(path string) bool {
	path, _ = filepath.Abs(path) // without a working directory the caller has not found the file either
	dir := filepath.Dir(path)
	return vfs.Locked(filepath.Join(dir, ".lock")) || vfs.Locked(filepath.Join(filepath.Dir(dir), ".lock"))
}

// vanished reports whether a file does not exist. A link without a target exists.
func vanished(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
