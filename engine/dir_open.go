package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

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

// OpenDir locks and opens a log directory. It formats an empty directory, and refuses one with
// other files. It reads the data that all logs need, and scans no partition. The files are durable
// when it returns, unless a sandbox refuses syncfs.
func OpenDir(o DirOptions) (*Dir, error) {
	o = o.withDefaults()
	if o.Go == nil || o.Path == "" {
		return nil, errors.New("engine: DirOptions.Go and Path are required")
	}
	if err := makeLogDir(o.FS, o.Path); err != nil {
		return nil, fmt.Errorf("log directory: %w", err)
	}
	lock, err := o.FS.Lock(join(o.Path, lockName))
	if err != nil {
		return nil, fmt.Errorf("log directory %s: %w", o.Path, err)
	}
	d := &Dir{o: o, fs: o.FS, lock: lock}
	d.lostEnds.format, d.lowered.format = lostEndFormat, loweredFormat
	d.oldSegments.mappings = vfs.Mappings
	d.oldSegments.evictions = &d.o.OpenLimit.evictions
	if o.ReserveBytes > 0 {
		d.fs = renamingFS{o.FS, d}
	}
	d.SetProducerExpiry(producerExpiry)
	if err := d.start(); err != nil {
		if d.table != nil {
			_ = d.table.File.Close()
		}
		_ = lock.Close()
		return nil, fmt.Errorf("log directory %s: %w", o.Path, err)
	}
	return d, nil
}

