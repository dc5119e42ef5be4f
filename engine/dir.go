package engine

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// DirOptions configure a log directory.
type DirOptions struct {
	FS   vfs.FS // nil: the file system of the operating system
	Path string // created if it is missing
	// Go runs a job on another goroutine. It must run several jobs at a time, and must drop none.
	// Required.
	Go func(job func())
	// Rest runs jobs of low priority, one after the other, and must drop none. No request waits for
	// them. nil: Go.
	Rest func(job func())
	// Pause sleeps for some milliseconds. A deletion calls it after each few MiB that it has freed,
	// so that flushes get their turn at the disk. nil: files are freed at once.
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
	// Rand returns random numbers for the IDs of directories and of removed folders. nil:
	// math/rand/v2.
	Rand func() uint64
	// MaxProducers is the number of producers above which a log evicts those that were silent for
	// five minutes. 0: 20,000. At ten times that number it refuses new ones.
	MaxProducers int
	// AllProducers is the same for all logs together. 0: 500,000 (about 80 MB). At four times that
	// number new producers are refused.
	AllProducers int64
	// BudgetPercent limits the space allocated ahead, in percent of the free space. 0: 5.
	BudgetPercent int
	// JournalBytes is the size of each file of the journal. 0: they grow from 1 to 8 MiB.
	JournalBytes int64
	// ReserveBytes is the space that the directory holds for a start and for deletions on a full disk.
	// 0: none.
	ReserveBytes int64
	IdleAfter    int64      // ms without use after which a log closes its files; 0: 60,000
	OpenLimit    *OpenLimit // nil: no limit
	// OnOffline is called once, when the directory goes offline. The caller may hold any lock, so
	// OnOffline must neither block nor call methods of this package.
	OnOffline func(error)
	// Wall returns ms since 1970, for timestamps, retention and compaction. Time-outs use the
	// arguments called now, which should come from a monotonic clock. nil: now is used for both.
	Wall func() int64
}

// wall returns the time since 1970 at the moment now.
func (d *Dir) wall(now int64) int64 {
	if d.o.Wall == nil {
		return now
	}
	return d.o.Wall()
}

func (o DirOptions) withDefaults() DirOptions {
	if o.FS == nil {
		o.FS = vfs.OS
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
	if o.Rand == nil {
		o.Rand = defaultRandom
	}
	if o.MaxProducers == 0 {
		o.MaxProducers = 20_000
	}
	if o.AllProducers == 0 {
		o.AllProducers = 500_000
	}
	if o.BudgetPercent == 0 {
		o.BudgetPercent = 5
	}
	if o.OpenLimit == nil {
		o.OpenLimit = &OpenLimit{Most: math.MaxInt64}
	}
	if o.IdleAfter == 0 {
		o.IdleAfter = 60_000
	}
	return o
}

// Dir is a log directory: one folder for each partition, and a few files for all of them.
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
	device uint64 // device of the directory's volume; 0: unknown
	lock   io.Closer
	meta   metaProperties
	joined atomic.Pointer[string] // cluster ID since Join; nil: the one in meta
	table  *table
	budget *segment.Budget
	how    previousStop
	boot   uint32 // identifies the run of the operating system
	// tailLost means that unsynced records of the previous process may be lost.
	tailLost       bool
	now            atomic.Int64
	failure        atomic.Pointer[failure]
	damaged        atomic.Bool // a log went offline since the start because its files are damaged
	closed         atomic.Bool
	producers      producerCounts
	producerExpiry atomic.Int64 // in ms
	cleaned        cleanOffsets
	space          space
	journal        journal
	moveFolders    []string                             // names that the start has found; see Dirs.FinishMoves
	syncs          struct{ begun, ended atomic.Uint64 } // number of syncs of logs

	names struct {
		sync.Mutex
		wanted atomic.Uint64 // number of requests for a sync of the directory's names
		done   uint64        // number of these requests that are done
	}

	mu struct {
		sync.Mutex
		// folders holds the folders of partitions that have no Log yet. The value is false if the
		// name exists, but is not a readable folder.
		folders map[string]bool
		records map[uint64]found   // records in the table for these folders, by keyOf
		logs    map[string]*Log    // by folder name
		configs map[Config]*Config // logs with equal settings share one value

		open  []*Log  // logs with open files; the order does not depend on maps
		dirty []*Log  // logs to recover in the background, in the order of the calls of Dir.Log
		busy  bool    // a background job recovers one of them
		trash []trash // files and folders to delete later
		// deleting means that a job deletes trash.
		deleting bool

		// Kafka's checkpoints at the start, for folders that have no Log yet
		kafka   kafkaCheckpoints
		kafkaAt int64 // time in ms at which the checkpoints were last written
		// kafkaWrites is the number of writes to the table at that time. Without later writes the
		// checkpoints are still right.
		kafkaWrites  uint64
		kafkaChanged bool // a request has moved the LogStart of a log
	}
}

