package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
)

// Folder describes a partition directory on disk, and the marks that its log directory has for it.
// It is for tools that read the files without a broker. Nothing is locked, opened for writing, or
// repaired.
type Folder struct {
	Path      string
	Name      string // name of the directory, such as orders-0
	Topic     string // "" if the name is not that of a partition, for example for a copy
	Partition int32
	ID        wire.UUID // ID of the topic; zero if the directory does not know it

	Bases     []int64 // base offsets of the segments, ascending
	Snapshots []int64 // offsets in the names of Kafka's producer snapshots
	Sidecars  []int64 // offsets in the names of our producer files
	Txns      []int64 // base offsets of the segments with a transaction index

	Bytes    int64 // size of the log files, with space that was allocated ahead
	LogStart int64 // first readable offset
	// StartIsExact means that no retention can have passed LogStart. Segments from there on that
	// are missing were removed by another program.
	StartIsExact bool
	// Durable is the offset below which every record was on the disk. If such records are missing,
	// they are lost. 0: unknown.
	Durable int64
	// FlushedTo is the end of the log's records in the journal, which were durable, too. It is 0
	// unless Look was given the file system that WithJournal returns.
	FlushedTo int64
	// HighWatermark is the high watermark in the table of logs. A broker limits it to durable
	// records if the log has no other replicas.
	HighWatermark int64
	// EndedBelow means that all transactions which begin below it have ended below Durable. 0:
	// unknown.
	EndedBelow int64
	// Unclean means that the log was open when its broker crashed, or is open now. Its transaction
	// indexes may lag behind the batches from Durable on, and the next start completes them.
	Unclean bool
	// HasTable means that the log directory has a table of logs that is as new as the logs. Without
	// one, as in Kafka's directories and in partial copies, Durable may be far too low.
	HasTable bool
	// LostCache means that the page cache may not have survived since the log was open, so any
	// unsynced part of its files may be missing.
	LostCache bool
	Holes     bool  // the log may have gaps, because it was compacted
	Err       error // why the partition directory cannot be read, or nil
	// MarksErr is the reason why a file with the marks of the log cannot be read, or nil. LogStart
	// and Durable may then be too low.
	MarksErr error
	// Swapping means that a crash has interrupted a compaction. The next start of a broker
	// completes it. Until then segments may be missing.
	Swapping bool
}

// ErrNoLogs means that the path is neither a partition directory nor a log directory.
var ErrNoLogs = errors.New("no partition logs found")

// Look lists the partitions of a log directory, ordered by name. If path is a partition directory,
// it returns only that one. It reads log directories of Kafka and of Millrace. bootID identifies
// the running operating system, as in DirOptions.
func Look(fsys vfs.FS, path, bootID string) ([]Folder, error) {
	fsys, path = vfs.OrOS(fsys), filepath.Clean(path)
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return nil, err
	}
	if f := listPartitionDir(path, entries); (len(f.Bases) > 0 && !hasPartitions(entries)) || isPartitionOfLogDir(fsys, path) {
		f.Topic, f.Partition, _ = logstate.ParseDirName(f.Name)
		readMarks(fsys, filepath.Dir(path), bootID).tell(&f)
		return []Folder{f}, nil
	}
	var list []Folder
	m := readMarks(fsys, path, bootID)
	for _, e := range entries {
		topic, partition, ok := logstate.ParseDirName(e.Name())
		if _, known := m.records[logtable.KeyOf(e.Name())]; !ok || (!e.IsDir() && !vfs.IsLink(e) && !known) {
			continue // only the name of this file looks like a partition
		}
		inside, err := fsys.ReadDir(filepath.Join(path, e.Name()))
		f := listPartitionDir(filepath.Join(path, e.Name()), inside)
		f.Err = err
		f.Topic, f.Partition = topic, partition
		m.tell(&f)
		list = append(list, f)
	}
	if !slices.ContainsFunc(list, func(f Folder) bool { return len(f.Bases) > 0 || f.Err != nil }) &&
		!slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == metaName }) {
		return nil, fmt.Errorf("%s: %w", path, ErrNoLogs)
	}
	return list, nil
}

