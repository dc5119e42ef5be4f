package quorum

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Limits in bytes of one decision, of a group of decisions that share a flush, and of all
// uncommitted decisions of a leader. A batch must fit into a segment, and a response must not wait
// for ever longer groups.
const (
	maxProposalBytes = 16 << 20
	maxGroupBytes    = 8 << 20
	maxUncommitted   = 16 << 20
	// raftMaxUncommitted is never reached. Raft would otherwise refuse an entry that is already in
	// the log.
	raftMaxUncommitted = 4 * maxUncommitted
)

// proposal is a queued decision.
type proposal struct {
	decide func(im *meta.Image, now int64) ([]meta.Record, error)
	done   func(im *meta.Image, err error)
	// administrative is true for a proposal that others may pass.
	administrative bool
}

// NotLeaderError is the error of a proposal on a voter that is not the leader.
type NotLeaderError struct {
	Leader int32 // node id of the leader that this voter knows, or NoLeader
}

// NoLeader stands for an unknown leader.
const NoLeader int32 = -1

func (e *NotLeaderError) Error() string {
	if e.Leader == NoLeader {
		return "quorum: no voter leads the metadata quorum that this one knows of"
	}
	return fmt.Sprintf("quorum: node %d leads the metadata quorum, not this one", e.Leader)
}

// ErrLeadershipLost is the error of a proposal that was in the log when this voter lost the
// leadership. The new leader decides whether it is committed, so its result is unknown here.
var ErrLeadershipLost = errors.New("quorum: the metadata leader changed before the decision was committed; the decision may still be committed")

// role is the role of a voter in its term. Most fields after leader are used by a leader only.
type role struct {
	term      uint64
	leads     bool
	leader    uint64 // Raft id; 0: unknown
	termStart uint64 // index of the entry with which this leader's term begins
	last      uint64 // index of its last entry

	inbox inbox // proposals without a decision
	// takesLeft is the number of times that runDueWork may still take new proposals. The limit
	// gives messages, timers and snapshots their turn.
	takesLeft int
	// tail is the image that results from the whole log, including uncommitted entries. It is nil
	// until all entries of earlier terms are applied.
	tail    *meta.Image
	decided []decision // decisions in the log that are not applied yet
	// waiting holds the decided proposals, in order. Each waits until the entries that it has seen
	// are applied.
	waiting     []waiting
	uncommitted int // size in bytes of the decisions in decided
	hashDue     bool
	changedAt   uint64 // index of its last entry that changes the members
	resigning   bool   // see handingOver
	resignAt    int64  // earliest time in ms for the next attempt of handOverIfSick
	// contacts holds the state of the other members by Raft id.
	contacts  map[uint64]*contact
	checksums sentChecksums
}

// decision is an entry that this leader has appended.
type decision struct {
	index, term uint64
	image       *meta.Image // image that results from the decision
	records     int
	bytes       int
	// began is the time at which the first decision of a group began, by clock. It is 0 for the
	// others.
	began int64
}

// waiting is a decided proposal. Its response waits until the entry at index is applied.
type waiting struct {
	index uint64
	done  func(im *meta.Image, err error)
	err   error
}

// changeRole records a change of this voter's role or leader that Raft reports.
func (v *voter) changeRole(rd *raft.Ready) {
	led := v.leads
	v.leads, v.leader = rd.RaftState == raft.StateLeader, rd.Lead
	if v.leads && !led {
		// Raft has appended the entry that begins the term. It is the last one, because only decide
		// appends more.
		v.last = rd.Entries[len(rd.Entries)-1].GetIndex()
		v.termStart = v.last
		v.tail = nil
		v.changedAt = 0
		v.contacts = map[uint64]*contact{}
		v.ticked = v.now
	}
	if v.sole {
		return
	}
	v.o.Log.Info("metadata quorum", "leader", nodeID(v.leader), "term", v.term, "leads", v.leads)
}

// decide makes the queued decisions in order, each on the image that results from the previous one,
// and appends them to the log. Nothing is durable yet. It returns false if there was nothing that
// it could do.
func (v *voter) decide() bool {
	if v.takesLeft > 0 {
		v.takesLeft--
		v.inbox.add(v.takeProposals())
	}
	switch {
	case !v.leads && !v.sole && !v.inbox.isEmpty():
		v.refuse(&NotLeaderError{nodeID(v.leader)})
		return true
	case !v.leads || v.applied+1 < v.termStart || (v.inbox.isEmpty() && !v.hashDue):
		return false // nothing to do, or entries of earlier terms are not applied yet
	case v.handingOver():
		return false // Raft accepts no entries during a handover
	}
	if v.tail == nil {
		v.tail = v.image
	}
	now := v.o.Now()
	began := v.clock()
	bytes := v.uncommitted
	n, stated := 0, v.canStateHash()
	if stated {
		v.stateHash()
	}
	for v.dead == nil && v.uncommitted-bytes < maxGroupBytes && v.uncommitted < maxUncommitted {
		p, ok := v.inbox.next()
		if !ok {
			break
		}
		n++
		records, err := p.decide(v.tail, now)
		v.inbox.charge(p, len(records))
		if err == nil && len(records) > 0 {
			if err = v.append(records, began); err == nil {
				began = 0
			}
		}
		v.waiting = append(v.waiting, waiting{v.last, p.done, err})
	}
	v.respond() // respond to proposals without records
	return n > 0 || stated
}