// previousStop tells how the previous process left the directory.
type previousStop int

const (
	stopFresh previousStop = iota // there was no previous process
	stopClean                     // a clean stop of Millrace: the table is exact
	stopCrash                     // a crash of Millrace: the table has lower bounds
	// stopKafka is a clean stop of Kafka: the logs are clean, and the table is old.
	stopKafka
	// stopUnknown means that there is no marker, and the table may be old. Every log must be
	// verified.
	stopUnknown
)

func (s previousStop) String() string {
	return [...]string{"fresh", "clean", "crash", "kafka", "unknown"}[s]
}

// failure is the reason why a directory or a log is offline.
type failure struct{ err error }

// kafkaCheckpoints are the three offset checkpoints of Kafka.
type kafkaCheckpoints struct {
	recoveryPoints, logStarts, highWatermarks offsetCheckpoint
}

type kafkaCheckpoint struct {
	name string
	c    *offsetCheckpoint
}

func (k *kafkaCheckpoints) files() [3]kafkaCheckpoint {
	return [3]kafkaCheckpoint{{recoveryPointsName, &k.recoveryPoints}, {logStartsName, &k.logStarts}, {highWatermarksName, &k.highWatermarks}}
}

// SecurePrefix begins the names of files that are in a directory before it is a log directory: the
// certificates and the first user of a server that runs with --secure.
const SecurePrefix = "millrace-secure-"

// ErrForeign means that a directory without meta.properties contains other files.
var ErrForeign = errors.New("engine: the directory is not empty and not a log directory")

// LostIdentityError means that a directory has partitions but no meta.properties. A new file would
// make it a directory of another cluster.
type LostIdentityError struct {
	Path      string
	Topics    []string  // topics with partitions in this directory, sorted
	Directory wire.UUID // the missing directory.id, or zero if it is unknown
}

func (e *LostIdentityError) Error() string {
	if len(e.Topics) == 0 {
		return metaName + " is missing, and the metadata of a cluster is here"
	}
	return fmt.Sprintf("%s is missing, and partitions of %d topics are here (%s)", metaName, len(e.Topics), strings.Join(e.Topics[:min(len(e.Topics), 5)], ", "))
}

// OpenDir locks and opens a log directory. It formats an empty directory, and refuses one with
// other files. It reads the data that all logs need, and scans no partition.
func OpenDir(o DirOptions) (*Dir, error) {
	o = o.withDefaults()
	if o.Go == nil || o.Path == "" {
		return nil, errors.New("engine: DirOptions.Go and Path are required")
	}
	if err := makeFolder(o.FS, o.Path); err != nil {
		return nil, fmt.Errorf("log directory: %w", err)
	}
	lock, err := o.FS.Lock(join(o.Path, lockName))
	if err != nil {
		return nil, fmt.Errorf("log directory %s: %w", o.Path, err)
	}
	d := &Dir{o: o, fs: o.FS, lock: lock}
	if o.ReserveBytes > 0 {
		d.fs = renamingFS{o.FS, d}
	}
	d.SetProducerExpiry(producerExpiry)
	if err := d.start(); err != nil {
		if d.table != nil {
			_ = d.table.file.Close()
		}
		_ = lock.Close()
		return nil, fmt.Errorf("log directory %s: %w", o.Path, err)
	}
	return d, nil
}

func (d *Dir) path(parts ...string) string { return join(append([]string{d.o.Path}, parts...)...) }

