package quorum

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// A voter waits only briefly for its disk. If a write takes longer, the voter continues with a
// backlog: it keeps new entries in memory, and applies those that the majority has committed. So a
// node with a stuck disk knows the present metadata, and a leader commits with the other voters.
//
// Raft is safe as long as no promise leaves before it is durable. Votes and acknowledgements, also
// those of the leader to itself, are therefore held until the writes before them have ended.
//
// After a crash the log may lack entries that the node has acted on. A start never knew more than
// the commit index in the ballot, so it already acts on no partition before it has caught up with
// the leader. Changes of the members are the exception: saveCommit waits for the backlog.

// Limits of a backlog. Above them the voter waits for its disk.
const (
	maxBacklogBytes = 2 * maxUncommitted
	maxHeld         = 1 << 14 // messages
)

// write is work for the disk, which is done in the order of its fields.
type write struct {
	hard    *raftpb.HardState // nil: the term and the vote stay
	commit  bool              // hard is also stored if only its commit index is new
	applied entryID           // the new value of ballot.applied, or zero
	entries []*raftpb.Entry
	flush   bool

	held []*raftpb.Message // messages that wait for this write; they belong to the voter

	// The write may run on another goroutine, so it changes a copy of disk.ballot.
	ballot ballotFile
	err    error
}

// backlog holds the writes that the voter has not waited for.
type backlog struct {
	running *write // If its disk was full, it has ended and must be repeated.
	full    bool
	began   int64 // time in ms at which the running write began
	next    write // everything that has come since
	bytes   int   // size of the entries in next
}

// perform does a write. It may run beside all work of the voter that changes no file of the log.
func (d *disk) perform(w *write, now int64) error {
	// Store the term before the entries. Otherwise a crash could leave a log with a newer term than
	// the ballot, which looks like a lost ballot.
	if w.commit || w.ballot.differsFrom(w.hard) {
		commit := min(w.hard.GetCommit(), d.flushed())
		if len(w.entries) > 0 {
			commit = min(commit, w.entries[0].GetIndex()-1) // the log may still have other entries there
		}
		if err := w.ballot.vote(w.hard.GetTerm(), w.hard.GetVote(), commit); err != nil {
			return err
		}
	}
	if w.applied.index > 0 {
		b := w.ballot.ballot
		b.applied = w.applied
		if err := w.ballot.save(b); err != nil {
			return err
		}
	}
	for _, e := range w.entries {
		if err := d.append(e, now); err != nil {
			return err
		}
	}
	if !w.flush {
		return nil
	}
	if err := d.flush(); err != nil {
		return &flushError{err}
	}
	return nil
}

// flushError is a failed flush. It stops the voter also if its cause is a full disk.
type flushError struct{ error }

func (e *flushError) Unwrap() error { return e.error }

// isFull reports whether a write has failed on a full disk, and may be repeated.
func isFull(err error) bool {
	if _, ok := errors.AsType[*flushError](err); ok {
		return false
	}
	return errors.Is(err, engine.ErrDiskFull) || errors.Is(err, vfs.ErrNoSpace)
}

// dieOfWrite stops the voter after a write has failed.
func (v *voter) dieOfWrite(err error) {
	step := "append"
	if _, ok := errors.AsType[*flushError](err); ok {
		step = "flush"
	}
	v.die(fmt.Errorf("%s: %w", step, err))
}

// store does a write, or adds it to the backlog. In that case it returns nil.
func (v *voter) store(w write) error {
	d := v.disk
	if d.backlog != nil {
		d.backlog.add(&w)
		return nil
	}
	flushes := w.flush && d.flushed() < d.last()
	if !flushes && !w.commit && w.applied.index == 0 && len(w.entries) == 0 && !d.ballot.differsFrom(w.hard) {
		return nil
	}
	running := new(w)
	running.entries = slices.Clone(w.entries)
	if v.begin(running) {
		return v.conclude(running)
	}
	d.backlog = &backlog{running: running, began: v.now}
	return nil
}

// begin starts a write. It returns false if the write continues in the background.
func (v *voter) begin(w *write) (ended bool) {
	w.ballot = v.disk.ballot
	now := v.o.Now()
	job := func() { w.err = v.disk.perform(w, now) }
	if v.runWrite == nil || v.sole {
		job()
		return true
	}
	return v.runWrite(job)
}

// conclude takes over the ballot of a write that has ended, and returns its error.
func (v *voter) conclude(w *write) error {
	b := &v.disk.ballot
	w.ballot.copied, w.ballot.ownEnd = b.copied, b.ownEnd
	*b = w.ballot
	return w.err
}

func (b *backlog) add(w *write) {
	if w.hard != nil {
		b.next.hard = w.hard
	}
	b.next.entries = replaceEnd(b.next.entries, w.entries)
	for _, e := range w.entries {
		b.bytes += len(e.GetData())
	}
}

// replaceEnd appends entries to a list. They replace the entries from their first index on.
func replaceEnd(list, entries []*raftpb.Entry) []*raftpb.Entry {
	for len(entries) > 0 && len(list) > 0 && list[len(list)-1].GetIndex() >= entries[0].GetIndex() {
		list = list[:len(list)-1]
	}
	return append(list, entries...)
}

