// Package wallclock is the wall clock of a node. Timestamps come from it, and each deletion by time
// asks it first. Package walltime has the rule.
package wallclock

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/cluster/walltime"
	"github.com/millrace/millrace/internal/vfs"
)

// fileName is the file with the walltime.Memory of a node. It is only a hint, so it is not synced.
const fileName = "millrace-clock"

// Options has the clocks of a node, all in ms.
type Options struct {
	NodeID    int32
	Wall      func() int64 // Wall is the clock that is judged.
	Monotonic func() int64
	Boot      func() int64 // Boot is monotonic, too, but runs on while the machine is suspended.
	MaxStep   int64        // A larger step of Wall is a jump.
	InCluster bool
	Log       *slog.Logger
}

// Clock is the wall clock of a node. Any goroutine may call its methods after Load.
type Clock struct {
	o      Options
	latest atomic.Pointer[judged]

	mu    sync.Mutex
	judge *walltime.Judge

	fileMu sync.Mutex
	fs     vfs.FS
	path   string
	stored walltime.Memory
}

// judged is a verdict with the difference between the wall and the monotonic time at which it was made.
type judged struct {
	walltime.Verdict
	offset int64
}

// New returns the clock of a node that starts.
func New(o Options) *Clock {
	c := &Clock{o: o}
	c.begin(walltime.Memory{})
	return c
}

func (c *Clock) begin(last walltime.Memory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.judge = walltime.NewJudge(c.o.NodeID, c.o.Wall(), c.o.Boot(), c.o.MaxStep, last)
	if c.o.InCluster { // Until SetMembers, an unknown second voter keeps this node from a majority.
		c.judge.SetMembers(map[int32]bool{c.o.NodeID: true, -1: true})
	}
	c.verdictLocked()
}

// Load compares the clock with the time of the last run, which the log directory has.
func (c *Clock) Load(fsys vfs.FS, dir string) {
	c.fs, c.path = fsys, filepath.Join(dir, fileName)
	text, err := vfs.ReadFile(fsys, c.path, 100)
	if err != nil {
		return
	}
	var last walltime.Memory
	if _, err := fmt.Sscanf(string(text), "%d %d", &last.TrustedAt, &last.JumpedAt); err == nil && string(text) == format(last) {
		c.stored = last
		c.begin(last)
	}
}

// format returns the content of the file. The first time is repeated, so that damage is noticed.
func format(m walltime.Memory) string { return fmt.Sprintf("%d %d %[1]d\n", m.TrustedAt, m.JumpedAt) }

// Store writes the time for the next start, unless the stored one is less than a minute old. After an
// error the next call tries again.
func (c *Clock) Store() { c.store(walltime.Tolerance) }

// StoreAtStop writes the exact time. After a long downtime retention counts from it, and could not
// delete later records.
func (c *Clock) StoreAtStop() { c.store(0) }

func (c *Clock) store(maxAge int64) {
	c.mu.Lock()
	state := c.verdictLocked().State
	m := c.judge.Memory(c.o.Boot())
	c.mu.Unlock()
	c.fileMu.Lock()
	defer c.fileMu.Unlock()
	within := func(a, b, limit int64) bool { return a-b < limit && b-a < limit }
	current := within(m.TrustedAt, c.stored.TrustedAt, maxAge) && within(m.JumpedAt, c.stored.JumpedAt, walltime.Tolerance)
	if current || state == walltime.Unknown || state == walltime.Disagrees {
		return
	}
	f, err := c.fs.OpenFile(c.path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o644)
	if err != nil {
		return
	}
	if _, err := f.WriteAt([]byte(format(m)), 0); err == nil {
		c.stored = m
	}
	_ = f.Close() // The file is only a hint.
}

// Stamp returns the time for a timestamp, from readings of the two clocks. It is the time of the other
// nodes if this one is wrong. It takes no lock unless the clock has just been set.
func (c *Clock) Stamp(wall, monotonic int64) int64 {
	latest := c.latest.Load()
	if step := wall - monotonic - latest.offset; step > walltime.Tolerance/2 || step < -walltime.Tolerance/2 {
		return c.Verdict().Correction + c.o.Wall()
	}
	return wall + latest.Correction
}

// MayExpire reports whether this node may delete anything because of its age.
func (c *Clock) MayExpire() bool { return c.Verdict().State == walltime.Trusted }

// RetentionTime returns walltime.Verdict.RetentionTime.
func (c *Clock) RetentionTime() int64 { return c.Verdict().RetentionTime }

// Verdict judges the clock now.
func (c *Clock) Verdict() walltime.Verdict {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.verdictLocked()
}

func (c *Clock) verdictLocked() walltime.Verdict {
	wall := c.o.Wall()
	offset := wall - c.o.Monotonic()
	v := c.judge.Verdict(wall, c.o.Boot())
	switch was := c.latest.Swap(&judged{v, offset}); {
	case was == nil || was.State == v.State:
	case v.State == walltime.Jumped:
		c.o.Log.Warn("the clock has jumped, or is far from the time of the last run; for an hour, retention counts from the last trusted time",
			"aheadMs", v.AheadMs)
	case v.State == walltime.Disagrees:
		c.o.Log.Warn("the clock disagrees with the other nodes; this node deletes nothing by time until they agree", "aheadMs", v.AheadMs)
	case v.State == walltime.Trusted && was.State != walltime.Unknown:
		c.o.Log.Info("this node trusts its clock again")
	}
	return v
}

// Faults returns the clocks that this node knows to be wrong.
func (c *Clock) Faults() []walltime.Fault {
	v := c.Verdict()
	if v.State == walltime.Jumped || v.State == walltime.Disagrees {
		return append([]walltime.Fault{v.Fault}, v.Others...)
	}
	return v.Others
}

// Reading returns the response to another node's question for the time.
func (c *Clock) Reading() walltime.Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := c.o.Wall() // A jump after this reading is then flagged, too.
	c.verdictLocked()
	return c.judge.Reading(wall)
}

// SetMembers calls walltime.Judge.SetMembers.
func (c *Clock) SetMembers(members map[int32]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.judge.SetMembers(members)
}

// Ask is called before a node is asked for its time. The result takes the response, and ignores a late
// one, whose age is unknown.
func (c *Clock) Ask(node int32) (respond func(walltime.Reading)) {
	asked := c.o.Boot()
	return func(r walltime.Reading) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if now := c.o.Boot(); now-asked < walltime.Tolerance/4 {
			c.judge.Note(node, r, now)
			c.verdictLocked()
		}
	}
}
