package engine

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// Dir is a log directory: one directory for each partition, and a few files for all of them.
//
// OpenDir locks the directory and finds out how the previous process stopped (previousStop). After
// a clean stop the table of logs is exact, and logs open without recovery. After a crash it holds
// lower bounds. If Kafka has used the directory since, its checkpoints are used instead.
//
// Dir.Log creates the Log values. Logs whose ends are unknown are recovered one after the other in
// the background, and earlier if a client waits for them.
//
// Tick does the regular work, such as syncs of the table and the deletion of files. After a failed
// sync, the directory is offline until the next start (failure). A clean Close writes a marker as
// the last step, so that the next start can trust everything else.
type Dir struct {
	o      DirOptions
	fs     vfs.FS
	device uint64        // device of the directory's volume; 0: unknown
	disk   *iosched.Disk // nil without DirOptions.Disks
	lock   io.Closer
	meta   metaProperties
	joined atomic.Pointer[string] // cluster ID since Join; nil: the one in meta
	table  *logtable.Table
	budget *segment.Budget // for the space that segments allocate ahead
	// budgetBytes is the size of that budget, and of a second one for the journal.
	budgetBytes int64
	how         previousStop
	boot        uint32 // identifies the run of the operating system
	// leftOpen has the directories of the logs that a crash has left open.
	leftOpen []string
	// synced has the results of the syncs of volumes at the start, by device.
	synced map[uint64]error
	// exactCase is the same as fs if the file system ignores case, and otherwise nil.
	exactCase *vfs.ExactCase
	// tailLost means that unsynced records of the previous process may be lost.
	tailLost bool
	// journalDamaged means that durable records of the previous process may be lost, too.
	journalDamaged bool
	// brokerEpoch goes into the marker of a clean stop. See BrokerEpoch.
	brokerEpoch atomic.Int64
	// sameMount means that the volume is known to have stayed mounted since the previous start.
	sameMount bool
	// oldRecoveryPoints is Kafka's checkpoint if tailLost is set. It replaces the slots that a power
	// cut has lost soon after the first start in a directory of Kafka.
	oldRecoveryPoints logstate.OffsetCheckpoint
	now               atomic.Int64
	failure           atomic.Pointer[failure]
	damaged           atomic.Bool // a log went offline since the start because its files are damaged
	damage            damageTable
	oldSegments       oldSegments
	closed            atomic.Bool
	closedCleanly     atomic.Bool
	stop              stopState
	searched          atomic.Bool  // the trash of earlier processes was found
	firstTick         atomic.Int64 // ms; now is 0 before it
	producers         logstate.ProducerCounts
	producerExpiry    atomic.Int64 // ms
	cleaned           cleanOffsets
	space             space
	losses            lossFile
	lostEnds, lowered endMarkers
	searchRefused     sync.Map // names of the logs that have warned of a batch too large for a search
	kept              keptList
	journal           *journal.Journal[*Log, taken]
	journalFiles      journal.Dir
	metaMu            sync.Mutex // held while meta.properties is written
	writeBack         writeBackQueue
	moveDirs          []string                             // names that the start has found; see Dirs.FinishMoves
	syncs             struct{ begun, ended atomic.Uint64 } // number of syncs of logs
	appended          atomic.Int64                         // bytes appended to all logs since the start

	names struct {
		sync.Mutex
		wanted atomic.Uint64 // number of requests for a sync of the directory's names
		done   uint64        // number of requests for such a sync that are done
	}

	mu struct {
		sync.Mutex
		// partitionDirs holds the partition directories that have no Log yet. The value is false if
		// the name exists, but is not a readable directory.
		partitionDirs map[string]bool
		records       map[uint64]logtable.Found // records in the table for these partition directories, by keyOf
		logs          map[string]*Log           // logs by directory name
		redo          map[string]*redo          // what a crash has left in the journal, by directory name
		configs       map[Config]*Config        // logs with equal settings share one value

		open  []*Log  // logs with open files; the order does not depend on maps
		dirty []*Log  // logs to recover in the background, in the order of the calls of Dir.Log
		busy  bool    // a background job recovers one of the logs in dirty
		trash []trash // files and partition directories to delete later
		// deleting means that a job deletes trash.
		deleting bool

		// warnedAt has the time in ms of the last warning about timestamps in the future. Few logs
		// need it, so it takes no room in Log.
		warnedAt map[*partitionFiles]int64

		// Kafka's checkpoints at the start, for partition directories that have no Log yet
		kafka   kafkaCheckpoints
		kafkaAt int64 // time in ms at which the checkpoints were last written
		// kafkaWrites is the number of writes to the table at that time. Without later writes the
		// checkpoints are still right.
		kafkaWrites  uint64
		kafkaChanged bool // a request has moved the LogStart of a log
	}
}

// failure is the reason why a directory or a log is offline.
type failure struct{ err error }

func (d *Dir) path(parts ...string) string { return join(append([]string{d.o.Path}, parts...)...) }

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.o.Path }