// hold keeps a message until all writes so far are durable.
func (b *backlog) hold(m *raftpb.Message) {
	w := &b.next
	if b.running.flush && w.hard == nil && len(w.entries) == 0 {
		w = b.running
	}
	// Each heartbeat causes an acknowledgement, which says all that the previous one did.
	if n := len(w.held); n > 0 && supersedes(m, w.held[n-1]) {
		w.held = w.held[:n-1]
	}
	w.held = append(w.held, m)
}

func supersedes(m, old *raftpb.Message) bool {
	acknowledges := func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgAppResp && !m.GetReject() }
	return acknowledges(m) && acknowledges(old) && m.GetTo() == old.GetTo() && m.GetTerm() == old.GetTerm() && m.GetIndex() >= old.GetIndex()
}

// skipCommitted removes the entries up to the commit index from a message of the leader. A new leader
// repeats its entries from the same index until it has an acknowledgement, and Raft ignores a message
// that begins below the commit index.
func skipCommitted(m *raftpb.Message, commit uint64) {
	if m.GetIndex() >= commit || commit-m.GetIndex() > uint64(len(m.Entries)) {
		return
	}
	n := commit - m.GetIndex()
	m.Index, m.LogTerm = new(commit), new(m.Entries[n-1].GetTerm())
	m.Entries = m.Entries[n:]
}

func (b *backlog) isTooLarge() bool {
	return b != nil && (b.bytes > maxBacklogBytes || len(b.next.held)+len(b.running.held) > maxHeld)
}

// written continues after the write in the background has ended. It sends the messages that have
// waited for it, and begins the next write.
func (v *voter) written() {
	defer v.recoverRaftPanic()
	for b := v.disk.backlog; ; {
		err := v.conclude(b.running)
		b.full = isFull(err)
		if b.full {
			return
		}
		if err != nil || v.dead != nil {
			v.disk.backlog = nil
			v.dieOfWrite(err)
			return
		}
		for _, m := range b.running.held {
			v.deliver(m)
		}
		flushed := b.running.flush
		if flushed && len(b.next.entries) > 0 {
			v.disk.recent.trim(min(v.applied, b.next.entries[0].GetIndex()-1))
		}
		*b = backlog{running: new(b.next), began: v.now}
		b.running.flush = true
		if flushed && b.running.hard == nil && len(b.running.entries) == 0 {
			v.disk.backlog = nil
			return
		}
		if !v.begin(b.running) {
			return
		}
	}
}

// repeatFullWrite repeats a write of the backlog that has found the disk full. It returns false if
// the disk is still full.
func (v *voter) repeatFullWrite() bool {
	if b := v.disk.backlog; b != nil && b.full {
		b.full = false
		if v.begin(b.running) {
			v.written()
		}
	}
	return v.disk.backlog == nil || !v.disk.backlog.full
}

// drain waits until the backlog is durable.
func (v *voter) drain() error {
	for v.disk.backlog != nil {
		if v.disk.backlog.full {
			return engine.ErrDiskFull
		}
		v.awaitWrite()
		v.written()
	}
	return v.dead
}

// diskIsFull reports whether the voter waits for room on its disk. It does not take part meanwhile.
func (v *voter) diskIsFull() bool {
	return v.ready != nil || (v.disk.backlog != nil && v.disk.backlog.full)
}

// recentEntries is the end of the log in memory. During a backlog Raft reads it in place of the
// files, whose locks a blocked write may hold. It has at least the entries that are not applied or
// not durable.
type recentEntries struct {
	before  entryID // entry before the first one
	entries []*raftpb.Entry
	valid   bool // false after a start or a snapshot, until the next entry
}

// keptEntries is the number of further entries that recentEntries keeps, within keptBytes. A new
// leader sends some of them again.
const keptEntries = 64

// remember notes entries that Raft has handed out.
func (d *disk) remember(entries []*raftpb.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	r, before := &d.recent, entries[0].GetIndex()-1
	if !r.valid || before < r.before.index {
		term, err := d.Term(before)
		if err != nil {
			return err
		}
		*r = recentEntries{before: entryID{term, before}, valid: true}
	}
	r.entries = replaceEnd(r.entries, entries)
	return nil
}

// trim drops old entries up to an index.
func (r *recentEntries) trim(upTo uint64) {
	n, bytes := len(r.entries), 0
	for ; n > 0; n-- {
		e := r.entries[n-1]
		bytes += len(e.GetData())
		if e.GetIndex() <= upTo && (bytes > keptBytes || len(r.entries)-n >= keptEntries) {
			r.before = entryID{e.GetTerm(), e.GetIndex()}
			break
		}
	}
	r.entries = slices.Delete(r.entries, 0, n)
}

// inMemory reports whether the entries after an index are read from memory.
func (d *disk) inMemory(index uint64) bool {
	return d.backlog != nil && d.recent.valid && index >= d.recent.before.index
}

func (r *recentEntries) term(index uint64) uint64 {
	if index == r.before.index {
		return r.before.term
	}
	return r.entries[index-r.before.index-1].GetTerm()
}

// read works like disk.Entries.
func (r *recentEntries) read(low, high, most uint64) (entries []*raftpb.Entry) {
	var size uint64
	for _, e := range r.entries[low-r.before.index-1 : high-r.before.index-1] {
		if size += uint64(len(e.GetData())); size > most && len(entries) > 0 {
			break
		}
		entries = append(entries, e)
	}
	return entries
}
