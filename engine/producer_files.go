package engine

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
)

// producerFiles writes the producers of an open log to files, and knows which batches are newer
// than these files. An offset may have two files: Kafka's snapshot, and our own (the sidecar).
type producerFiles struct {
	files *partitionFiles
	mu    *sync.Mutex // Log.mu, which guards the fields unless their comment names another lock

	// snapshotAt is the offset in the name of the newest producers file. -1: there were no
	// producers; noSnapshot: there is no usable file.
	snapshotAt int64
	// producersNew is the base offset of the first batch whose producer state is not in that file.
	// MaxInt64: none.
	producersNew int64
	sinceCapture int64 // like producersNew, for the last copy of the producers that was made for writing
	capturedAt   int64 // end of the log at the time of that copy
	snapshotSize int   // size in bytes of the producers file
	unsaved      int64 // bytes appended since the producers were last written
	// beganEmpty means that neither a file nor the table had the producers before the first segment.
	beganEmpty bool
	// isProvisional means that a replay has skipped damage, so the producers are not written.
	isProvisional bool

	// Offsets in the names of the files on disk, ascending. Guarded by tableSlot.mu.
	snapshots, sidecars           []int64
	snapshotPruner, sidecarPruner pruner
}

// pruner finds the producer files whose offset is not the base offset of a segment. It remembers
// how far it has checked the list, so that the work of a roll does not grow with the log.
type pruner struct {
	checkedTo int64 // the files below this offset lay at base offsets
	// segment is the index of the segment with checkedTo. It changes when earlier ones are removed.
	segment int
}

// prune calls remove for each offset that begins no segment, and returns the list without those
// for which the result is true.
func (p *pruner) prune(offsets []int64, v *view, remove func(at int64) bool) []int64 {
	if v.find(p.checkedTo) != p.segment {
		p.checkedTo = 0
	}
	from, _ := slices.BinarySearch(offsets, p.checkedTo)
	kept := slices.DeleteFunc(offsets[from:], func(at int64) bool { return !v.hasBase(at) && remove(at) })
	for _, at := range kept {
		p.checkedTo = at
		if !v.hasBase(at) {
			break
		}
	}
	p.segment = v.find(p.checkedTo)
	return offsets[:from+len(kept)]
}

// load loads the producers from a file that is not newer than end. It returns the offset from which
// batches must be replayed to get the state at end. If through >= 0, the table says that the file
// snapshot has the state of the producers at through.
func (f *producerFiles) load(ps *logstate.Producers, ls listing, logStart, end, through, snapshot int64) (from int64, err error) {
	f.snapshots, f.sidecars = ls.snapshots, ls.sidecars
	// After a power cut the record may be older than a deletion of segments. The batches behind
	// through are then gone, and only a newer file knows their producers. Segments below the log
	// start count as gone, because nothing checks that they are still complete.
	kept, _ := slices.BinarySearch(ls.bases, logStart+1)
	first := ls.bases[max(kept-1, 0)]
	isNewer := func(offset int64) bool { return offset >= first && offset <= end }
	if through < first && (slices.ContainsFunc(ls.sidecars, isNewer) || slices.ContainsFunc(ls.snapshots, isNewer)) {
		through = -1
	}
	from, ok := f.loadNamed(ps, end, through, snapshot)
	if !ok {
		if from, err = f.loadNewest(ps, end, ls.bases[0]); err != nil {
			return 0, err
		}
		f.beganEmpty = from == ls.bases[0] && ps.Len() == 0
		switch {
		case slices.Contains(ls.sidecars, from):
			f.snapshotAt = from
		case ps.Len() > 0:
			f.snapshotAt = noSnapshot // the producers come from Kafka's file
		}
	}
	return from, nil
}

// loadNamed loads the producers file that the record in the table names. ok is false if the record
// or the file cannot be used.
func (f *producerFiles) loadNamed(ps *logstate.Producers, end, through, snapshot int64) (from int64, ok bool) {
	if through < 0 || through > end {
		return 0, false
	}
	if snapshot < 0 {
		f.snapshotAt = -1
		return through, true
	}
	list, size, err := f.readSidecar(snapshot)
	if err != nil {
		f.files.logWarn("producer state rebuilt", "offset", snapshot, "err", err)
		return 0, false
	}
	ps.Load(list)
	f.snapshotAt, f.snapshotSize = snapshot, size
	return through, true
}

func (f *producerFiles) readSidecar(offset int64) ([]logstate.Producer, int, error) {
	b, err := readFile(f.files.dir.fs, f.files.path(offsetName(offset, producersSuffix)))
	if err != nil {
		return nil, 0, err
	}
	at, list, err := logstate.ParseProducers(b)
	if err == nil && at != offset {
		err = logstate.ErrSnapshot
	}
	return list, len(b), err
}

// loadNewest loads the newest usable producers file that covers no offset above limit. It prefers
// our files to Kafka's. Without any file, the state is empty and the batches must be replayed from
// first. A lack of descriptors is an error, because the file may be intact and may have the only
// record of the producers of deleted segments.
func (f *producerFiles) loadNewest(ps *logstate.Producers, limit, first int64) (from int64, err error) {
	ps.Clear()
	offsets := slices.Concat(f.sidecars, f.snapshots)
	slices.Sort(offsets)
	offsets = slices.Compact(offsets)
	for _, offset := range slices.Backward(offsets) {
		if offset > limit || offset < first {
			continue
		}
		list, _, err := f.readSidecar(offset)
		// Kafka's file has only the last batch of each producer. After an error of the disk, an
		// earlier file and a replay are better.
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, logstate.ErrSnapshot) || (err != nil && offset == first && !vfs.LacksDescriptor(err)) {
			var b []byte
			if b, err = readFile(f.files.dir.fs, f.files.path(offsetName(offset, snapshotSuffix))); err == nil {
				list, err = logstate.ParseSnapshot(b)
			}
		}
		if err == nil {
			ps.Load(list)
			return offset, nil
		}
		if vfs.LacksDescriptor(err) {
			return 0, err
		}
		if !errors.Is(err, fs.ErrNotExist) {
			f.files.logWarn("producer snapshot ignored", "offset", offset, "err", err)
		}
	}
	return first, nil
}

