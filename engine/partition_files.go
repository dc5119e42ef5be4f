package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/staging"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// partitionFiles is the partition directory of a log. It names and changes the files in it, and
// decides what an error of the disk means. It knows no offsets of the log and has no lock: a method
// that changes files names the lock that its caller holds.
type partitionFiles struct {
	dir       *Dir
	topic     string
	dirName   string // name in the log directory
	partition int32
	id        wire.UUID
	swaps     int32 // number of times that compaction has replaced segments; guarded by Log.work

	config  atomic.Pointer[Config]
	share   atomic.Pointer[segment.CacheShare] // nil before the first segment, and without a cache
	failed  atomic.Pointer[failure]            // the reason why this log alone is offline
	damaged atomic.Bool                        // durable records are missing or changed
	used    atomic.Bool                        // set by each use, and reset by Tick
	// elsewhere means that some files are on another volume than the log directory.
	elsewhere atomic.Bool
	low       atomic.Bool // the other volume is nearly full
}

// noteUse keeps the files open. It loads first, so readers do not write to a shared cache line.
func (pf *partitionFiles) noteUse() {
	if !pf.used.Load() {
		pf.used.Store(true)
	}
}

// log writes a message with the topic and the partition.
func (pf *partitionFiles) log(level slog.Level, msg string, args ...any) {
	pf.dir.o.Log.Log(context.Background(), level, msg, append([]any{"topic", pf.topic, "partition", pf.partition}, args...)...)
}

func (pf *partitionFiles) logInfo(msg string, args ...any)  { pf.log(slog.LevelInfo, msg, args...) }
func (pf *partitionFiles) logWarn(msg string, args ...any)  { pf.log(slog.LevelWarn, msg, args...) }
func (pf *partitionFiles) logError(msg string, args ...any) { pf.log(slog.LevelError, msg, args...) }

// syncDir makes the names of the files durable.
func (pf *partitionFiles) syncDir() error { return pf.dir.fs.SyncDir(pf.path("")) }

func (pf *partitionFiles) path(name string) string { return pf.dir.path(pf.dirName, name) }

func (pf *partitionFiles) segmentOptions() segment.Options {
	c := pf.config.Load()
	if pf.share.Load() == nil && !strings.HasPrefix(pf.topic, "__") { // all replicas read internal topics
		pf.share.CompareAndSwap(nil, pf.dir.o.Cache.NewShare())
	}
	o := segment.Options{
		Cache:         pf.share.Load(),
		FS:            pf.dir.fs,
		Go:            pf.dir.o.Go,
		Rest:          pf.dir.o.Rest,
		Background:    pf.dir.writeBack.add,
		Disk:          pf.dir.disk,
		IndexInterval: int(c.IndexInterval),
		MaxBytes:      int(c.SegmentBytes),
		MaxIndexBytes: int(c.SegmentIndexBytes),
		Budget:        pf.dir.budget,
		Durable:       c.Durable,
		Log:           pf.dir.o.Log.With("topic", pf.topic, "partition", pf.partition),
		BeforeOpen:    pf.dir.beforeSegmentOpens,
		OnError:       func(err error) { _ = pf.fail(err) }, // the next call returns it
	}
	if !strings.HasPrefix(pf.topic, "__") { // the broker cannot work without its internal topics
		o.MayOpen = pf.dir.o.MayOpenSegment
	}
	return o
}

func (pf *partitionFiles) writeMetadata() error {
	if pf.id.IsZero() {
		return nil
	}
	// A damaged file is written again.
	return replaceFile(pf.dir.fs, pf.path(partitionName), AppendPartitionMetadata(nil, pf.id), false)
}

