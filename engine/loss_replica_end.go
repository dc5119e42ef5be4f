package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/wire"
)

// A replica may start without records that it has acknowledged, because its partition directory was
// removed or the journal is damaged. It must not win a leader election then, but a second start would
// see only a short, intact log. So an empty marker file remembers the lost end until the replica is
// in sync again. A second kind of marker remembers a high watermark that a recovery has lowered.

// The name of a marker has the partition, the last high watermark, and the topic ID.
const (
	lostEndFormat = "millrace-lost-end-%d-%d-%s"
	loweredFormat = "millrace-lowered-%d-%d-%s"
)

type replicaID struct {
	topic     wire.UUID
	partition int32
}

// endMarkers has the markers of one kind in a log directory. Its lock is a leaf.
type endMarkers struct {
	format      string
	hasAny      atomic.Bool
	mu          sync.Mutex
	committedTo map[replicaID]int64
}

func (e *endMarkers) name(id replicaID, committedTo int64) string {
	return fmt.Sprintf(e.format, id.partition, committedTo, id.topic)
}

func (pf *partitionFiles) replicaID() replicaID { return replicaID{pf.id, pf.partition} }

// add returns false if the replica has a marker already.
func (e *endMarkers) add(id replicaID, committedTo int64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, found := e.committedTo[id]; found {
		return false
	}
	if e.committedTo == nil {
		e.committedTo = map[replicaID]int64{}
	}
	e.committedTo[id] = committedTo
	e.hasAny.Store(true)
	return true
}

// addFile registers a file of the log directory, if it is a marker.
func (e *endMarkers) addFile(name string) {
	var id replicaID
	var committedTo int64
	var topic string
	_, err := fmt.Sscanf(name, e.format, &id.partition, &committedTo, &topic)
	if err == nil {
		id.topic, err = wire.ParseUUID(topic)
	}
	if err == nil && name == e.name(id, committedTo) {
		e.add(id, committedTo)
	}
}

func (e *endMarkers) get(id replicaID) (committedTo int64, found bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	committedTo, found = e.committedTo[id]
	return committedTo, found
}

