package quorum

import (
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// readStep is the maximum number of bytes read from the log at once. A larger batch is read whole.
const readStep = 4 << 20

// disk holds the files of a voter: the metadata log, the snapshots and the ballot. It implements
// raft.Storage, whose methods Raft calls. Only the voter calls the methods that change the files.
type disk struct {
	log    *engine.Log
	store  snapshots
	ballot ballotFile
	// await returns when the log's background work may have ended.
	await func(*engine.Log)
	// makeSnapshot returns the snapshot for a voter that needs entries which the log no longer has.
	makeSnapshot func() (*raftpb.Snapshot, error)
	// state returns the members, from the replayed part of the log.
	state func() *raftpb.ConfState

	first     uint64 // index before the first entry that can be read
	firstTerm uint64 // term of the entry at first
	// known is the index of the last entry that Raft has handed out. A leader's log may already
	// hold entries that Raft does not know yet.
	known   uint64
	hard    *raftpb.HardState
	encoder encoder

	backlog *backlog // nil while the voter has waited for all writes
	recent  recentEntries
	// The following fields belong to the write in progress.
	writeEncoder encoder
	scratch      []byte
}

// retry calls f until it no longer returns engine.ErrWait, and waits for the background work in
// between. On a full disk it uses the reserve of the log directory.
func (d *disk) retry(f func() error) error {
	for {
		err := f()
		if errors.Is(err, engine.ErrDiskFull) && d.log.Dir().ReleaseReserve() {
			continue
		}
		if !errors.Is(err, engine.ErrWait) {
			return err
		}
		d.await(d.log)
	}
}

// InitialState returns the term, vote and commit index before this start, and the members.
func (d *disk) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return d.hard, d.state(), nil
}

// FirstIndex returns the index of the first entry.
func (d *disk) FirstIndex() (uint64, error) { return d.first + 1, nil }

// LastIndex returns the index of the last entry that Raft knows. The entry at offset o has index
// o+1.
func (d *disk) LastIndex() (uint64, error) { return d.known, nil }

// last returns the index of the last entry in the log.
func (d *disk) last() uint64 { return uint64(d.log.LogEnd()) }

// flushed returns the index of the last entry that survives a power cut.
func (d *disk) flushed() uint64 { return uint64(d.log.FlushedTo()) }

// Term returns the term of an entry, or of the one before the first.
func (d *disk) Term(index uint64) (uint64, error) {
	switch {
	case index < d.first:
		return 0, raft.ErrCompacted
	case index == d.first:
		return d.firstTerm, nil
	case index > d.known:
		return 0, raft.ErrUnavailable
	case d.inMemory(index):
		return d.recent.term(index), nil
	}
	return d.termAt(int64(index) - 1)
}

// termAt returns the term of the batch at an offset.
func (d *disk) termAt(offset int64) (uint64, error) {
	var epoch int32
	err := d.retry(func() (err error) {
		epoch, err = d.log.EpochAt(offset)
		return err
	})
	if err == nil && epoch < 0 {
		err = errors.New("its term is unknown")
	}
	if err != nil {
		return 0, &storageError{fmt.Errorf("offset %d: %w", offset, err)}
	}
	return uint64(epoch), nil
}

// Entries returns the entries from low up to, but without, high. It returns at least one, and stops
// after about most bytes.
func (d *disk) Entries(low, high, most uint64) ([]*raftpb.Entry, error) {
	switch {
	case low <= d.first:
		return nil, raft.ErrCompacted
	case high > d.known+1:
		return nil, raft.ErrUnavailable
	case d.inMemory(low - 1):
		return d.recent.read(low, high, most), nil
	case d.inMemory(high - 1): // the files may lack the later entries
		entries, err := d.readEntries(low, d.recent.before.index+1, most)
		if err == nil && low+uint64(len(entries)) == d.recent.before.index+1 {
			entries = append(entries, d.recent.read(d.recent.before.index+1, high, most)...)
		}
		return entries, err
	}
	return d.readEntries(low, high, most)
}

// readEntries reads the result of Entries from the files.
func (d *disk) readEntries(low, high, most uint64) ([]*raftpb.Entry, error) {
	var entries []*raftpb.Entry
	var size uint64
	for next := low; next < high && (size < most || len(entries) == 0); {
		p, err := d.read(int64(next)-1, int64(high)-1, int(min(most-size, readStep)))
		if err != nil {
			return nil, &storageError{err}
		}
		for len(p) > 0 {
			var b record.Batch
			if b, p, err = nextBatch(p, int64(next)-1); err != nil {
				return nil, &storageError{err}
			}
			if err := d.checkPlace(b, int64(next)-1); err != nil {
				return nil, &storageError{err}
			}
			e, err := entryOf(b)
			if err != nil {
				return nil, &storageError{fmt.Errorf("offset %d: %w", b.BaseOffset(), err)}
			}
			if size += uint64(len(b)); size > most && len(entries) > 0 {
				return entries, nil
			}
			entries = append(entries, e)
			next++
		}
	}
	return entries, nil
}

// Snapshot returns the snapshot for a voter that needs entries which the log no longer has.
func (d *disk) Snapshot() (*raftpb.Snapshot, error) { return d.makeSnapshot() }