// start finds out how the previous process stopped, and marks the directory as in use.
func (d *Dir) start() error {
	entries, err := d.fs.ReadDir(d.o.Path)
	if err != nil {
		return err
	}
	fresh, err := d.identify(entries)
	if err != nil {
		return err
	}
	if err := d.claimFolders(entries); err != nil {
		return err
	}
	marker, markerErr := readFile(d.fs, d.path(cleanName))
	if markerErr != nil && !errors.Is(markerErr, fs.ErrNotExist) {
		return markerErr
	}
	t, h, records, known, err := openTable(d.fs, d.path(tableName))
	if err != nil {
		return err
	}
	d.table = t
	d.how = howItStopped(fresh, markerErr == nil, marker, h, known && h.directoryID == d.meta.directoryID)
	d.boot = bootTag(d.o.BootID)
	d.tailLost = h.lost && d.how != stopFresh || d.how == stopUnknown || d.how == stopCrash && (d.o.BootID == "" || bootTag(h.bootID) != d.boot)
	d.mu.logs = map[string]*Log{}
	d.mu.configs = map[Config]*Config{}
	d.mu.folders = map[string]bool{}
	if d.how == stopKafka || d.how == stopUnknown {
		records = nil
		if err := t.reset(); err != nil {
			return err
		}
		d.readKafkaCheckpoints(&d.mu.kafka)
	}
	d.mu.records = records
	if info, err := d.fs.Stat(d.o.Path); err == nil {
		d.device = vfs.Device(info)
	}
	if err := t.writeHeader(tableHeader{starts: h.starts + 1, directoryID: d.meta.directoryID, running: true, lost: d.tailLost, bootID: d.o.BootID}); err != nil {
		return err
	}
	if markerErr == nil {
		if err := d.fs.Remove(d.path(cleanName)); err != nil {
			return err
		}
	}
	if markerErr == nil || fresh {
		if err := d.fs.SyncDir(d.o.Path); err != nil {
			return err
		}
	}
	for _, e := range entries {
		d.addEntry(e)
	}
	free, err := d.fs.FreeBytes(d.o.Path)
	if err != nil {
		return err
	}
	if d.o.ReserveBytes > 0 {
		d.checkSpace() // the start may need the space of the ballast
	}
	d.budget = segment.NewBudget(free / 100 * int64(d.o.BudgetPercent))
	if err := d.startJournal(entries); err != nil {
		return err
	}
	d.o.Log.Info("log directory opened", "path", d.o.Path, "previousStop", d.how.String(), "partitions", len(d.mu.folders))
	return nil
}

// howItStopped derives from the marker and the table how the previous process stopped.
func howItStopped(fresh, marked bool, marker []byte, h tableHeader, known bool) previousStop {
	starts, ours := parseCleanMarker(marker)
	switch {
	case fresh:
		return stopFresh
	case marked && ours && known && !h.running && h.starts == starts:
		return stopClean
	case marked && !ours:
		return stopKafka
	case !marked && known && h.running:
		return stopCrash
	}
	return stopUnknown
}

