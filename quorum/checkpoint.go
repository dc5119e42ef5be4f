package quorum

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// snapshot returns the present image with its position in the log.
func (v *voter) snapshot() (snapshot, error) {
	term, err := v.disk.Term(v.applied)
	return snapshot{next: int64(v.applied), term: term, image: v.image}, err
}

// raftSnapshot returns the snapshot for a voter that needs entries which the log no longer has.
func (v *voter) raftSnapshot() (*raftpb.Snapshot, error) {
	s, err := v.snapshot()
	if err != nil {
		return nil, err
	}
	return &raftpb.Snapshot{Data: s.append(nil), Metadata: &raftpb.SnapshotMetadata{
		ConfState: v.disk.state(), Index: new(v.applied), Term: new(s.term),
	}}, nil
}

// snapshotDue returns the snapshot to be written if enough records have been applied since the last
// one. If the image is larger than the limits, it waits until as many bytes of log have been
// applied. So snapshots never cost more than they save. The caller writes the snapshot, on any
// goroutine, and passes the result to snapshotWritten.
func (v *voter) snapshotDue() (s snapshot, due bool) {
	due = v.since.bytes >= max(v.o.SnapshotBytes, v.snapshotBytes) || (v.since.records >= v.o.SnapshotRecords && v.since.bytes >= v.snapshotBytes)
	if !due || v.snapshotting || v.dead != nil || v.disk.backlog != nil {
		return s, false
	}
	s, err := v.snapshot()
	if err != nil {
		v.die(err)
		return s, false
	}
	v.since.bytes = 0
	v.since.records = 0
	v.snapshotting = true
	return s, true
}

// snapshotResult is the result of writing a snapshot.
type snapshotResult struct {
	size   int64
	oldest snapshotName
	err    error
}

// snapshotWritten deletes the beginning of the log that two snapshots replace. A failed snapshot
// only makes the next replay longer.
func (v *voter) snapshotWritten(r snapshotResult) {
	v.snapshotting = false
	if r.err != nil {
		v.o.Log.Error("no snapshot of the metadata could be written; the log is kept instead", "err", r.err)
		return
	}
	v.snapshotBytes = r.size
	if v.dead != nil {
		return
	}
	if err := v.disk.cut(r.oldest, v.o.Now()); err != nil {
		v.o.Log.Error("the beginning of the metadata log could not be deleted", "err", err)
	}
}

// install replaces the log and the image by a snapshot from the leader.
func (v *voter) install(rd *raft.Ready) error {
	if raft.IsEmptySnap(rd.Snapshot) {
		return nil
	}
	s, err := decodeSnapshot(rd.Snapshot.GetData())
	if err == nil && (uint64(s.next) != rd.Snapshot.GetMetadata().GetIndex() || s.term != rd.Snapshot.GetMetadata().GetTerm()) {
		err = fmt.Errorf("the leader's snapshot at index %d is that of index %d", rd.Snapshot.GetMetadata().GetIndex(), s.next)
	}
	if err == nil {
		err = v.drain()
	}
	if err != nil {
		return err
	}
	size, err := v.disk.install(s)
	if err != nil {
		return err
	}
	rd.Snapshot = nil // do not install it again if a later step fails
	old := v.image
	v.image = s.image
	v.applied = uint64(s.next)
	v.snapshotBytes = size
	v.since.bytes = 0
	v.since.records = 0
	v.hashPoint = hashPoint{}
	v.hashDue = false
	v.publish(old)
	return nil
}
