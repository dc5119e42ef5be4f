package engine

import (
	"cmp"
	"log/slog"
	"math"
	"math/rand/v2"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// DirOptions configure a log directory.
type DirOptions struct {
	FS   vfs.FS // nil: the file system of the operating system
	Path string // created if it is missing
	// Siblings are the paths of the node's other log directories; see Dirs.ReplayMoved.
	Siblings []string
	// Go runs a job on another goroutine. It must run several jobs at a time, and must drop none.
	// Required.
	Go func(job func())
	// Rest runs jobs of low priority, one after the other, and must drop none. No request waits for
	// them. nil: Go.
	Rest func(job func())
	// Background runs write-back and checkpoints, about ten jobs at a time for each directory. They wait
	// for permits of the I/O scheduler. nil: Rest.
	Background func(job func())
	// Disks has the I/O schedulers of the node. nil: background work does not yield to commits.
	Disks *iosched.Disks
	// Pause sleeps for some milliseconds. A deletion calls it after each few MiB that it has freed,
	// so that flushes do not wait for long. nil: files are freed at once.
	Pause func()
	// Each calls do for 0 to n-1, several at a time, and returns when all calls have returned. Close
	// uses it: the file system may take milliseconds to free the space that was allocated ahead.
	// nil: one call after the other.
	Each   func(n int, do func(i int))
	Log    *slog.Logger // nil: no log
	NodeID int32
	// ClusterID is the expected cluster ID. "": the one in meta.properties, or a random one for a
	// new directory.
	ClusterID string
	// BootID identifies the run of the operating system. "": unknown; then the page cache is not
	// trusted after a restart.
	BootID string
	// Rand returns random numbers for the IDs of log directories and of removed partition
	// directories. nil: math/rand/v2.
	Rand func() uint64
	// MaxProducers is the number of producers above which a log evicts those that were silent for
	// five minutes. 0: 20,000. At ten times that number it refuses new ones.
	MaxProducers int
	// AllProducers is the same for all logs together. 0: 500,000 (about 80 MB). At four times that
	// number new producers are refused.
	AllProducers int64
	// BudgetPercent limits the space that segments allocate ahead, in percent of the free space. The
	// journal may take as much again. 0: 5.
	BudgetPercent int
	// JournalBytes is the size of each file of the journal. 0: they grow from 1 to 32 MiB.
	JournalBytes int64
	// ReserveBytes is the space that the directory holds for a start and for deletions on a full disk.
	// 0: none.
	ReserveBytes int64
	IdleAfter    int64      // ms without use after which a log closes its files; 0: 60,000
	OpenLimit    *OpenLimit // nil: no limit
	// MayOpenLog and MayOpenSegment report whether the process can spare a file descriptor for one more
	// log, or for a reader of one more old segment. nil: it always can.
	MayOpenLog, MayOpenSegment func() bool
	// Cache is shared by the directories of a node. It does not apply to topics whose names begin
	// with two underscores. nil: all appends go to the page cache, and the kernel decides how long
	// they stay.
	Cache *Cache
	// UncheckedReads makes Log.Read return batches from the disk without verifying them.
	UncheckedReads bool
	// OnOffline is called once, when the directory goes offline. The caller may hold any lock, so
	// OnOffline must neither block nor call methods of this package.
	OnOffline func(error)
	// Wall returns ms since 1970, for timestamps, retention and compaction. Time-outs use the
	// arguments called now, which should come from a monotonic clock. nil: now is used for both.
	Wall func() int64
	// MayExpire reports whether Wall can be trusted. If not, compaction and the expiry of producers
	// remove nothing because of its age. nil: it always can.
	MayExpire func() bool
	// RetentionTime replaces Wall for retention while MayExpire is false. It returns a time that has
	// certainly passed, or 0. nil: retention deletes nothing by age meanwhile.
	RetentionTime func() int64
	// Clock returns ns of a monotonic clock, to measure the commits for Disks.
	Clock func() int64
}

func (o DirOptions) withDefaults() DirOptions {
	o.FS = vfs.OrOS(o.FS)
	if o.Rest == nil {
		o.Rest = o.Go
	}
	if o.Background == nil {
		o.Background = o.Rest
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Each == nil {
		o.Each = func(n int, do func(i int)) {
			for i := range n {
				do(i)
			}
		}
	}
	if o.Clock == nil {
		o.Clock = func() int64 { return 0 }
	}
	if o.Rand == nil {
		o.Rand = rand.Uint64
	}
	o.MaxProducers = cmp.Or(o.MaxProducers, 20_000)
	o.AllProducers = cmp.Or(o.AllProducers, 500_000)
	o.BudgetPercent = cmp.Or(o.BudgetPercent, 5)
	if o.OpenLimit == nil {
		o.OpenLimit = &OpenLimit{Most: math.MaxInt64}
	}
	o.IdleAfter = cmp.Or(o.IdleAfter, 60_000)
	return o
}

// wall returns the time since 1970 at the moment now.
func (d *Dir) wall(now int64) int64 {
	if d.o.Wall == nil {
		return now
	}
	return d.o.Wall()
}

// expiryTime is wall for a deletion by time. While the clock is not trusted it is 0, at which nothing
// has expired.
func (d *Dir) expiryTime(now int64) int64 {
	wall := d.wall(now)
	if d.o.MayExpire == nil || d.o.MayExpire() {
		return wall
	}
	return 0
}

// retentionTime is expiryTime for the retention of segments, which continues after a jump of the clock.
func (d *Dir) retentionTime(now int64) int64 {
	if wall := d.expiryTime(now); wall != 0 || d.o.RetentionTime == nil {
		return wall
	}
	return d.o.RetentionTime()
}