// identify reads meta.properties, or formats an empty directory.
func (d *Dir) identify(entries []fs.DirEntry) (fresh bool, err error) {
	path := d.path(metaName)
	b, err := readFile(d.fs, path)
	if err == nil && strings.TrimSpace(string(b)) == "" {
		err = fs.ErrNotExist // a power failure or an editor has emptied the file
	}
	if err == nil {
		if d.meta, err = parseMetaProperties(b); err != nil {
			return false, err
		}
		if d.meta.nodeID != d.o.NodeID {
			return false, fmt.Errorf("it belongs to node.id=%d, this is node.id=%d", d.meta.nodeID, d.o.NodeID)
		}
		if d.o.ClusterID != "" && d.o.ClusterID != d.meta.clusterID {
			return false, fmt.Errorf("it belongs to cluster.id=%s, this is cluster.id=%s", d.meta.clusterID, d.o.ClusterID)
		}
		if !d.meta.directoryID.IsZero() {
			return false, nil
		}
		d.meta.directoryID = wire.NewUUID(d.o.Rand)
		return false, writeFile(d.fs, path, d.meta.append(nil))
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if err := d.lostIdentity(entries); err != nil {
		return false, err
	}
	for _, e := range entries {
		switch name := e.Name(); {
		case strings.HasPrefix(name, "."), name == "lost+found":
			// This file belongs to the file system, a desktop or version control.
		case strings.HasPrefix(name, SecurePrefix):
		case name == metaName+tmpSuffix, name == tableName, name == OwnerName:
			// A crash during this function leaves these files.
		default:
			return false, fmt.Errorf("%w: it holds %q and no %s", ErrForeign, name, metaName)
		}
	}
	d.meta = metaProperties{version: versionKafka, clusterID: d.o.ClusterID, directoryID: wire.NewUUID(d.o.Rand), nodeID: d.o.NodeID}
	if d.meta.clusterID == "" {
		d.meta.clusterID = wire.NewUUID(d.o.Rand).String()
	}
	return true, writeFile(d.fs, path, d.meta.append(nil))
}

// lostIdentity returns a LostIdentityError if the directory has the folder of a partition.
func (d *Dir) lostIdentity(entries []fs.DirEntry) error {
	var topics []string
	ours := false
	for _, e := range entries {
		topic, _, ok := parseFolderName(e.Name())
		if !ok || !e.IsDir() {
			continue
		}
		if _, err := d.fs.Stat(d.path(e.Name(), partitionName)); err == nil {
			ours = true
		}
		if topic != metadataTopic {
			topics = append(topics, topic)
		}
	}
	if !ours {
		return nil
	}
	lost := &LostIdentityError{Path: d.o.Path}
	slices.Sort(topics)
	lost.Topics = slices.Compact(topics)
	if b, err := readFile(d.fs, d.path(tableName)); err == nil {
		if h, _, _, known := parseTable(b); known {
			lost.Directory = h.directoryID
		}
	}
	return lost
}

// addEntry registers a file or folder that was found in the directory.
func (d *Dir) addEntry(e fs.DirEntry) {
	name := e.Name()
	if name == ballastName {
		d.space.ballast = ballastHeld
	}
	link := vfs.IsLink(e)
	if strings.HasSuffix(name, deleteFolderSuffix) && (e.IsDir() || link) {
		d.mu.trash = append(d.mu.trash, trash{name: name, unlink: func() error { return d.removeFolder(d.path(name)) }})
		return
	}
	if isMoveFolder(name) && (e.IsDir() || link) {
		d.moveFolders = append(d.moveFolders, name)
	}
	_, _, ok := parseFolderName(name)
	if _, known := d.mu.records[keyOf(name)]; ok && (e.IsDir() || link || known) {
		d.mu.folders[name] = e.IsDir()
	}
}

func (d *Dir) readKafkaCheckpoints(k *kafkaCheckpoints) {
	for _, f := range k.files() {
		b, err := readFile(d.fs, d.path(f.name))
		if err == nil {
			*f.c, err = parseOffsetCheckpoint(b)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.o.Log.Warn("checkpoint ignored", "file", f.name, "err", err)
		}
	}
}

// ClusterID returns the cluster ID of the directory.
func (d *Dir) ClusterID() string {
	if id := d.joined.Load(); id != nil {
		return *id
	}
	return d.meta.clusterID
}

// Join changes the cluster ID of the directory. A node calls it when it joins a cluster and its own
// ID was random. The change may be lost after a power failure.
func (d *Dir) Join(clusterID string) error {
	d.journal.writing.Lock() // only one writer of the file at a time
	defer d.journal.writing.Unlock()
	m := d.meta
	m.clusterID = clusterID
	if err := writeFile(d.fs, d.path(metaName), m.append(nil)); err != nil {
		return err
	}
	d.joined.Store(&clusterID)
	return nil
}

// writeVersion durably changes the version in meta.properties. The caller holds journal.writing.
func (d *Dir) writeVersion(version int) error {
	d.meta.version = version
	m := d.meta
	m.clusterID = d.ClusterID()
	if err := writeFile(d.fs, d.path(metaName), m.append(nil)); err != nil {
		return err
	}
	return d.fs.SyncDir(d.o.Path)
}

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
	return ended, d.syncs.begun.Load() > ended
}

// ID returns the ID of the directory.
func (d *Dir) ID() wire.UUID { return d.meta.directoryID }

// Clean reports whether the previous stop was clean, or the directory was new. Then no log needs
// recovery.
func (d *Dir) Clean() bool { return d.how == stopFresh || d.how == stopClean || d.how == stopKafka }

// TailLost reports whether unsynced records may be lost. That is so after a crash if the page cache
// did not survive, and after a failed sync.
func (d *Dir) TailLost() bool { return d.tailLost }

// SyncTail makes the records durable that a crashed process has left in the page cache. It blocks,
// and may wait for other files on the volume.
func (d *Dir) SyncTail() error {
	if d.how != stopCrash || d.tailLost {
		return nil // these records are durable already, or lost
	}
	if err := d.syncVolumes(); err != nil {
		return d.fail(err)
	}
	return nil
}

