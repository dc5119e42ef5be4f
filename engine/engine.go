// Package engine stores the logs of partitions in a log directory, in the files and formats of
// Kafka.
//
// OpenDir opens a log directory, and Dir.Log returns the Log of a partition. The owner calls
// Dir.Tick about once a second and Dir.Close at the end. The package starts no goroutines and reads
// no clock: DirOptions.Go runs the work that blocks, and the time is an argument. Event loops must
// not call methods that are documented to block.
//
// The owner also flushes: an appended batch is durable only after Log.Sync, Log.Flush or Log.Commit.
// A program that just needs a durable log is better served by package commitlog, below this one,
// which takes over these duties.
//
// # The life of a log
//
// Append (append.go). Log.Append checks the sequence of the producer, writes base offset and leader
// epoch into the batch, and writes the batch to the last segment. With DirOptions.Cache, batches that
// await their flush may wait in buffers for a direct write. Log.WrittenTo tells which survive kill
// -9.
//
// Read (read.go). Log.Read returns a range of one segment file, and takes no lock.
//
// Roll (roll.go). A full or old segment is sealed, and appends continue in a new one. Its files are
// prepared about five seconds before they are needed.
//
// Retention (retain.go). Log.Retain moves LogStart, renames the files of old segments, and removes
// them after a delay. Each deletion is first durable in the manifest, so that an open can tell it
// from a file that has gone missing.
//
// Compaction (clean*.go). Cleaner reads the new part of a log into a table of keys. Then it writes
// the records that stay into new segments. Each new segment replaces a group of old ones in steps,
// and each step is durable before the next:
//  1. The new files are written, with the suffix .cleaned.
//  2. The new log file gets the suffix .swap. From now on the new segment is valid, and a start
//     after a crash continues here.
//  3. The old files get the suffix .deleted.
//  4. The new files get their final names.
//  5. The old files are removed after a delay.
//
// Truncation (truncate.go, reset.go). A follower calls Log.TruncateTo to remove the records that
// its leader lacks. Other records will get these offsets, so no old state may return after a crash:
//  1. The journal forgets the log, and the marks in the table of logs are lowered durably.
//     Otherwise a start would write the removed records again, or report them as missing.
//  2. Later segments are removed, the newest first. The remaining part of the last one is copied
//     into a new file, because readers may hold slices of the old file.
//  3. Snapshots and hashes of the removed offsets are dropped, and the directory is synced.
//  4. Producers and transactions are replayed from the nearest snapshot.
//
// If the records may have no other copy, the owner first saves them with Log.KeepFrom. Log.ResetTo
// removes all records, and lets the log begin at a given offset.
//
// Flush (flush.go, journal*.go). Log.FlushedTo is the end of the durable part. Two operations raise
// it. Log.Sync syncs the segments of one log, and then the partition directory with the names of
// new files. Dir.Commit writes the new batches of many logs to the journal and flushes it once; the
// segments are synced later. Log.Flush calls Sync, and then writes the new marks to the table of
// logs.
//
// Open (open.go, close.go). A log has no partition directory before its first append, and no open
// files while it is not used. Append and Read never open, create or sync a file. They request such
// work from DirOptions.Go and return ErrWait, and Log.WhenReady tells when to try again.
//
//	none ──first append──> open <──use── closed      none: no partition directory
//	                        ↑ │             ↑        closed: both ends are known, no file is open
//	    unknown ──recovery──┘ └─────idle────┘        unknown: after a crash, or left by Kafka
//
// A start reads the table of logs (package logtable) instead of all partition directories. All other
// state (leader epochs, producers, transactions, indexes) is a cache. It is rebuilt from the
// batches if it is missing, invalid or older than the log.
//
// Move (move*.go). Move copies a log into a future directory in another log directory while the log
// stays in use. Move.Switch then closes the log, copies the rest while appends and reads return
// ErrWait, and replaces the Log by a new one. Renaming the old directory commits the move, and only
// then does the future directory get the name of the partition, so two directories never have that
// name. After a crash, Dirs.FinishMoves completes the committed moves, and the others begin again.
// The old directory stays as a Departure until the cluster has stored the new location, so that a
// start without the new disk does not create an empty log.
//
// # Transactions
//
// The coordinator decides the outcome of a transaction. A log knows only which transactions are
// open in it, and which were aborted.
//
// Writing (txn_verify.go). The first batch of a producer opens its transaction, and a marker from
// Log.AppendMarkers ends it. Before that batch, the leader asks the coordinator whether the
// partition belongs to the transaction (KIP-890). A marker may overtake the response, and the batch
// would then open a transaction that never ends. So the append must present a Guard from
// Log.BeginVerification, which such a marker invalidates.
//
// Reading (txn.go). Log.LastStable is the limit for read_committed consumers: the start of the
// oldest transaction that is open, or whose marker is not yet below the high watermark. Aborted
// records stay in the log until compaction or retention removes them. Each abort marker has an
// entry in the transaction index of its segment, and Log.Aborted returns the entries for a range of
// offsets, so that the consumer can drop those records.
//
// Checking (txn_check.go, txn_sums.go). A missing or truncated transaction index looks valid, and
// would expose aborted records as committed. So an index is used only if this process has appended
// or replayed its batches, or if it matches its hash in the file millrace-aborts. Any other index
// is first compared with the batches, and Log.Aborted returns ErrWait meanwhile. If damage hides
// the outcome of a transaction, Log.Aborted returns an error.
//
// # Crashes, damage and loss
//
// Offsets can lack their records for three reasons. A gap is intended: compaction has removed them.
// Damage can be repaired: a batch is corrupt, or a file is missing. A loss is recorded: an operator
// has given the records up, and fillers have their offsets. Each committed offset from LogStart on
// has its record or is in one of these three, and only retention and DeleteBefore move LogStart.
//
// Recovery (recover*.go). The table has two marks for each log: syncedTo, below which everything is
// in synced files, and written, below which everything is at least in the page cache. After a
// killed process the page cache is still there, so a recovery verifies the batches above written.
// After a power failure, or a new mount of the volume, it verifies those above syncedTo. Batches
// that are only in the journal are written again. The log is truncated at the first invalid batch
// above that mark, and a copy of the removed bytes is kept. Missing records below the mark are
// damage, and nothing is truncated.
//
// Damage (damage*.go). Opens, reads and scrubbing find damaged ranges, and Damage lists them. Reads
// of such a range fail, and the rest of the log stays usable. Producers and transactions are
// derived only from valid batches, so they are provisional while damaged ones are left out.
//
// Repair (repair*.go). Repair writes a segment again with pieces from another copy of the log.
//
// Loss (loss*.go). FillLosses writes the fillers (package filler), and AcceptedLosses lists them.
// Where new records may have taken the lost offsets, there is nothing to fill, so a file keeps an
// alarm instead. The files legacy*.go have what only the data, brokers and tools of releases up to
// 0.6.0 need.
//
// # Disks
//
// Full disk. While little space is left, Log.NearlyFull is true and the owner refuses producers. An
// append without space returns ErrDiskFull and changes nothing. Opening, recovering, reading,
// closing and removing a log need no free space: caches that cannot be written stay in memory, or
// are rebuilt later. A reserve and a ballast file hold space for the metadata log (reserve.go,
// space.go).
//
// Failed disk. After the first failed sync the whole directory is offline until the next start,
// because the kernel may have dropped unsynced data. A log with damaged files goes offline alone.
//
// # Types and locks
//
// Log runs the operations above and takes the locks. Its parts need no Log:
//   - partitionFiles names and changes the files, and decides what an error of the disk means.
//   - logState has the phase and the background jobs, and logOffsets the ends and the marks.
//   - tableSlot is the record in the table of logs, and compactionFile has the marks of compaction.
//   - recovery reads the files of a closed log and returns an opened.
//   - opened exists while the files are open. It has the segmentList, the roller, the leaderEpochs,
//     the producerFiles and the durable position. Readers get a view of the segmentList.
//
// Locks are taken in this order, after txnChecker for the check of a transaction index:
//  1. Log.work, for changes of the list of segments
//  2. Log.flushing, for one flush at a time
//  3. tableSlot.mu, for small files and the record in the table
//  4. Dir.cleaned, for the checkpoint of the cleaner
//  5. the locks of the journal, in the order of its type, and then Dir.metaMu
//  6. Log.mu, for logState and opened; the parts of opened have a pointer to this mutex
//  7. Dir.mu
//
// The first five are held during file work. The last two are held for work in memory, and Log.mu
// also for the pwrite of an append.
//
// docs/design/storage.md describes the design as a whole.
package engine