// take removes a marker from memory. It returns an empty name if the replica has none.
func (e *endMarkers) take(id replicaID) (committedTo int64, name string) {
	if !e.hasAny.Load() {
		return 0, ""
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	committedTo, found := e.committedTo[id]
	if !found {
		return 0, ""
	}
	delete(e.committedTo, id)
	e.hasAny.Store(len(e.committedTo) > 0)
	return committedTo, e.name(id, committedTo)
}

// mark creates a marker, which is durable after the next sync of the log directory. On a full disk
// only this process knows of the loss.
func (pf *partitionFiles) mark(e *endMarkers, committedTo int64) error {
	d := pf.dir
	if pf.id.IsZero() || pf.topic == metadataTopic || pf.config.Load().Alone || !e.add(pf.replicaID(), committedTo) {
		return nil
	}
	f, err := d.fs.OpenFile(d.path(e.name(pf.replicaID(), committedTo)), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return unlessFull(err)
	}
	return f.Close()
}

func (pf *partitionFiles) markLostEnd(committedTo int64) error {
	return pf.mark(&pf.dir.lostEnds, committedTo)
}

// markRemovedDir durably creates the marker for a log that has the record r in the table, but no
// partition directory. If the log had no durable records, only its high watermark is kept.
func (pf *partitionFiles) markRemovedDir(r *logtable.Record) error {
	wasEmpty := pf.dir.isExact(r) && r.Written == 0
	neverSynced := r.Durable == 0 && pf.dir.tailLost // a power cut may take such a directory
	switch {
	case r.ID != pf.id || wasEmpty || (neverSynced && r.HighWatermark == 0):
		return nil
	case neverSynced:
		return pf.markLowered(r.HighWatermark)
	}
	return pf.markLostEndDurably(r.HighWatermark)
}

func (pf *partitionFiles) markLostEndDurably(committedTo int64) error {
	if err := pf.markLostEnd(committedTo); err != nil {
		return err
	}
	return unlessFull(pf.dir.fs.SyncDir(pf.dir.o.Path))
}

// removeMarkers durably removes the files whose names endMarkers.take has returned.
func (d *Dir) removeMarkers(names ...string) {
	for _, name := range names {
		if name == "" {
			continue
		}
		err := d.fs.Remove(d.path(name))
		if err == nil {
			err = d.fs.SyncDir(d.o.Path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			_ = d.failUnlessFull(err) // each call on a log returns the error
		}
	}
}

// LostEnd reports whether a log with other replicas may lack records that it has acknowledged.
// committedTo is the last high watermark that it stored before the loss. It does no file work.
func (l *Log) LostEnd() (committedTo int64, lost bool) {
	return l.files.dir.lostEnds.get(l.files.replicaID())
}

// lowerHighWatermark limits the stored high watermark to the end of a log that is being opened. It
// would otherwise cover the records that a later leader puts at the lost offsets. The old value
// proves that the log is short, so a marker keeps it. The caller holds slot.mu, and writes the
// slot.
func (l *Log) lowerHighWatermark(end int64) (lowered bool, err error) {
	stored := l.offsets.highWatermark.Load()
	if stored <= end {
		return false, nil
	}
	if err := l.files.markLowered(stored); err != nil {
		return false, err
	}
	l.offsets.highWatermark.Store(end)
	l.slot.record.HighWatermark = end
	return true, nil
}

// markLowered durably creates the marker for a high watermark, or replaces one with a lower value.
func (pf *partitionFiles) markLowered(highWatermark int64) error {
	d, replaced := pf.dir, ""
	if earlier, _ := d.lowered.get(pf.replicaID()); earlier < highWatermark {
		_, replaced = d.lowered.take(pf.replicaID())
	}
	err := pf.mark(&d.lowered, highWatermark)
	if _, found := d.lowered.get(pf.replicaID()); err != nil || !found {
		return err
	}
	if err := d.fs.SyncDir(d.o.Path); err != nil {
		return unlessFull(err)
	}
	d.removeMarkers(replaced)
	return nil
}

// LoweredFrom returns the high watermark that a log with other replicas had stored before a crash,
// if a recovery has found fewer records, and otherwise 0. The missing records were committed, but
// they were not flushed here, or the disk has lost them. The result survives restarts.
func (l *Log) LoweredFrom() int64 {
	highWatermark, _ := l.files.dir.lowered.get(l.files.replicaID())
	return highWatermark
}

// ClearLostEnd is ClearLostEndAfter for a log that has got no records in place of lost ones.
func (l *Log) ClearLostEnd() { l.ClearLostEndAfter(math.MaxInt32) }

// ClearLostEndAfter ends the states of LostEnd and LoweredFrom, because the replica is in sync. The
// missing records had at most the given leader epoch. If the log still lacks them, or has records
// of later epochs at their offsets, they are lost for good, and Losses returns them from now on.
// Without Config.Durable that applies only to LostEnd, because a power cut may then take committed
// records. It does not block.
func (l *Log) ClearLostEndAfter(leaderEpoch int32) {
	pf, d := &l.files, l.files.dir
	committedTo, lostName := d.lostEnds.take(pf.replicaID())
	loweredFrom, loweredName := d.lowered.take(pf.replicaID())
	if lostName == "" && loweredName == "" {
		return
	}
	if pf.config.Load().Durable {
		committedTo = max(committedTo, loweredFrom)
	}
	end := l.LogEnd()
	if _, electedEnd, err := l.EpochEnd(leaderEpoch); err == nil && electedEnd >= 0 {
		end = electedEnd
	}
	if end < committedTo {
		pf.noteLoss(Loss{From: end, To: committedTo})
		pf.logError("the partition continues without committed records, and new records get their offsets", "from", end, "to", committedTo-1,
			"remedy", "run millrace cluster accept-loss")
	}
	d.o.Go(func() {
		if !d.closed.Load() && d.saveLosses() == nil {
			d.removeMarkers(lostName, loweredName)
		}
	})
}