// MarkLossReported notes durably that the cluster knows about the lost records (see TailLost).
// Until then every start reports the loss again, because a process may end before it has reported
// it. It blocks.
func (d *Dir) MarkLossReported() error {
	if !d.tailLost {
		return nil
	}
	if err := d.table.noteLost(false); err != nil {
		return d.fail(err)
	}
	return nil
}

// LossTold is the old name of MarkLossReported.
//
// Deprecated: Use MarkLossReported instead.
func (d *Dir) LossTold() error { return d.MarkLossReported() }

// Err returns the reason why the directory is offline, or nil.
func (d *Dir) Err() error {
	if f := d.failure.Load(); f != nil {
		return f.err
	}
	return nil
}

// fail takes the directory offline until the next start. After a failed sync the contents of the
// disk are unknown.
func (d *Dir) fail(err error) error {
	f := &failure{fmt.Errorf("%w: %w", ErrOffline, err)}
	if !d.failure.CompareAndSwap(nil, f) {
		return d.Err()
	}
	d.o.Log.Error("log directory offline until restart", "path", d.o.Path, "err", err)
	// The kernel may have dropped unsynced data, although the operating system still runs. The next
	// start learns this from the table, if the disk accepts the write.
	if !d.closed.Load() {
		d.o.Go(func() { _ = d.table.noteLost(true) })
	}
	if d.o.OnOffline != nil {
		d.o.OnOffline(f.err)
	}
	return f.err
}

// Partitions lists the partitions on disk, in the order of their folder names. It leaves out the
// metadata log.
func (d *Dir) Partitions() []PartitionDir {
	d.mu.Lock()
	names := slices.Collect(maps.Keys(d.mu.folders))
	ids := make(map[string]wire.UUID, len(names))
	for _, name := range names {
		ids[name] = d.mu.records[keyOf(name)].id
	}
	for name, l := range d.mu.logs {
		if l.onDisk() {
			names = append(names, name)
			ids[name] = l.id
		}
	}
	d.mu.Unlock()
	slices.Sort(names)
	list := make([]PartitionDir, 0, len(names))
	for _, name := range names {
		topic, partition, _ := parseFolderName(name)
		if topic == metadataTopic {
			continue
		}
		p := PartitionDir{Topic: topic, Partition: partition, ID: ids[name]}
		if p.ID.IsZero() {
			p.ID = d.folderID(name)
		}
		list = append(list, p)
	}
	return list
}

// Log returns the log of a partition. It opens and creates no files. For the same topic ID it
// returns the same log again. If the ID is new, or the old log was left (see Leave), it returns a
// new log. The old one is then removed before the first append to the new one, unless the owner has
// removed it already.
func (d *Dir) Log(topic string, id wire.UUID, partition int32, c Config) *Log {
	folder := folderName(topic, partition)
	d.mu.Lock()
	defer d.mu.Unlock()
	config := d.internLocked(c)
	l := d.mu.logs[folder]
	if l != nil && l.id == id && !l.leaving.Load() && !l.gone() {
		l.setConfig(config)
		return l
	}
	l = &Log{dir: d, topic: topic, folder: folder, partition: partition, id: id, previous: l}
	l.config.Store(config)
	l.initialize(d)
	d.mu.logs[folder] = l
	return l
}

// internLocked returns the shared value for equal settings.
func (d *Dir) internLocked(c Config) *Config {
	c = c.withDefaults()
	shared := d.mu.configs[c]
	if shared == nil {
		if len(d.mu.configs) > 1024 {
			clear(d.mu.configs) // settings in use stay in their logs
		}
		shared = &c
		d.mu.configs[c] = shared
	}
	return shared
}

// enqueueLocked adds a log with unknown ends to those that are recovered in the background.
func (d *Dir) enqueueLocked(l *Log) {
	d.mu.dirty = append(d.mu.dirty, l)
	if !d.mu.busy {
		d.mu.busy = true
		d.o.Go(d.recoverNext)
	}
}