import (
	"cmp"
	"errors"
	"math"

	"github.com/millrace/millrace/wire"
)

// ErrWait means that a background job must run first, for example to open or recover the log. The
// job was already given to DirOptions.Go. Log.WhenReady tells when to try again.
var ErrWait = errors.New("engine: background work is needed first")

// ErrOffline means that a sync or another access to the disk has failed. The log directory refuses
// all work until the next start.
var ErrOffline = errors.New("engine: log directory is offline")

// ErrDiskFull means that an append or another write found no space. Nothing is lost, and the next
// call tries again.
var ErrDiskFull = errors.New("engine: disk full")

// ErrClosed means that the log was removed or its directory closed.
var ErrClosed = errors.New("engine: log is closed")

// TickMs is the time in ms that is expected between two calls of Dir.Tick.
const TickMs = 1000

// Config holds the settings of a topic that its logs need. Times are in milliseconds, sizes in
// bytes. The zero value means Kafka's defaults.
type Config struct {
	SegmentBytes      int32
	SegmentMs         int64
	SegmentJitterMs   int64 // upper limit of the random time by which a segment rolls earlier
	SegmentIndexBytes int32
	IndexInterval     int32
	RetentionMs       int64 // -1: no limit; 0: the default, 7 days
	RetentionBytes    int64 // -1 or 0: no limit
	FileDeleteDelayMs int64 // 0: the default, 60 s; -1: none
	// KeepAll means that cleanup.policy does not contain delete. Then only a moved LogStart deletes
	// segments.
	KeepAll   bool
	Compacted bool // cleanup.policy contains compact; offsets may be missing
	// DeleteRetentionMs is how long a tombstone stays after its first cleaning. 0: the default, a
	// day; -1: it is removed at once.
	DeleteRetentionMs int64
	MinCompactionLag  int64 // ms for which a record is not compacted
	// MaxCompactionLag is the time in ms after which a log is cleaned regardless of its ratio. 0:
	// the default, never.
	MaxCompactionLag int64
	// MinCleanableRatio is the share of dirty bytes in all bytes that can be cleaned, from which on
	// a log is cleaned. 0: the default, 0.5; -1: always.
	MinCleanableRatio float64
	// Durable is millrace.durability=fsync. It syncs nothing: the owner promises to call Log.Commit
	// or Log.Sync after its appends, and the log chooses its write path for that. Tick never flushes
	// such a log while it is in use.
	Durable bool
	// GroupCommit lets the flushes of a log that is not Durable use the journal, too.
	GroupCommit bool
	OS          bool // millrace.durability=os: no request waits for a sync
	// FlushMs is the time after which Tick syncs appended records at the latest. 0: no limit.
	// It does not apply to a Durable log, which its owner flushes.
	FlushMs int64
	// Alone: no other broker has a replica. Then an older copy of the files is served, because
	// nothing can complete it. It is never set for the metadata log: the leader epochs in an older
	// one are below those in the logs of the partitions, which would refuse them.
	Alone bool
	// Standby limits the stored high watermark to flushed records. It is for a copy that a broker may
	// later open with Alone, because that broker assumes that the records below it were durable.
	Standby bool
	// OwnFrom is the leader epoch below which batches are copies that a cluster link has made, or 0.
	// The log remembers their producers only while a transaction is open. It must not change.
	OwnFrom int32
	// MaxMessageBytes is max.message.bytes. Appends do not check it. It decides how far compaction
	// and searches by time decompress a batch: see record.LimitsFor.
	MaxMessageBytes int32
}