// hasPartitions reports whether these are the entries of a log directory with partitions. A segment
// that was copied there does not make it a partition directory.
func hasPartitions(entries []fs.DirEntry) bool {
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == metaName }) &&
		slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
			_, _, ok := logstate.ParseDirName(e.Name())
			return ok
		})
}

// RemovedFolders returns the partitions that had records in a log directory of Millrace, and whose
// partition directories another program has removed. Their names come from the last offset
// checkpoint. A broker may be using the log directory. bootID is that of Look.
func RemovedFolders(fsys vfs.FS, path, bootID string) (list []Folder, err error) {
	fsys = vfs.OrOS(fsys)
	before := readMarks(fsys, path, bootID)
	if !before.ours {
		return nil, nil
	}
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return nil, err
	}
	// A deletion or a move renames the partition directory before it frees the slot.
	present := map[string]bool{}
	for _, e := range entries {
		present[e.Name()], present[strings.TrimSuffix(e.Name(), filepath.Ext(e.Name()))] = true, true
	}
	after := readMarks(fsys, path, bootID)
	for _, name := range slices.Sorted(maps.Keys(before.kafka.recoveryPoints)) {
		_, had := before.records[logtable.KeyOf(name)]
		if _, has := after.records[logtable.KeyOf(name)]; present[name] || !had || !has {
			continue
		}
		f := Folder{Path: filepath.Join(path, name), Name: name}
		f.Topic, f.Partition, _ = logstate.ParseDirName(name)
		after.tell(&f)
		if f.Durable > f.LogStart {
			list = append(list, f)
		}
	}
	return list, nil
}

// Resolve returns the path of a log directory or of a partition directory without symbolic links,
// so that its parent directory is the one with the marks of the partition. If a link in a log
// directory replaces a partition directory, it is kept, because the marks and the lock are in that
// log directory.
func Resolve(fsys vfs.FS, path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	above, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return "", err
	}
	if partitionDir := filepath.Join(above, filepath.Base(path)); isPartitionOfLogDir(vfs.OrOS(fsys), partitionDir) {
		return partitionDir, nil
	}
	return filepath.EvalSymlinks(path)
}

// isPartitionOfLogDir reports whether path has the name of a partition and lies in a log directory.
func isPartitionOfLogDir(fsys vfs.FS, path string) bool {
	if _, _, ok := logstate.ParseDirName(filepath.Base(path)); !ok {
		return false
	}
	_, err := fsys.Stat(filepath.Join(filepath.Dir(path), metaName))
	return err == nil
}

// listPartitionDir lists the files in a partition directory.
func listPartitionDir(path string, entries []fs.DirEntry) Folder {
	f := Folder{Path: path, Name: filepath.Base(path)}
	for _, e := range entries {
		f.Swapping = f.Swapping || strings.HasSuffix(e.Name(), logSuffix+swapSuffix)
		for _, of := range []struct {
			suffix string
			list   *[]int64
		}{{logSuffix, &f.Bases}, {snapshotSuffix, &f.Snapshots}, {producersSuffix, &f.Sidecars}, {txnIndexSuffix, &f.Txns}} {
			if offset, ok := parseOffsetName(e.Name(), of.suffix); ok && !e.IsDir() {
				// The names have 20 digits, so they are in the order of the offsets.
				*of.list = append(*of.list, offset)
				if info, err := e.Info(); err == nil && of.suffix == logSuffix {
					f.Bytes += info.Size()
				}
			}
		}
	}
	return f
}

// marks holds the marks of a log directory for its logs. Marks that cannot be read are missing.
type marks struct {
	ours         bool  // the table of logs is as new as the logs
	unclean      bool  // the directory has no marker of a clean stop
	stopped      bool  // the last stop was a clean one of Millrace
	err          error // error of the first file that exists and cannot be read
	records      map[uint64]logtable.Found
	boot         uint32
	kafka        kafkaCheckpoints
	cleaned      logstate.OffsetCheckpoint
	files        vfs.FS
	hasManifests bool // the manifests count
}