// recoverNext recovers one log and then requests the next job. So a log that a client waits for
// need not wait for all others.
func (d *Dir) recoverNext() {
	d.mu.Lock()
	if len(d.mu.dirty) == 0 || d.closed.Load() {
		d.mu.busy, d.mu.dirty = false, nil
		d.mu.Unlock()
		return
	}
	l := d.mu.dirty[0]
	d.mu.dirty = d.mu.dirty[1:]
	d.mu.Unlock()
	if l.begin(jobOpen) {
		wasClean := d.how == stopKafka || l.recordCopy().clean
		l.openJob()
		if wasClean {
			l.Idle(d.now.Load(), 0) // the log was opened only to find its ends
		}
	}
	d.o.Go(d.recoverNext)
}

// idlePerTick limits the number of idle logs that a tick closes. Each one costs a few syncs, which
// slow down the logs in use.
const idlePerTick = 32

// checkpointInterval is the interval in ms between two writes of Kafka's checkpoints. They are for
// Kafka's tools, and for a return to Kafka. Millrace itself reads the table.
const checkpointInterval = 60_000

// Tick does the work that depends on time: it syncs the table, writes Kafka's checkpoints, deletes
// old files and closes idle logs. The owner calls it about once a second. It returns the reason why
// the directory is offline, or nil. It blocks.
func (d *Dir) Tick(now int64) error {
	d.now.Store(now)
	d.emptyTrash(now)
	if err := d.Err(); err != nil || d.closed.Load() {
		return err
	}
	d.fillReserve(d.checkSpace())
	closing, open := 0, d.openLogs()
	d.checkVolumes(open)
	for _, l := range open {
		if l.tick(now, closing < idlePerTick) {
			closing++
		}
	}
	if err := d.table.sync(); err != nil {
		return d.fail(err)
	}
	d.journal.tick(now)
	d.mu.Lock()
	writes := d.table.writes.Load()
	due := d.mu.kafkaChanged || now-d.mu.kafkaAt >= checkpointInterval && writes != d.mu.kafkaWrites
	if due {
		d.mu.kafkaAt, d.mu.kafkaChanged, d.mu.kafkaWrites = now, false, writes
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

func (d *Dir) openLogs() []*Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.mu.open)
}

// syncNames makes the names of partition folders durable. Callers that wait while another sync runs
// share the next one.
func (d *Dir) syncNames() error {
	mine := d.names.wanted.Add(1)
	d.names.Lock()
	defer d.names.Unlock()
	if d.names.done >= mine {
		return nil
	}
	if err := d.Err(); err != nil {
		return err // the failed sync may have included the names of this caller
	}
	upTo := d.names.wanted.Load()
	if err := d.fs.SyncDir(d.o.Path); err != nil {
		return d.fail(err)
	}
	d.names.done = upTo
	return nil
}

// addOpen and removeOpen maintain the list of logs with open files.
func (d *Dir) addOpen(l *Log) {
	d.mu.Lock()
	defer d.mu.Unlock()
	l.openAt = int32(len(d.mu.open))
	d.mu.open = append(d.mu.open, l)
	d.o.OpenLimit.open.Add(1)
}

func (d *Dir) removeOpen(l *Log) {
	d.mu.Lock()
	defer d.mu.Unlock()
	last := int32(len(d.mu.open) - 1)
	if l.openAt > last || d.mu.open[l.openAt] != l {
		return
	}
	moved := d.mu.open[last]
	d.mu.open[l.openAt], moved.openAt = moved, l.openAt
	d.mu.open[last] = nil
	d.mu.open = d.mu.open[:last]
	d.o.OpenLimit.open.Add(-1)
}

func (d *Dir) allLogs() []*Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := slices.Collect(maps.Values(d.mu.logs))
	slices.SortFunc(list, func(a, b *Log) int { return strings.Compare(a.folder, b.folder) })
	return list
}

// writeKafkaCheckpoints writes Kafka's three checkpoints for all folders, even for those without a
// Log.
func (d *Dir) writeKafkaCheckpoints() error {
	var k kafkaCheckpoints
	d.readKafkaCheckpoints(&k) // this keeps the lines of folders without a Log
	d.mu.Lock()
	for _, f := range k.files() {
		if *f.c == nil {
			*f.c = offsetCheckpoint{}
		}
		maps.DeleteFunc(*f.c, func(folder string, _ int64) bool { _, found := d.mu.folders[folder]; return !found })
	}
	d.mu.Unlock()
	for _, l := range d.allLogs() {
		if !l.onDisk() || l.topic == metadataTopic {
			continue
		}
		k.recoveryPoints[l.folder] = l.syncedTo.Load()
		k.highWatermarks[l.folder] = l.HighWatermark()
		if start := l.logStart.Load(); start > 0 {
			k.logStarts[l.folder] = start
		}
	}
	for _, f := range k.files() {
		if err := writeFile(d.fs, d.path(f.name), f.c.append(nil)); err != nil {
			return err
		}
	}
	return nil
}