func (c Config) withDefaults() Config {
	c.SegmentBytes = cmp.Or(c.SegmentBytes, 1<<30)
	c.SegmentMs = cmp.Or(c.SegmentMs, 7*24*60*60*1000)
	c.SegmentIndexBytes = cmp.Or(c.SegmentIndexBytes, 10<<20)
	c.IndexInterval = cmp.Or(c.IndexInterval, 4096)
	c.RetentionMs = cmp.Or(c.RetentionMs, 7*24*60*60*1000)
	c.RetentionBytes = cmp.Or(c.RetentionBytes, -1)
	c.FileDeleteDelayMs = cmp.Or(c.FileDeleteDelayMs, 60_000)
	c.FileDeleteDelayMs = max(0, c.FileDeleteDelayMs)
	c.DeleteRetentionMs = cmp.Or(c.DeleteRetentionMs, 24*60*60*1000)
	c.DeleteRetentionMs = max(0, c.DeleteRetentionMs)
	c.MaxCompactionLag = cmp.Or(c.MaxCompactionLag, math.MaxInt64)
	c.MinCleanableRatio = cmp.Or(c.MinCleanableRatio, 0.5)
	c.MinCleanableRatio = max(0, c.MinCleanableRatio)
	return c
}

// Appended is the result of an append.
type Appended struct {
	BaseOffset, LastOffset int64
	// LogAppendTime is -1 with CreateTime. For a duplicate it is the timestamp of the original.
	LogAppendTime int64
	LogStart      int64
	// Duplicate means that the batch was appended before. The offsets are those of the original.
	Duplicate bool
}

// AbortedTxn identifies an aborted transaction by its producer and its first offset.
type AbortedTxn struct {
	ProducerID, FirstOffset int64
}

// PartitionDir is a partition directory on disk.
type PartitionDir struct {
	Topic     string
	Partition int32
	ID        wire.UUID // zero if the partition directory has no readable partition.metadata
}
