package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/wire"
)

// A replica may start without records that it has acknowledged, because its partition directory was
// removed or the journal is damaged. It must not win a leader election then, but a second start would
// see only a short, intact log. So an empty marker file remembers the lost end until the replica is
// in sync again.

// lostEndFormat is the name of a marker: the partition, the last high watermark, and the topic ID.
const lostEndFormat = "millrace-lost-end-%d-%d-%s"

type replicaID struct {
	topic     wire.UUID
	partition int32
}

// lostEnds has the markers of a log directory. Its lock is a leaf.
type lostEnds struct {
	hasAny      atomic.Bool
	mu          sync.Mutex
	committedTo map[replicaID]int64
	// lowered has the results of LoweredFrom. They have no marker, and so end with the process.
	lowered sync.Map // int64 by replicaID
}

func (id replicaID) markerName(committedTo int64) string {
	return fmt.Sprintf(lostEndFormat, id.partition, committedTo, id.topic)
}

func (pf *partitionFiles) replicaID() replicaID { return replicaID{pf.id, pf.partition} }

// add returns false if the replica has a marker already.
func (e *lostEnds) add(id replicaID, committedTo int64) bool {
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
func (e *lostEnds) addFile(name string) {
	var id replicaID
	var committedTo int64
	var topic string
	_, err := fmt.Sscanf(name, lostEndFormat, &id.partition, &committedTo, &topic)
	if err == nil {
		id.topic, err = wire.ParseUUID(topic)
	}
	if err == nil && name == id.markerName(committedTo) {
		e.add(id, committedTo)
	}
}

// take removes a marker from memory.
func (e *lostEnds) take(id replicaID) (committedTo int64, found bool) {
	if !e.hasAny.Load() {
		return 0, false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	committedTo, found = e.committedTo[id]
	delete(e.committedTo, id)
	e.hasAny.Store(len(e.committedTo) > 0)
	return committedTo, found
}

// markLostEnd creates the marker, which is durable after the next sync of the log directory. On a
// full disk only this process knows of the loss.
func (pf *partitionFiles) markLostEnd(committedTo int64) error {
	d := pf.dir
	if pf.id.IsZero() || pf.topic == metadataTopic || pf.config.Load().Alone || !d.lostEnds.add(pf.replicaID(), committedTo) {
		return nil
	}
	f, err := d.fs.OpenFile(d.path(pf.replicaID().markerName(committedTo)), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return unlessFull(err)
	}
	return f.Close()
}

// markRemovedDir durably creates the marker for a log that has the record r in the table, but no
// partition directory, unless the log had no durable records.
func (pf *partitionFiles) markRemovedDir(r *logtable.Record) error {
	wasEmpty := pf.dir.isExact(r) && r.Written == 0
	neverSynced := r.Durable == 0 && pf.dir.tailLost // a power cut may take such a directory
	if r.ID != pf.id || wasEmpty || neverSynced {
		return nil
	}
	return pf.markLostEndDurably(r.HighWatermark)
}

func (pf *partitionFiles) markLostEndDurably(committedTo int64) error {
	if err := pf.markLostEnd(committedTo); err != nil {
		return err
	}
	return unlessFull(pf.dir.fs.SyncDir(pf.dir.o.Path))
}

// removeLostEndMarker durably removes a marker that lostEnds.take has returned.
func (pf *partitionFiles) removeLostEndMarker(committedTo int64) {
	d := pf.dir
	err := d.fs.Remove(d.path(pf.replicaID().markerName(committedTo)))
	if err == nil {
		err = d.fs.SyncDir(d.o.Path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		_ = d.failUnlessFull(err) // each call on a log returns the error
	}
}

// LostEnd reports whether a log with other replicas may lack records that it has acknowledged.
// committedTo is the last high watermark that it stored before the loss. It does no file work.
func (l *Log) LostEnd() (committedTo int64, lost bool) {
	e := &l.files.dir.lostEnds
	e.mu.Lock()
	defer e.mu.Unlock()
	committedTo, lost = e.committedTo[l.files.replicaID()]
	return committedTo, lost
}

// lowerHighWatermark limits the stored high watermark to the end of a log that is being opened. It
// may be ahead of the log's own flush, and would otherwise cover the records that a later leader
// puts at the lost offsets. The caller holds slot.mu, and writes the slot.
func (l *Log) lowerHighWatermark(end int64) (lowered bool) {
	stored := l.offsets.highWatermark.Load()
	if stored <= end {
		return false
	}
	l.offsets.highWatermark.Store(end)
	l.slot.record.HighWatermark = end
	l.files.dir.lostEnds.lowered.Store(l.files.replicaID(), stored)
	return true
}

// LoweredFrom returns the high watermark that the log had stored before a crash, if the recovery has
// found fewer records, and otherwise 0. The missing records were committed, but not flushed here.
func (l *Log) LoweredFrom() int64 {
	stored, _ := l.files.dir.lostEnds.lowered.Load(l.files.replicaID())
	highWatermark, _ := stored.(int64)
	return highWatermark
}

// ClearLostEnd ends the states of LostEnd and LoweredFrom, because the replica is in sync. If a log
// with a lost end still lacks committed records, they are lost for good, and Losses returns them from
// now on. It does not block.
func (l *Log) ClearLostEnd() {
	pf := &l.files
	pf.dir.lostEnds.lowered.Delete(pf.replicaID())
	committedTo, found := pf.dir.lostEnds.take(pf.replicaID())
	if !found {
		return
	}
	if end := l.LogEnd(); end < committedTo {
		pf.noteLoss(Loss{From: end, To: committedTo})
		pf.logError("the partition continues without committed records, and new records get their offsets", "from", end, "to", committedTo-1,
			"remedy", "run millrace cluster accept-loss")
	}
	pf.dir.o.Go(func() {
		if !pf.dir.closed.Load() && pf.dir.saveLosses() == nil {
			pf.removeLostEndMarker(committedTo)
		}
	})
}
