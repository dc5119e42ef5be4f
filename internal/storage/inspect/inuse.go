package inspect

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// A broker appends, rolls, compacts, deletes and truncates while Verify reads. Verify then sees
// files of different moments, which may look damaged. Such a finding is gone in a later reading,
// or is at another place. Damage stays where it is. So a finding counts if several readings have it.
const (
	readingsOfDamage = 3
	// An incomplete last batch looks the same as long as its write waits for the disk.
	readingsOfTornTail = 4
	// mostFailures limits the readings that end with an error, as when a follower truncates its log.
	mostFailures = 8

	// ShortPause precedes the second reading. LongPause precedes the later ones, so that the broker
	// has ended the step that it was in, and has written its marks.
	ShortPause = 200 * time.Millisecond
	LongPause  = 2 * time.Second
)

// Result is the outcome of Verify for a partition. After Confirm, Checked and Err are both nil for
// a partition that the broker has deleted or moved away.
type Result struct {
	Folder  engine.Folder
	Checked *Checked
	Err     error

	readings, failures int
}

// Look lists the partitions as they are now, with the file system in which to read them.
type Look func() ([]engine.Folder, vfs.FS, error)

// Confirm removes the findings that a running broker has caused. It reads the partitions with a
// finding or an error again. Repair cannot use the results.
func Confirm(ctx context.Context, results []*Result, look Look) error {
	open := slices.Clone(results)
	for _, r := range open {
		if r.Err == nil {
			r.readings = 1
		}
	}
	for {
		if open = slices.DeleteFunc(open, (*Result).decided); len(open) == 0 {
			break
		}
		pause := ShortPause
		if slices.ContainsFunc(open, func(r *Result) bool { return r.readings > 1 }) {
			pause = LongPause
		}
		if err := clock.Sleep(ctx, pause); err != nil {
			return err
		}
		list, fsys, err := look()
		if err != nil {
			return err
		}
		now := map[string]engine.Folder{}
		for _, f := range list {
			now[f.Path] = f
		}
		for _, r := range open {
			if f, ok := now[r.Folder.Path]; ok {
				r.readAgain(ctx, fsys, f)
			} else {
				r.Checked, r.Err = nil, nil
			}
		}
	}
	for _, r := range results {
		if r.Err != nil {
			r.Checked = nil
		} else if r.Checked != nil {
			r.Checked.setTornTailAside()
		}
	}
	return ctx.Err()
}

func isTornTail(d Damage) bool { return d.Class == TornTail }

// decided reports whether no further reading is needed.
func (r *Result) decided() bool {
	switch {
	case r.Err != nil:
		return r.failures >= mostFailures
	case r.Checked == nil || len(r.Checked.Damages) == 0:
		return true
	case slices.ContainsFunc(r.Checked.Damages, isTornTail):
		return r.readings >= readingsOfTornTail
	}
	return r.readings >= readingsOfDamage
}

// readAgain keeps the findings that another reading has, too.
func (r *Result) readAgain(ctx context.Context, fsys vfs.FS, f engine.Folder) {
	if r.Checked != nil {
		r.Checked.skipSoundSegments(&f)
	}
	c, err := Verify(ctx, fsys, &f, func(int64) {})
	if err == nil && f.Swapping && len(c.Damages) > 0 {
		err = errors.New("the broker does not finish replacing compacted segments")
	}
	r.Err = err
	if err != nil {
		r.failures++
		return
	}
	r.readings++
	if r.Checked == nil {
		r.Checked = c
		return
	}
	before := map[place]bool{}
	for _, d := range r.Checked.Damages {
		before[placeOf(d)] = true
	}
	r.Checked.Damages = nil
	for _, d := range c.Damages {
		if before[placeOf(d)] {
			r.Checked.Damages = append(r.Checked.Damages, d)
		} else {
			c.uncount(d)
		}
	}
	r.Checked.Counts = c.Counts
	if len(r.Checked.Damages) == 0 {
		clear(r.Checked.Counts)
	}
}

// place identifies a finding in several readings. Its class may change when the marks rise.
type place struct {
	file     string
	position int64
	offsets  string // each compaction puts other offsets at the same position of a file
}

func placeOf(d Damage) place {
	p := place{file: d.File, position: d.Position}
	if d.Class == DupOffset {
		p.offsets = d.Detail
	}
	return p
}

func (c *Checked) uncount(d Damage) {
	if c.Counts[d.Class]--; c.Counts[d.Class] == 0 {
		delete(c.Counts, d.Class)
	}
}

// skipSoundSegments lets f begin one segment before the first finding. Most findings are at the
// end of a log, which may be long. Findings in other files than segments depend on the whole log.
func (c *Checked) skipSoundSegments(f *engine.Folder) {
	first := c.Damages[0].File
	for _, d := range c.Damages {
		first = min(first, d.File)
		if filepath.Ext(d.File) != ".log" {
			return
		}
	}
	if i := slices.IndexFunc(f.Bases, func(base int64) bool { return segment.Path(f.Path, base, ".log") >= first }); i > 1 {
		f.Bases = f.Bases[i-1:]
		f.LogStart = max(f.LogStart, f.Bases[0])
	}
}

// setTornTailAside moves an incomplete last batch from the damages to the parts that were not checked.
func (c *Checked) setTornTailAside() {
	for _, d := range c.Damages {
		if isTornTail(d) {
			c.uncount(d)
			c.Unread = append(c.Unread, fmt.Errorf("%s: the bytes from position %d on are damaged, or the broker is still writing them", d.File, d.Position))
		}
	}
	c.Damages = slices.DeleteFunc(c.Damages, isTornTail)
}