// append applies the records to the tail and appends them to the log as one entry. If it fails,
// nothing has changed: the records were invalid, the disk is full, or the voter has stopped.
func (v *voter) append(records []meta.Record, began int64) error {
	next, err := v.tail.Apply(records, v.tail.Index()+1)
	if err != nil {
		return err
	}
	e := &raftpb.Entry{}
	if changesMembers(records) {
		change, err := v.confChange(next)
		if err != nil {
			return err
		}
		if change != nil {
			change.Context = v.disk.encoder.records(records)
			e.Type = raftpb.EntryConfChange.Enum()
			if e.Data, err = proto.Marshal(change); err != nil {
				return err
			}
		}
	}
	if e.Data == nil {
		if e.Data, err = v.disk.encoder.decision(records, v.o.Wall()); err != nil {
			return err
		}
	}
	if err := v.propose(e); err != nil {
		return err
	}
	if e.GetType() == raftpb.EntryConfChange {
		v.changedAt = v.last
	}
	v.tail = next
	v.uncommitted += len(e.Data)
	v.decided = append(v.decided, decision{v.last, v.term, next, len(records), len(e.Data), began})
	return nil
}

// propose appends an entry to the log and then to Raft. In this order a full disk fails before Raft
// has accepted the entry.
func (v *voter) propose(e *raftpb.Entry) error {
	e.Index, e.Term = new(v.last+1), new(v.term)
	var err error
	if v.disk.backlog == nil { // otherwise the entry is stored when Raft hands it out
		// Raft changes e, while the write may still read its entry.
		err = v.store(write{entries: []*raftpb.Entry{{Type: e.Type, Index: new(v.last + 1), Term: new(v.term), Data: e.Data}}})
	}
	if errors.Is(err, engine.ErrDiskFull) {
		return err
	}
	if err != nil {
		v.die(fmt.Errorf("append: %w", err))
		return v.dead
	}
	if err := v.raft.Step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(v.id), Entries: []*raftpb.Entry{e}}); err != nil {
		v.die(fmt.Errorf("entry %d was appended, and then: %w", v.last+1, err))
		return v.dead
	}
	v.last++
	return nil
}

// stateHash appends the hash of the image at the hash point. On a full disk it is left out.
func (v *voter) stateHash() {
	v.hashDue = false
	data, err := v.disk.encoder.hash(int64(v.hashPoint.index), v.hashPoint.hash(), v.o.Wall())
	if err == nil {
		err = v.propose(&raftpb.Entry{Data: data})
	}
	if err != nil && !errors.Is(err, engine.ErrDiskFull) {
		v.die(err)
	}
}

// ownDecision returns the decision that this leader made for a committed entry. Its image is
// already known and need not be computed again. If the entry has another term, another leader has
// replaced this voter's entries, and all its open decisions are abandoned.
func (v *voter) ownDecision(e *raftpb.Entry) (d decision, ok bool) {
	if len(v.decided) == 0 || v.decided[0].index != e.GetIndex() {
		return d, false
	}
	if d = v.decided[0]; d.term != e.GetTerm() {
		v.abandonDecisions()
		return d, false
	}
	v.decided = v.decided[1:]
	v.uncommitted -= d.bytes
	if d.began != 0 {
		v.commitTime.Observe(v.clock() - d.began)
	}
	return d, true
}

// respond calls the done funcs of the proposals whose entries are applied, in order.
func (v *voter) respond() {
	n := 0
	for n < len(v.waiting) && v.waiting[n].index <= v.applied {
		n++
	}
	turn := v.waiting[:n:n]
	if v.waiting = v.waiting[n:]; len(v.waiting) == 0 {
		v.waiting = nil
	}
	for _, w := range turn {
		err := w.err
		if err == nil {
			err = v.dead
		}
		w.done(v.image, err)
	}
}

// abandonDecisions fails all open decisions of this voter after it has lost the leadership.
func (v *voter) abandonDecisions() {
	list := v.waiting
	v.decided = nil
	v.waiting = nil
	v.tail = nil
	v.uncommitted = 0
	v.hashDue = false
	for _, w := range list {
		w.done(v.image, ErrLeadershipLost)
	}
}

// refuse fails all proposals without a decision.
func (v *voter) refuse(err error) {
	v.inbox.add(v.takeProposals())
	for _, p := range v.inbox.takeAll() {
		p.done(v.image, err)
	}
}

// failAll fails all proposals after the voter has stopped.
func (v *voter) failAll(err error) {
	list := v.waiting
	v.waiting = nil
	for _, w := range list {
		if w.err == nil {
			w.err = err // the entry may be missing after a restart
		}
		w.done(v.image, w.err)
	}
	v.refuse(err)
}
