package engine

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/storage/logstate"
)

// loadNamed loads the producers file that the record in the table names. ok is false if the record
// or the file cannot be used.
func (l *Log) loadNamed(o *opened, end, through, snapshot int64) (from int64, ok bool) {
	if through < 0 || through > end {
		return 0, false
	}
	if snapshot < 0 {
		o.snapshotAt = -1
		return through, true
	}
	list, size, err := l.readSidecar(snapshot)
	if err != nil {
		l.files.logWarn("producer state rebuilt", "offset", snapshot, "err", err)
		return 0, false
	}
	o.producers.Load(list)
	o.snapshotAt, o.snapshotSize = snapshot, size
	return through, true
}

func (l *Log) readSidecar(offset int64) ([]logstate.Producer, int, error) {
	b, err := readFile(l.files.dir.fs, l.files.path(offsetName(offset, producersSuffix)))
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
// first.
func (l *Log) loadNewest(ps *logstate.Producers, ls listing, limit, first int64) (from int64) {
	ps.Clear()
	offsets := slices.Concat(ls.sidecars, ls.snapshots)
	slices.Sort(offsets)
	offsets = slices.Compact(offsets)
	for i := len(offsets) - 1; i >= 0; i-- {
		offset := offsets[i]
		if offset > limit || offset < first {
			continue
		}
		list, _, err := l.readSidecar(offset)
		// Kafka's file has only the last batch of each producer. After an error of the disk, an
		// earlier file and a replay are better.
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, logstate.ErrSnapshot) || err != nil && offset == first {
			var b []byte
			if b, err = readFile(l.files.dir.fs, l.files.path(offsetName(offset, snapshotSuffix))); err == nil {
				list, err = logstate.ParseSnapshot(b)
			}
		}
		if err == nil {
			ps.Load(list)
			return offset
		}
		if !errors.Is(err, fs.ErrNotExist) {
			l.files.logWarn("producer snapshot ignored", "offset", offset, "err", err)
		}
	}
	return first
}

// noteProducer stores that the batch at offset has changed the producers.
func (o *opened) noteProducer(offset int64) {
	o.producersNew = min(o.producersNew, offset)
	o.sinceCapture = min(o.sinceCapture, offset)
}

// captureLocked copies the producers at the end of the log, to write them to a file.
func (o *opened) captureLocked(end int64) []logstate.Producer {
	o.capturedAt, o.sinceCapture, o.unsaved = end, math.MaxInt64, 0
	return o.producers.Sorted()
}

// saveProducers writes our producers file for an offset. The caller holds slot.mu.
func (l *Log) saveProducers(o *opened, offset int64, list []logstate.Producer, bases []int64, sync bool) error {
	if o.snapshotAt >= offset {
		return nil // a newer copy was written first
	}
	size := 0
	if len(list) > 0 {
		b := logstate.AppendProducers(nil, offset, list)
		size = len(b)
		if err := replaceFile(l.files.dir.fs, l.files.path(offsetName(offset, producersSuffix)), b, sync); err != nil {
			l.mu.Lock()
			o.sinceCapture = o.producersNew
			l.mu.Unlock()
			return err
		}
		o.sidecars = insertOffset(o.sidecars, offset)
		// As Kafka does with its snapshots, keep the files at the base offsets of segments, for a
		// truncation. Also keep the last two, for a start, and each one beside a snapshot of Kafka,
		// which would otherwise be loaded in its place.
		for i := len(o.sidecars) - 3; i >= 0; i-- {
			at := o.sidecars[i]
			if !slices.Contains(bases, at) && !slices.Contains(o.snapshots, at) && l.files.unlink(offsetName(at, producersSuffix)) == nil {
				o.sidecars = slices.Delete(o.sidecars, i, i+1)
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o.snapshotSize, o.producersNew = size, o.sinceCapture
	if o.capturedAt != offset {
		// The producers were copied again meanwhile, and sinceCapture begins at that later copy.
		o.producersNew = offset
	}
	if o.snapshotAt = offset; size == 0 {
		o.snapshotAt = -1
	}
	return nil
}

// writeSnapshot writes Kafka's snapshot for an offset. As Kafka does, it keeps the snapshots at the
// base offsets of segments and the newest one. The caller holds slot.mu.
func (l *Log) writeSnapshot(o *opened, offset int64, list []logstate.Producer, bases []int64, sync bool) error {
	if len(list) == 0 && len(o.snapshots) == 0 {
		return nil // Kafka creates a snapshot itself if there is none
	}
	if err := replaceFile(l.files.dir.fs, l.files.path(offsetName(offset, snapshotSuffix)), logstate.AppendSnapshot(nil, list), sync); err != nil {
		return err
	}
	o.snapshots = insertOffset(o.snapshots, offset)
	o.snapshots = slices.DeleteFunc(o.snapshots, func(at int64) bool {
		return at < offset && !slices.Contains(bases, at) && l.files.unlink(offsetName(at, snapshotSuffix)) == nil
	})
	return nil
}

// dropState deletes the producer files for offsets outside the range from from to to, inclusive,
// and reports whether there were any. A file above the end of the log that could not be deleted
// would count again when the log has grown, with other producers. The caller holds slot.mu.
func (l *Log) dropState(o *opened, from, to int64) (dropped bool, err error) {
	outside := func(suffix string) func(int64) bool {
		return func(at int64) bool {
			// Our file stays as long as Kafka's, which would otherwise be loaded in its place.
			if at >= from && at <= to || suffix == producersSuffix && slices.Contains(o.snapshots, at) {
				return false
			}
			failure := l.files.unlink(offsetName(at, suffix))
			err, dropped = cmp.Or(err, failure), true
			return failure == nil
		}
	}
	o.snapshots = slices.DeleteFunc(slices.Clone(o.snapshots), outside(snapshotSuffix))
	o.sidecars = slices.DeleteFunc(slices.Clone(o.sidecars), outside(producersSuffix))
	if o.snapshotAt >= 0 && !slices.Contains(o.sidecars, o.snapshotAt) {
		o.snapshotAt = noSnapshot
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
	return slices.Insert(slices.Clone(list), i, offset)
}
