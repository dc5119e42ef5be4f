// Package writepath has the rules that choose how appends reach the disk. It is pure: iosched describes
// the disk, segment and engine report what is appended, and both do what the rules say.
// docs/design/write-path.md has them as a table.
//
// There are two independent choices. An append goes to the page cache or to write buffers (Stream). A flush
// is a write of the journal, which many logs share, or an fsync of the log's own file. The latter is for
// large flushes (Disk.Bypasses), and for all busy logs of a disk that lacks bandwidth (Mode).
package writepath

import (
	"time"

	"github.com/millrace/millrace/internal/storage/threshold"
)

// Disk describes a disk at one moment. The zero value is idle and fast.
type Disk struct {
	Latency int64 // ns that a small write typically takes without a queue; 0: unknown
	// Limited means that bandwidth and IOPS are worth more than CPU time, as on most cloud volumes.
	Limited bool
	// MayBeLocal means that only the typical latency makes the disk Limited, which a busy local disk has, too.
	MayBeLocal bool
	// AlwaysSlow means that even the quickest recent write took 1.5 ms, which hints at few IOPS. Volumes
	// with ample IOPS can have such a typical latency, too.
	AlwaysSlow bool

	Congested  bool // commits have lately waited in the disk's queue, or logs sync in the bypass mode
	Committing bool // there have been commits lately, whose latency other work has to respect
	SlowReads  bool // reads have lately had less than about 250 MB/s
	Overlaps   bool // the journal may have two writes in flight; see Overlap
	// BusyFrom is not 0 in the bypass mode (see Mode). A log with so many bytes in the last one or two seconds
	// then syncs its own file, however small the flush is.
	BusyFrom int64
}

// Times in ns.
const (
	SlowWrite = 500e3 // the latency from which a disk is taken for a network volume, which has limits
	LongQueue = 6e6   // commits that take so much longer than the latency show congestion
)

// hasQueue reports whether a commit of this duration has waited in the disk's queue.
func (d Disk) hasQueue(took time.Duration) bool { return int64(took) > d.Latency+LongQueue }

// RationsReads reports whether read-ahead would delay commits. A disk that reads fast has the bandwidth for
// it, and reads a backlog with half the CPU time that way.
func (d Disk) RationsReads() bool { return d.Committing && d.SlowReads }

// PacesBackground reports whether checkpoints and new journal files advance in small steps with pauses.
// On a fast disk a large step takes ten times as long as a commit. A limited one lacks the IOPS for small steps.
func (d Disk) PacesBackground() bool { return d.Committing && !d.Limited }

const (
	// MostJournaled is the largest number of new bytes of one log that a commit writes to the journal. The
	// journal writes each byte twice, in full requests. From half a request on, an fsync of the log's own
	// file therefore needs no more IOPS, and half the bandwidth. On a volume the journal is also faster
	// below that, because an fsync waits for several writes in a row.
	MostJournaled = 128 << 10
	// mostAlone replaces that limit for the only log of a commit on a fast disk. The commit saves no fsync
	// then, and the second write of the bytes costs one producer a sixth of its peak.
	mostAlone = 48 << 10
	// Writes of fewIOPS ns or more hint at a disk with few IOPS.
	fewIOPS = 1.5e6
)

// Bypasses reports whether a log with so many new bytes syncs its own file instead of using the journal.
// alone means that no other log would share the commit.
func (d Disk) Bypasses(bytes int64, alone bool) bool {
	if alone && !d.Limited {
		return bytes > d.scaled(mostAlone)
	}
	return bytes > d.JournalLimit()
}

// JournalLimit returns the most new bytes of one log that a commit writes to the journal.
func (d Disk) JournalLimit() int64 { return d.scaled(MostJournaled) }

// scaled doubles a limit of the journal while a disk with few IOPS is congested. The requests of the file
// system's own journal make an fsync dear there, so partitions that bypass the journal after a stall would
// never catch up.
func (d Disk) scaled(limit int64) int64 {
	if d.Congested && d.AlwaysSlow {
		return 2 * threshold.Bytes(limit)
	}
	return threshold.Bytes(limit)
}

// IndexIsDue reports whether new index entries should be copied to their files. They describe so many
// bytes of the log, and the oldest has this age in ms. A start after kill -9 reads the headers of those
// bytes. For a held log each copy costs two disk requests, so it is rare.
func IndexIsDue(bytes, age int64, held bool) bool {
	if held {
		return bytes >= threshold.Bytes(512<<10) && age >= 30_000
	}
	return bytes >= threshold.Bytes(1<<20) || age >= 10_000
}