func readMarks(fsys vfs.FS, path, bootID string) marks {
	m := marks{boot: logtable.BootTag(bootID), files: fsys}
	read := func(name string) []byte {
		b, err := readFile(fsys, filepath.Join(path, name))
		if m.err == nil && (errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EIO) || errors.Is(err, vfs.ErrNoTarget)) {
			m.err = err
		}
		return b
	}
	for _, f := range m.kafka.files() {
		*f.c, _ = logstate.ParseOffsetCheckpoint(read(f.name))
	}
	m.cleaned, _ = logstate.ParseOffsetCheckpoint(read(cleanerOffsetsName))
	meta, err := parseMetaProperties(read(metaName))
	if err != nil {
		return m
	}
	marker, err := readFile(fsys, filepath.Join(path, cleanName))
	m.unclean = err != nil
	if errors.Is(err, fs.ErrPermission) {
		m.err = err
	}
	h, records, _, known := logtable.Parse(read(tableName))
	how := howItStopped(false, err == nil, marker, h, known && h.DirectoryID == meta.directoryID)
	m.hasManifests = !wasUsedByOthers(how, h)
	m.stopped = how == stopClean
	m.ours, m.records = how == stopClean || how == stopCrash, records
	entries, _ := fsys.ReadDir(path) // without them the mount differs, or there are no links
	if mount := mountOf(fsys, path, entries); mount != 0 && h.Mount != 0 && mount != h.Mount {
		m.boot = 0 // the page cache is gone
	}
	return m
}

// tell copies the marks of a partition directory into f.
func (m marks) tell(f *Folder) {
	defer m.tellStart(f)
	_, cleaned := m.cleaned[f.Name]
	f.Holes = cleaned || f.Swapping
	f.Unclean, f.MarksErr = m.unclean, m.err
	f.HasTable, f.LostCache = m.ours, m.unclean
	for j, ok := m.files.(*journaled); ok; j, ok = j.FS.(*journaled) {
		f.FlushedTo = max(f.FlushedTo, j.ends[f.Path])
	}
	if r, ok := m.records[logtable.KeyOf(f.Name)]; ok && m.ours {
		f.ID = r.ID
		f.LogStart = r.LogStart
		f.Durable, f.HighWatermark = r.Durable, r.HighWatermark
		f.Holes = f.Holes || r.HasOffsetGaps
		if r.Boot != 0 && r.Boot == m.boot { // the page cache still has the written records
			f.Durable = r.Written
		}
		// A clean stop leaves no producers file if the replay of the producers has skipped damage.
		if f.Durable == r.Written && (!r.Clean || r.Snapshot >= 0) {
			f.EndedBelow = min(r.Unstable, f.Durable)
		}
		// Retention writes the slot before it renames files, but a power cut may lose that write.
		f.StartIsExact = (m.stopped && r.Clean) || (r.Boot != 0 && r.Boot == m.boot)
		f.Unclean = !r.Clean || !f.StartIsExact    // it may also lose the note that the log was opened
		isAsClosed := r.Clean && f.Bytes == r.Size // a start then trusts its files
		f.LostCache = !f.StartIsExact && !isAsClosed
		return
	}
	f.LogStart, f.Durable = m.kafka.logStarts[f.Name], m.kafka.recoveryPoints[f.Name]
}

// tellStart applies the start in the manifest of a log.
func (m marks) tellStart(f *Folder) {
	if !m.hasManifests {
		return
	}
	b, _ := readFile(m.files, filepath.Join(f.Path, ManifestName)) // without the file, the other marks count
	if listed, ok := manifest.Parse(b); ok {
		f.LogStart, f.StartIsExact = max(f.LogStart, listed.Start), true
	}
}