// Close closes all logs. A clean close flushes and trims them, and the next start scans nothing.
// Otherwise the directory stays as after a crash. No other method may run at the same time. Jobs
// that were given to Go return soon, and the owner waits for them.
func (d *Dir) Close(clean bool) error {
	if clean && d.Err() == nil {
		d.finishReplay()
	}
	if d.closed.Swap(true) {
		return nil
	}
	how := closeAway
	if clean = clean && d.Err() == nil; clean {
		how = closeClean
		if len(d.openLogs()) > syncEach {
			how = closeLater
		}
	}
	logs := d.allLogs()
	failed := make([]error, len(logs))
	d.o.Each(len(logs), func(i int) { failed[i] = logs[i].shut(how) })
	var first error
	if i := slices.IndexFunc(failed, func(err error) bool { return err != nil }); i >= 0 {
		first = fmt.Errorf("%s: %w", logs[i].folder, failed[i])
	}
	if how == closeLater && first == nil {
		first = d.finishAll()
	}
	if clean && first == nil && d.Err() == nil {
		if first = d.journal.end(); first == nil {
			first = d.markClean()
		}
		if d.o.ReserveBytes > 0 && !d.space.reserved.Load() {
			_, free, _ := d.Space() // after an error nothing is free
			d.fillReserve(free)
		}
		d.emptyTrash(math.MaxInt64) // the next process may never open the logs of these files
	}
	d.journal.close()
	if err := d.table.file.Close(); first == nil {
		first = err
	}
	if err := d.lock.Close(); first == nil {
		first = err
	}
	if first == nil {
		first = d.Err()
	}
	return first
}

// syncEach is the largest number of open logs that a clean stop syncs file by file. For more logs,
// one sync of the file system is faster, but it may also write the data of other programs.
const syncEach = 64

// finishAll syncs the file system for all logs that were closed with closeLater, and then marks
// them as clean in the table.
func (d *Dir) finishAll() error {
	if err := d.fs.SyncFS(d.o.Path); err != nil {
		return d.fail(err)
	}
	for _, l := range d.allLogs() {
		if err := l.finish(); err != nil {
			return d.fail(err)
		}
	}
	return nil
}

// markClean writes the marker of a clean stop as the last step, so that a start that finds it may
// trust all other files. If a log is damaged or was not recovered, it writes no marker. The records
// of all other logs are clean in the table anyway. The same is true if the disk has no room for it.
func (d *Dir) markClean() error {
	for _, write := range []func() error{d.writeKafkaCheckpoints, d.tidyCleaned} {
		if err := write(); isFull(err) {
			d.o.Log.Warn("checkpoints not written", "err", err)
		} else if err != nil {
			return err
		}
	}
	for _, l := range d.allLogs() {
		if !l.exact() {
			return d.table.file.Sync()
		}
	}
	for folder := range d.mu.folders {
		if r, ok := d.mu.records[keyOf(folder)]; ok && !r.clean {
			return d.table.file.Sync()
		}
	}
	if err := d.fs.SyncDir(d.o.Path); err != nil {
		return err
	}
	d.table.mu.Lock()
	h := d.table.mu.header
	d.table.mu.Unlock()
	// A start does not trust a table that is not running and has no marker. So the marker gets its
	// space before the header changes.
	marker := d.path(cleanName)
	err := d.withReserve(func() error { return writeTemporary(d.fs, marker, appendCleanMarker(nil, h.starts), true) })
	if err == nil {
		h.running = false
		if err := d.table.writeHeader(h); err != nil {
			return err
		}
		err = d.fs.Rename(marker+tmpSuffix, marker)
	}
	if isFull(err) {
		d.o.Log.Warn("the disk has no room for the marker of a clean stop; all records are synced", "path", d.o.Path)
		h.running = true
		return d.table.writeHeader(h)
	}
	if err != nil {
		return err
	}
	return d.fs.SyncDir(d.o.Path)
}