// start finds out how the previous process stopped, and marks the directory as in use.
func (d *Dir) start() error {
	entries, err := d.fs.ReadDir(d.o.Path)
	if err != nil {
		return err
	}
	d.guardCase(entries)
	fresh, err := d.identify(entries)
	if err != nil {
		return err
	}
	if err := d.claimDirs(entries); err != nil {
		return err
	}
	marker, markerErr := readFile(d.fs, d.path(cleanName))
	if markerErr != nil && !errors.Is(markerErr, fs.ErrNotExist) {
		return markerErr
	}
	t, h, records, known, err := logtable.Open(d.fs, d.path(tableName))
	if err != nil {
		return err
	}
	d.table, t.WithReserve = t, d.withReserve
	d.how = howItStopped(fresh, markerErr == nil, marker, h, known && h.DirectoryID == d.meta.directoryID)
	d.brokerEpoch.Store(-1)
	if d.how == stopClean {
		d.brokerEpoch.Store(parseCleanEpoch(marker))
	}
	d.boot = logtable.BootTag(d.o.BootID)
	mount := mountOf(d.fs, d.o.Path, entries)
	d.sameMount = mount != 0 && mount == h.Mount
	remounted := mount != 0 && h.Mount != 0 && !d.sameMount
	d.tailLost = (h.Lost && d.how != stopFresh) || d.how == stopUnknown ||
		(d.how == stopCrash && (d.o.BootID == "" || logtable.BootTag(h.BootID) != d.boot || remounted))
	if err := d.syncAtStart(entries, h, records); err != nil {
		return err
	}
	d.mu.logs = map[string]*Log{}
	d.mu.configs = map[Config]*Config{}
	d.mu.partitionDirs = map[string]bool{}
	if d.how == stopKafka || d.how == stopUnknown {
		records = nil
		if err := t.Reset(); err != nil {
			return err
		}
		d.readKafkaCheckpoints(&d.mu.kafka)
	}
	d.mu.records = records
	d.disk = d.o.Disks.Of(d.device)
	d.writeBack.run = d.o.Background
	if d.tailLost && d.how == stopCrash {
		if err := d.distrustWritten(); err != nil {
			return err
		}
	}
	if wasUsedByOthers(d.how, h) {
		if err := d.dropManifests(entries); err != nil {
			return err
		}
	}
	if err := d.readLosses(entries); err != nil {
		return err
	}
	note := logtable.Note{Starts: h.Starts + 1, OldStarts: d.keepOldStarts(h)}
	h = logtable.Header{Starts: h.Starts + 1, DirectoryID: d.meta.directoryID, Running: true, Lost: d.tailLost, BootID: d.o.BootID, Mount: mount}
	h.Note, h.StoppedAt = note, t.Header().StoppedAt
	if err := t.WriteHeader(h); err != nil {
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
	d.budgetBytes = free / 100 * int64(d.o.BudgetPercent)
	d.budget = segment.NewBudget(d.budgetBytes)
	if err := d.startJournal(entries); err != nil {
		return err
	}
	if d.tailLost && d.how != stopKafka && d.how != stopUnknown {
		var k kafkaCheckpoints
		d.readKafkaCheckpoints(&k)
		d.oldRecoveryPoints = k.recoveryPoints
	}
	d.o.Log.Info("log directory opened", "path", d.o.Path, "previousStop", d.how.String(), "partitions", len(d.mu.partitionDirs))
	return nil
}

// howItStopped derives from the marker and the table how the previous process stopped.
func howItStopped(fresh, marked bool, marker []byte, h logtable.Header, known bool) previousStop {
	starts, ours := parseCleanMarker(marker)
	switch {
	case fresh:
		return stopFresh
	case marked && ours && known && !h.Running && h.Starts == starts:
		return stopClean
	case marked && !ours:
		return stopKafka
	case known && h.Running: // a start or a clean stop may have been interrupted beside our marker
		return stopCrash
	}
	return stopUnknown
}

// addEntry registers a file or directory that was found in the log directory.
func (d *Dir) addEntry(e fs.DirEntry) {
	name := e.Name()
	if name == ballastName {
		d.space.ballast = ballastHeld
	}
	link := vfs.IsLink(e)
	if !e.IsDir() && !link {
		d.lostEnds.addFile(name)
		d.lowered.addFile(name)
	} else if strings.HasSuffix(name, strayDirSuffix) {
		d.readKeptNote(name)
	}
	if strings.HasSuffix(name, deleteDirSuffix) && (e.IsDir() || link) {
		d.mu.trash = append(d.mu.trash, trash{name: name, unlink: func() error { return d.removePartitionDir(d.path(name)) }})
		return
	}
	if isMoveDir(name) && (e.IsDir() || link) {
		d.moveDirs = append(d.moveDirs, name)
	}
	_, _, ok := logstate.ParseDirName(name)
	if _, known := d.mu.records[logtable.KeyOf(name)]; ok && (e.IsDir() || link || known) {
		d.mu.partitionDirs[name] = e.IsDir()
	}
}

// Clean reports whether the previous stop was clean, or the directory was new. Then no log needs
// recovery.
func (d *Dir) Clean() bool { return d.how == stopFresh || d.how == stopClean || d.how == stopKafka }

// BrokerEpoch returns the argument of the last SetBrokerEpoch if each stop since then was clean, and
// otherwise -1. Unlike Clean, it remembers a crash after a tool or an interrupted start has closed
// the directory cleanly (KIP-966).
func (d *Dir) BrokerEpoch() int64 { return d.brokerEpoch.Load() }

// SetBrokerEpoch names the registration under which the directory takes records from now on.
func (d *Dir) SetBrokerEpoch(epoch int64) { d.brokerEpoch.Store(epoch) }

// TailLost reports whether unsynced records may be lost. That is so after a crash if the page cache
// did not survive, and after a failed sync.
func (d *Dir) TailLost() bool { return d.tailLost }

// JournalWasDamaged reports whether this start has found a damaged journal, or an earlier one that
// ended before MarkLossReported. Then even logs with Config.Durable may have lost flushed records.
func (d *Dir) JournalWasDamaged() bool { return d.journalDamaged }

// MarkLossReported notes durably that the cluster knows about the lost records (see TailLost).
// Until then every start reports the loss again, because a process may end before it has reported
// it. It blocks.
func (d *Dir) MarkLossReported() error {
	if d.closed.Load() {
		return ErrClosed
	}
	if err := d.saveLosses(); err != nil {
		return err
	}
	if !d.tailLost {
		return nil
	}
	if err := unlessFull(errors.Join(d.table.NoteLost(false), d.removeLossMark())); err != nil { // on a full disk the next start reports it again
		return d.fail(err)
	}
	return nil
}

// LossTold is the old name of MarkLossReported.
//
// Deprecated: Use MarkLossReported instead.
func (d *Dir) LossTold() error { return d.MarkLossReported() }
