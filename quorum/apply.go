package quorum

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
	"go.etcd.io/raft/v3/raftpb"
)

// hashPoint is the image after an entry at which the voters compare their hashes.
type hashPoint struct {
	index uint64
	// hash returns the hash of the image. The first call computes it, which takes tens of ms for a large
	// cluster, and other calls wait for that.
	hash func() uint64
	// computing is true while that first call runs in the background.
	computing *atomic.Bool
}

func newHashPoint(index uint64, im *meta.Image) hashPoint {
	return hashPoint{index, sync.OnceValue(im.Hash), new(atomic.Bool)}
}

func (p hashPoint) isComputing() bool { return p.computing != nil && p.computing.Load() }

// beginHash computes the hash of the hash point in the background, so that decisions need not wait
// for it.
func (v *voter) beginHash() {
	if v.runBackground == nil {
		return
	}
	p := v.hashPoint
	p.computing.Store(true)
	v.runBackground(func() {
		p.hash()
		p.computing.Store(false)
	})
}

// canStateHash reports whether the leader has a hash that it has not written yet.
func (v *voter) canStateHash() bool { return v.hashDue && !v.hashPoint.isComputing() }

// hashEvery is the number of entries between two hashes that the leader writes to the log.
const hashEvery = 1024

// publish makes the present image visible to other goroutines, and calls OnImage if it is a new
// one.
func (v *voter) publish(old *meta.Image) {
	if !v.image.SameNodes(old) {
		v.noteMembers()
	}
	v.status.set(v)
	if v.image != old {
		v.o.OnImage(old, v.image)
	}
}

// apply applies one committed entry.
func (v *voter) apply(e *raftpb.Entry) error {
	v.applied = e.GetIndex()
	bytes, records := len(e.GetData()), 1
	var change *raftpb.ConfChange
	var changes []meta.Record
	if e.GetType() == raftpb.EntryConfChange {
		var err error
		if change, changes, err = decodeChange(e.GetData()); err != nil {
			return err
		}
	}
	if d, ok := v.ownDecision(e); ok {
		v.image, records = d.image, d.records
	} else if change != nil {
		im, err := v.image.Apply(changes, v.image.Index()+1)
		if err != nil {
			return err
		}
		v.image, records = im, len(changes)
	} else if bytes > 0 {
		kind, value, err := kindOf(record.Batch(e.GetData()))
		if err != nil {
			return err
		}
		switch kind {
		case decisionEntry:
			rs, err := decodeDecision(nil, value)
			if err != nil {
				return err
			}
			if v.image, err = v.image.Apply(rs, v.image.Index()+1); err != nil {
				return err
			}
			records = len(rs)
		case hashEntry:
			if err := v.compare(value); err != nil {
				return err
			}
		default:
			return errors.New("a batch that is not an entry")
		}
	}
	if change != nil {
		v.raft.ApplyConfChange(change)
		v.o.Log.Info("the members of the metadata quorum change", "voters", nodeIDs(v.voterIDs()),
			"node", nodeID(change.GetNodeId()), "change", change.GetType().String())
	}
	v.since.bytes += int64(bytes)
	v.since.records += int64(records)
	// A point is skipped while the last hash is computed, so that such jobs do not pile up.
	if v.applied%hashEvery == 0 && !v.sole && !v.hashPoint.isComputing() {
		v.hashPoint = newHashPoint(v.applied, v.image)
		v.beginHash()
		v.hashDue = v.leads
	}
	return nil
}

// compare compares the leader's hash with that of this voter's image. If they differ, the voter
// stops. The cause is a bug or faulty memory, and an operator must find out which image is right.
func (v *voter) compare(value []byte) error {
	index, hash, err := decodeHash(value)
	if err != nil || v.hashPoint.index != uint64(index) {
		return err // this voter started after that entry and has no such image
	}
	if mine := v.hashPoint.hash(); mine != hash {
		return fmt.Errorf("the image after entry %d has the hash %016x here and %016x on the leader: voters that applied the same log differ",
			index, mine, hash)
	}
	return nil
}

// firstCommitDelay is the time in ms after the start of a voter until it notes the first commit. At
// the start itself other nodes wait for the voter.
const firstCommitDelay = 1000

// noteFirstCommit stores once that something has been committed. If the log is lost later, the
// ballot then shows that there was one.
func (v *voter) noteFirstCommit() {
	b := v.disk.ballot.ballot
	if b.commit != 0 || v.applied == 0 || v.dead != nil || v.disk.backlog != nil {
		return
	}
	// On a full disk a later call tries again.
	err := v.store(write{hard: &raftpb.HardState{Term: new(b.term), Vote: new(b.vote), Commit: new(v.applied)}, commit: true})
	if err != nil && !isFull(err) {
		v.die(fmt.Errorf("ballot: %w", err))
		v.failAll(v.dead)
	}
}

// noteApplied stores the last applied entry after the image has changed, at most once per
// heartbeat. After a crash the voter would otherwise take its latest decisions for uncommitted, and
// let a leader of restored voters overwrite them. The write comes after the publication, so no
// response waits for it.
func (v *voter) noteApplied() {
	if v.sole || !v.remembered || v.dead != nil || v.disk.backlog != nil || v.image.Index() == v.noted.image || v.now < v.noted.at+v.heartbeat {
		return
	}
	v.noted.image, v.noted.at = v.image.Index(), v.now
	term, err := v.disk.Term(v.applied)
	if err == nil && v.applied > v.disk.ballot.ballot.commit {
		err = v.store(write{applied: entryID{term, v.applied}})
	}
	if err != nil && !isFull(err) {
		v.die(fmt.Errorf("ballot: %w", err))
		v.failAll(v.dead)
	}
}

// everApplied returns the index up to which this voter has applied its log, in this run or before.
func (v *voter) everApplied() uint64 {
	if noted := v.disk.ballot.ballot.applied; noted.index > v.applied {
		if term, err := v.disk.Term(noted.index); err == nil && term == noted.term {
			return noted.index
		}
	}
	return v.applied
}

// noteCommit stores that all entries which this voter has applied are committed.
func (v *voter) noteCommit() error {
	if v.dead == nil && v.applied <= v.disk.ballot.ballot.commit {
		return nil
	}
	return v.saveCommit()
}

// saveCommit writes the ballot with the applied entries as committed.
func (v *voter) saveCommit() error {
	if err := v.drain(); err != nil {
		return err
	}
	b := v.disk.ballot.ballot
	err := v.disk.ballot.vote(b.term, b.vote, min(v.applied, v.disk.flushed()))
	if err != nil && !errors.Is(err, vfs.ErrNoSpace) {
		v.die(fmt.Errorf("ballot: %w", err))
		v.failAll(v.dead)
	}
	return err
}