// read returns whole batches from offset on. The caller owns the bytes.
func (d *disk) read(offset, bound int64, most int) ([]byte, error) {
	var slice vfs.Slice
	err := d.retry(func() (err error) {
		slice, err = d.log.Read(offset, bound, most, true, true)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read at offset %d: %w", offset, err)
	}
	defer slice.Release()
	if slice.Length == 0 {
		return nil, fmt.Errorf("nothing is left to read at offset %d, but the log ends at %d", offset, d.log.LogEnd())
	}
	p := make([]byte, slice.Length)
	if _, err := slice.ReadAt(p, 0); err != nil && err != io.EOF {
		return nil, fmt.Errorf("read at offset %d: %w", offset, err)
	}
	if p = wholeBatches(p); len(p) == 0 {
		return nil, fmt.Errorf("the batch at offset %d is incomplete", offset)
	}
	return p, nil
}

// wholeBatches removes an incomplete last batch, which the size limit of a read has cut off.
func wholeBatches(p []byte) []byte {
	rest := p
	for len(rest) > 0 {
		_, next, err := record.Next(rest)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return p[:len(p)-len(rest)]
		}
		if err != nil {
			return p // nextBatch reports the damage
		}
		rest = next
	}
	return p
}

// nextBatch splits the first batch off p. That batch must hold offset.
func nextBatch(p []byte, offset int64) (b record.Batch, rest []byte, err error) {
	if b, rest, err = record.Next(p); err != nil {
		return nil, nil, fmt.Errorf("batch at offset %d: %w", offset, err)
	}
	if err := b.CheckHeader(); err != nil {
		return nil, nil, fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	return b, rest, nil
}

// append appends an entry, unless the log already has it. A leader appends its entries before Raft
// hands them out. If the log has an entry of another term at that index, the old entry and all
// later ones are removed. Nothing is durable before flush. After engine.ErrDiskFull nothing has
// changed.
func (d *disk) append(e *raftpb.Entry, now int64) (err error) {
	offset := int64(e.GetIndex()) - 1
	term := e.GetTerm()
	data := e.GetData()
	switch {
	case e.GetType() == raftpb.EntryConfChange:
		data, err = d.writeEncoder.members(data)
	case len(data) == 0:
		data, err = d.writeEncoder.term()
	}
	if err != nil {
		return err
	}
	d.scratch = append(d.scratch[:0], data...) // Raft keeps data, so it must not be changed
	b := record.Batch(d.scratch)
	b.Stamp(offset, int32(term))
	if len(d.scratch) > keptBytes {
		d.scratch = nil
	}
	return d.retry(func() error {
		// Look at the log again after each wait. A truncation that failed on a full disk makes the
		// engine check the log again, and its end may then be another.
		if err := d.log.Ready(); err != nil {
			return err
		}
		if offset < d.log.LogEnd() {
			if there, err := d.termAt(offset); err != nil || there == term {
				return err
			}
			if err := d.log.TruncateTo(offset); err != nil {
				return err
			}
		}
		return d.log.AppendFollower(b, now)
	})
}

// flush makes all appended entries durable. It does nothing if they are durable already.
func (d *disk) flush() error {
	end := d.log.LogEnd()
	if d.log.FlushedTo() >= end {
		return nil
	}
	flushed, err := d.log.Commit()
	d.log.NoteHighWatermark(flushed) // a start then notices if the journal has lost these entries
	if err == nil && flushed < end {
		err = fmt.Errorf("flushed to %d only, the log ends at %d", flushed, end)
	}
	return err
}

// vote makes the term and the vote durable. The commit index is a hint for the next start. It must
// cover only entries that survive a power cut.
func (f *ballotFile) vote(term, vote, commit uint64) error {
	b := f.ballot
	b.term = term
	b.vote = vote
	b.commit = max(b.commit, commit)
	return f.save(b)
}

// differsFrom reports whether h has another term or vote than the ballot. h may be nil.
func (f *ballotFile) differsFrom(h *raftpb.HardState) bool {
	return h != nil && (h.GetTerm() != f.ballot.term || h.GetVote() != f.ballot.vote)
}

// cut deletes the log before a snapshot.
func (d *disk) cut(oldest snapshotName, now int64) error {
	if oldest.next <= d.log.LogStart() {
		return nil
	}
	if err := d.retry(func() error { return d.log.DeleteBefore(oldest.next) }); err != nil {
		return err
	}
	if next := uint64(oldest.next); next > d.first {
		d.first, d.firstTerm = next, oldest.term
	}
	_, err := d.log.Retain(now, int64(d.last()))
	return err
}

// install replaces the log by a snapshot from the leader. The snapshot is durable before the log is
// reset.
func (d *disk) install(s snapshot) (size int64, err error) {
	if err = d.store.makeDir(); err != nil { // the log may have no directory yet
		return 0, err
	}
	if size, _, err = d.store.write(s); err != nil {
		return 0, err
	}
	if err := d.log.ResetTo(s.next); err != nil {
		return 0, err
	}
	d.first = uint64(s.next)
	d.firstTerm = s.term
	d.known = uint64(s.next)
	d.recent = recentEntries{}
	return size, nil
}

// writeSnapshot writes a snapshot of this voter. It may run beside all other work, because images
// are immutable.
func (d *disk) writeSnapshot(s snapshot) (r snapshotResult) {
	r.size, r.oldest, r.err = d.store.write(s)
	return r
}