// Space returns the size of the volume, and how many bytes are free for this process. None are free
// while a quota or a lack of inodes refuses new files. It blocks.
func (d *Dir) Space() (total, usable int64, err error) {
	if total, err = d.fs.TotalBytes(d.o.Path); err != nil || d.space.exhausted.Load() {
		return total, 0, err
	}
	usable, err = d.fs.FreeBytes(d.o.Path)
	return total, usable, err
}

// SetProducerExpiry sets the time in ms after which a silent producer is forgotten. The default is
// a day.
func (d *Dir) SetProducerExpiry(ms int64) { d.producerExpiry.Store(ms) }

// Syncs returns the number of finished syncs of logs, and whether one is running.
func (d *Dir) Syncs() (ended uint64, waiting bool) {
	ended = d.syncs.ended.Load()
	flushes, flushing := d.journal.Flushes()
	return ended + flushes, flushing || d.syncs.begun.Load() > ended
}

// afterClose is the failure of a directory that Close has released. Another process may own the
// files now, so the checks that refuse work in an offline directory refuse it here, too.
var afterClose = &failure{ErrClosed}

// Err returns the reason why the directory is offline, or nil. Close does not take it offline.
func (d *Dir) Err() error {
	if f := d.failure.Load(); f != nil && f != afterClose {
		return f.err
	}
	return nil
}

// unusable is Err, but it returns ErrClosed after Close.
func (d *Dir) unusable() error {
	if f := d.failure.Load(); f != nil {
		return f.err
	}
	return nil
}

// syncTable makes the table of logs durable. An error takes the directory offline.
func (d *Dir) syncTable() error {
	if err := d.table.Sync(); err != nil {
		return d.fail(err)
	}
	return nil
}

// fail takes the directory offline until the next start. After a failed sync the contents of the
// disk are unknown.
func (d *Dir) fail(err error) error {
	f := &failure{fmt.Errorf("%w: %w", ErrOffline, err)}
	if !d.failure.CompareAndSwap(nil, f) {
		return d.unusable()
	}
	d.o.Log.Error("log directory offline until restart", "path", d.o.Path, "err", err)
	// The kernel may have dropped unsynced data, although the operating system still runs. The next
	// start learns this from the table, if the disk accepts the write.
	if !d.closed.Load() {
		d.o.Go(func() { _ = d.table.NoteLost(true) })
	}
	if d.o.OnOffline != nil {
		d.o.OnOffline(f.err)
	}
	return f.err
}

// idlePerTick limits the number of idle logs that a tick closes. Each one costs a few syncs, which
// slow down the logs in use.
const idlePerTick = 32

// Tick does the work that depends on time: it syncs the table, writes Kafka's checkpoints, deletes
// old files and closes idle logs. The owner calls it about once a second. It returns the reason why
// the directory is offline, ErrClosed, or nil. It blocks.
func (d *Dir) Tick(now int64) error {
	if d.closed.Load() {
		return ErrClosed
	}
	d.now.Store(now)
	d.emptyTrash(now)
	if err := d.Err(); err != nil {
		return err
	}
	d.fillReserve(d.checkSpace())
	closing, open := 0, d.openLogs()
	d.checkVolumes(open)
	d.releaseOldSegments(open)
	for _, l := range open {
		if l.tick(now, closing < threshold.Count(idlePerTick)) {
			closing++
		}
	}
	if err := d.syncTable(); err != nil {
		return err
	}
	if err := d.saveLosses(); err != nil {
		return err
	}
	d.journal.Tick(now, d.space.low.Load())
	d.o.Cache.Tick(now)
	d.mu.Lock()
	writes := d.table.Writes()
	due := d.mu.kafkaChanged || (now-d.mu.kafkaAt >= checkpointInterval && writes != d.mu.kafkaWrites)
	if due {
		d.mu.kafkaAt = now
		d.mu.kafkaChanged = false
		d.mu.kafkaWrites = writes
	}
	d.mu.Unlock()
	if due {
		if err := d.writeKafkaCheckpoints(); err != nil {
			if errors.Is(err, vfs.ErrNoSpace) {
				d.o.Log.Warn("checkpoints not written", "err", err)
				d.mu.Lock()
				d.mu.kafkaWrites = math.MaxUint64 // they are due after the next interval
				d.mu.Unlock()
				return d.Err()
			}
			return d.fail(err)
		}
	}
	return d.Err()
}

// syncNames is trySyncNames for a caller that cannot try again. Each error takes the directory
// offline.
func (d *Dir) syncNames() error {
	if err := d.trySyncNames(); err != nil {
		return d.fail(err)
	}
	return nil
}

// trySyncNames makes the names of partition directories durable. Callers that wait while another
// sync runs share the next one. If the directory cannot be opened for lack of a resource, no sync has
// failed, and the directory stays online.
func (d *Dir) trySyncNames() error {
	mine := d.names.wanted.Add(1)
	d.names.Lock()
	defer d.names.Unlock()
	if d.names.done >= mine {
		return nil
	}
	if err := d.unusable(); err != nil {
		return err // the failed sync may have included the names of this caller
	}
	upTo := d.names.wanted.Load()
	if err := d.fs.SyncDir(d.o.Path); err != nil {
		return d.failUnlessFull(err)
	}
	d.names.done = upTo
	return nil
}