// syncFile syncs a file in the directory of the log, if it exists.
func (pf *partitionFiles) syncFile(name string) error {
	f, err := pf.dir.fs.OpenFile(pf.path(name), os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// unlink deletes a file that is not needed any more. If that fails for a file of producers, the
// caller keeps it in its list, so that a truncation and the next cleanup still find it.
func (pf *partitionFiles) unlink(name string) error {
	err := pf.dir.fs.Remove(pf.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		pf.logWarn("deleting a file failed", "file", name, "err", err)
	}
	return err
}

// offline returns the reason why the log is offline, ErrClosed after Dir.Close, or nil.
func (pf *partitionFiles) offline() error {
	if f := pf.dir.failure.Load(); f != nil {
		return f.err
	}
	if f := pf.failed.Load(); f != nil {
		return f.err
	}
	return nil
}

func isCorrupt(err error) bool { return errors.As(err, new(*segment.CorruptError)) }

func (pf *partitionFiles) remedyForDamage() string {
	if pf.topic == metadataTopic {
		return "a node of a cluster fetches this log again at its next start; restore a single node from a backup"
	}
	return "a replica on another broker restores it automatically; without one, millrace cluster accept-loss gives up missing files, " +
		"and corruption needs a stop and millrace log repair " + pf.path("")
}

// fail handles an error of the disk. Damage takes this log offline, a full disk nothing, and any
// other error the whole directory.
func (pf *partitionFiles) fail(err error) error {
	switch {
	case errors.Is(err, ErrOffline), errors.Is(err, ErrClosed):
		return err
	case isCorrupt(err):
		pf.damaged.Store(true)
		if pf.failed.CompareAndSwap(nil, &failure{err}) {
			pf.dir.damaged.Store(true)
			pf.logError("log offline: corrupt", "err", err, "remedy", pf.remedyForDamage())
		}
		return pf.failed.Load().err
	case isFull(err):
		return cmp.Or(pf.dir.reportRefusal(err), pf.noRoom())
	case isUnreachable(err), pf.readOnlyElsewhere(err):
		return pf.unreachable(err)
	}
	return pf.dir.fail(err)
}

// readFailed handles an error of a read. Damaged records make only reads of their range fail. The
// records around them can still be read, and appends continue.
func (pf *partitionFiles) readFailed(err error) error {
	if !isCorrupt(err) {
		return pf.fail(err)
	}
	if !errors.Is(err, errDamagedRange) && !pf.suspect(err) {
		pf.markDamaged(err)
	}
	return err
}

// markDamaged records damage that only a copy of the whole log heals.
func (pf *partitionFiles) markDamaged(cause error) {
	if !pf.damaged.Swap(true) {
		pf.logError("damaged records in the log", "err", cause)
	}
}

func (pf *partitionFiles) syncFailed(err error) error {
	if errors.Is(err, vfs.ErrNoSpace) {
		// A small file could not be written, or batches still wait in buffers. Nothing is lost.
		return cmp.Or(pf.dir.reportRefusal(err), ErrDiskFull)
	}
	return pf.dir.fail(err)
}

// writeOut writes the batches of a segment that wait in buffers. They have their offsets and may be
// on other replicas, so they cannot be refused any more. Therefore they may use the reserve.
func (pf *partitionFiles) writeOut(s *segment.Segment) error {
	if !s.Waiting() {
		return nil
	}
	if err := pf.dir.withReserve(s.WriteOut); err != nil {
		return pf.fail(err)
	}
	return nil
}

// listing lists the files in a partition directory. Offsets are ascending.
type listing struct {
	bases     []int64        // base offsets of the segments
	txns      map[int64]bool // base offsets of the segments with a transaction index
	snapshots []int64        // offsets of Kafka's producer snapshots
	sidecars  []int64        // offsets of our producer files
	sums      abortSums      // contents of millrace-aborts
	hasEpochs bool           // there is a leader-epoch-checkpoint
}

// list reads the directory of the log. It also completes or removes files that a crash, a deletion
// or a compaction has left.
func (pf *partitionFiles) list() (ls listing, err error) {
	ls.txns = map[int64]bool{}
	entries, err := pf.dir.fs.ReadDir(pf.path(""))
	if err != nil {
		return ls, err
	}
	if staging.IsCommitted(entries) {
		pf.logInfo("finishing an interrupted repair")
		if err := staging.Finish(pf.dir.fs, pf.path("")); err != nil {
			return ls, fmt.Errorf("finish a repair: %w", err)
		}
		return pf.list()
	}
	if swapped, err := pf.resumeSwaps(entries); err != nil {
		return ls, err
	} else if swapped {
		if entries, err = pf.dir.fs.ReadDir(pf.path("")); err != nil {
			return ls, err
		}
	}
	pf.noteOtherVolume(entries)
	for _, e := range entries {
		name := e.Name()
		if e.IsDir() || pf.discardLeftover(e) {
			continue
		}
		if isTemporary(name) {
			if err := pf.removeLeftover(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return ls, err
			}
			continue
		}
		if offset, ok := parseOffsetName(name, logSuffix); ok {
			ls.bases = append(ls.bases, offset)
		} else if offset, ok := parseOffsetName(name, txnIndexSuffix); ok {
			ls.txns[offset] = true
		} else if offset, ok := parseOffsetName(name, snapshotSuffix); ok {
			ls.snapshots = append(ls.snapshots, offset)
		} else if offset, ok := parseOffsetName(name, producersSuffix); ok {
			ls.sidecars = append(ls.sidecars, offset)
		} else if name == epochsName {
			ls.hasEpochs = true
		} else if name == AbortSumsName {
			ls.sums = loadAbortSums(readFile(pf.dir.fs, pf.path(name)))
		}
	}
	slices.Sort(ls.bases)
	slices.Sort(ls.snapshots)
	slices.Sort(ls.sidecars)
	return ls, nil
}

// removeLeftover removes a file that a crash has left. After an unfinished truncation it may be a
// second name of a log file that is in use. If that file is a symbolic link, its target stays.
func (pf *partitionFiles) removeLeftover(name string) error {
	left, err := pf.dir.fs.Stat(pf.path(name))
	if at := strings.Index(name, logSuffix); err == nil && at > 0 {
		log, err := pf.dir.fs.Stat(pf.path(name[:at] + logSuffix))
		if err == nil && os.SameFile(left, log) {
			return pf.dir.fs.RemoveAll(pf.path(name))
		}
	}
	return pf.dir.fs.Remove(pf.path(name))
}