// noteProducer stores that the batch at offset has changed the producers.
func (f *producerFiles) noteProducer(offset int64) {
	f.producersNew = min(f.producersNew, offset)
	f.sinceCapture = min(f.sinceCapture, offset)
}

// isDueLocked reports whether the file must be written again. A recovery replays the batches that
// are newer than the file. So it is due when there are many of them, or when retention has deleted
// the segment in which they begin. first is the base offset of the first segment.
func (f *producerFiles) isDueLocked(first int64) bool {
	return f.producersNew < first || (f.producersNew != math.MaxInt64 && f.unsaved >= int64(max(threshold.Count(noteBytes), 8*f.snapshotSize)))
}

// captureLocked copies the producers at the end of the log, to write them to a file. They
// are sorted when the file is written, so that appends need not wait for that.
func (f *producerFiles) captureLocked(ps *logstate.Producers, end int64) []logstate.Producer {
	f.capturedAt = end
	f.sinceCapture = math.MaxInt64
	f.unsaved = 0
	return ps.Copy()
}

// save writes our producers file for an offset. The caller holds slot.mu.
func (f *producerFiles) save(offset int64, list []logstate.Producer, v *view, sync bool) error {
	if f.isProvisional {
		return nil
	}
	if f.snapshotAt >= offset {
		return nil // a newer copy was written first
	}
	size := 0
	if len(list) > 0 {
		b := logstate.AppendProducers(nil, offset, logstate.SortByID(list))
		size = len(b)
		if err := replaceFile(f.files.dir.fs, f.files.path(offsetName(offset, producersSuffix)), b, sync); err != nil {
			f.mu.Lock()
			f.sinceCapture = f.producersNew
			f.mu.Unlock()
			return err
		}
		f.sidecars = insertOffset(f.sidecars, offset)
		// As Kafka does with its snapshots, keep the files at the base offsets of segments, for a
		// truncation. Also keep the last two, for a start, and each one beside a snapshot of Kafka,
		// which would otherwise be loaded in its place.
		lastTwo := f.sidecars[max(len(f.sidecars)-2, 0)]
		f.sidecars = f.sidecarPruner.prune(f.sidecars, v, func(at int64) bool {
			return at < lastTwo && !hasOffset(f.snapshots, at) && f.files.unlink(offsetName(at, producersSuffix)) == nil
		})
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.snapshotSize, f.producersNew = size, f.sinceCapture
	if f.capturedAt != offset {
		// The producers were copied again meanwhile, and sinceCapture begins at that later copy.
		f.producersNew = offset
	}
	f.snapshotAt = offset
	if size == 0 {
		f.snapshotAt = -1
	}
	return nil
}

// writeSnapshot writes Kafka's snapshot for an offset. As Kafka does, it keeps the snapshots at the
// base offsets of segments and the newest one. The caller holds slot.mu.
func (f *producerFiles) writeSnapshot(offset int64, list []logstate.Producer, v *view, sync bool) error {
	if f.isProvisional || (len(list) == 0 && len(f.snapshots) == 0) {
		return nil // Kafka creates a snapshot itself if there is none
	}
	content := logstate.AppendSnapshot(nil, logstate.SortByID(list))
	if err := replaceFile(f.files.dir.fs, f.files.path(offsetName(offset, snapshotSuffix)), content, sync); err != nil {
		return err
	}
	f.snapshots = insertOffset(f.snapshots, offset)
	f.snapshots = f.snapshotPruner.prune(f.snapshots, v, func(at int64) bool {
		return at < offset && f.files.unlink(offsetName(at, snapshotSuffix)) == nil
	})
	return nil
}

// dropOutside deletes the producer files for offsets outside the range from from to to, inclusive,
// and reports whether there were any. A file above the end of the log that could not be deleted
// would count again when the log has grown, with other producers. The caller holds slot.mu.
func (f *producerFiles) dropOutside(from, to int64) (dropped bool, err error) {
	outside := func(suffix string) func(int64) bool {
		return func(at int64) bool {
			// Our file stays as long as Kafka's, which would otherwise be loaded in its place.
			if (at >= from && at <= to) || (suffix == producersSuffix && hasOffset(f.snapshots, at)) {
				return false
			}
			failure := f.files.unlink(offsetName(at, suffix))
			err, dropped = cmp.Or(err, failure), true
			return failure == nil
		}
	}
	f.snapshots = slices.DeleteFunc(slices.Clone(f.snapshots), outside(snapshotSuffix))
	f.sidecars = slices.DeleteFunc(slices.Clone(f.sidecars), outside(producersSuffix))
	if f.snapshotAt >= 0 && !slices.Contains(f.sidecars, f.snapshotAt) {
		f.snapshotAt = noSnapshot
	}
	return dropped, err
}

// noSnapshot means that no usable file of ours holds the state of the producers. -1 means that
// there are no producers.
const noSnapshot = -2

func insertOffset(list []int64, offset int64) []int64 {
	i, found := slices.BinarySearch(list, offset)
	if found {
		return list
	}
	return slices.Insert(list, i, offset)
}

// hasOffset reports whether an ascending list has an offset.
func hasOffset(list []int64, offset int64) bool {
	_, found := slices.BinarySearch(list, offset)
	return found
}
