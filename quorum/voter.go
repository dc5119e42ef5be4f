package quorum

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// voter is a member of the metadata quorum: Raft, the log, the image that results from the
// committed part of the log, and the open decisions of a leader. It has no goroutine and no clock.
// Its driver is Quorum or a simulator. The driver tells it the time and passes it messages, and
// then calls runDueWork. When that returns, all results are durable, sent and acknowledged, unless
// the disk is slow (backlog.go).
//
//	tick, step, propose ──> Raft ──Ready──> persist ──> send ──> apply ──> publish, respond
//	                          ↑ append, Propose │
//	                          └──── decide <────┘   queued proposals share the flush
//
// Raft's indexes begin at 1. So the entry with index i lies at offset i-1, and i is also the offset
// after it.
type voter struct {
	o      *Options
	id     uint64 // id of this node in Raft
	sole   bool   // this is a single node, so each durable entry is committed
	disk   *disk
	raft   *raft.RawNode
	status status
	// commitTime measures groups of decisions, from the first decision until all are durable.
	commitTime metric.Histogram
	environment

	dead error // the error that has stopped the voter
	// ready is work that Raft has handed out and that is not finished. Between two calls it is set
	// only if the disk is full.
	ready     *raft.Ready
	image     *meta.Image // image after the entry applied
	applied   uint64
	hashPoint hashPoint // the latest image whose hash the voters compare

	members map[uint64]meta.Node // members by Raft id
	// unknownMembers holds the nodes that claim to be a member, but have another directory than the
	// member. The voter logs each of them once, and ignores their messages.
	unknownMembers map[uint64]wire.UUID

	recovery   *recovery // nil unless the directory may be an older copy
	remembered bool      // Quorum.Remember was called
	// refetches states that this voter has lost its log. presentVoters has the Raft ids of the voters at
	// that time, which its new log does not know yet.
	refetches     bool
	presentVoters []uint64

	role
	timers
	since         struct{ bytes, records int64 } // amounts applied since the last snapshot
	snapshotBytes int64                          // size of the last snapshot
	snapshotting  bool                           // a snapshot is being written
	startedAt     int64                          // time of the start, for firstCommitDelay
	noted         struct{ image, at int64 }      // image index and time of noteApplied
}

// environment holds the functions that the driver of a voter provides.
type environment struct {
	// await returns when the background work of a log may have ended.
	await         func(*engine.Log)
	send          func(to int32, message []byte) // sends a message to another voter; it may be lost
	takeProposals func() []proposal              // returns the proposals since the last call
	// clock returns ns since any fixed time. It is used for metrics only, not for decisions.
	clock    func() int64
	identify func(vfs.File) uint64 // see fileIdentity; nil: files have no identity
	// runWrite runs a job that writes to the disk. If it returns false, the job continues in the
	// background. The driver calls written after its end, unless the voter has waited for that with
	// awaitWrite. nil: the voter runs the job itself.
	runWrite   func(job func()) (ended bool)
	awaitWrite func()
	// runBackground runs a computation on another goroutine, and then has runDueWork called. nil: the
	// voter computes the result when it needs it.
	runBackground func(job func())
}

// openVoter opens a voter with the state in its log directory.
func openVoter(o *Options, env environment) (*voter, error) {
	v := &voter{
		o:              o,
		sole:           o.Transport == nil,
		environment:    env,
		unknownMembers: map[uint64]wire.UUID{},
		timers:         newTimers(o),
	}
	v.disk = &disk{
		log:          metadataLog(o.Dir),
		store:        snapshots{fs: o.FS, dir: partitionDir(o.Path)},
		ballot:       ballotFile{fs: o.FS, path: o.Path, identify: env.identify},
		await:        env.await,
		makeSnapshot: v.raftSnapshot,
		state:        func() *raftpb.ConfState { return confState(v.membersOf(v.image)) },
	}
	err := v.start()
	// With several voters the ballot has already shown that the log belongs to this directory.
	if err == nil && v.sole {
		if id, known := o.Dir.ClusterID(), v.image.ClusterID(); id != "" && known != "" && known != id {
			err = refusal{fmt.Errorf("it belongs to the cluster %s, the directory to %s: one of the two was copied from elsewhere", known, id)}
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("metadata log: %w", err), v.disk.ballot.close())
	}
	return v, nil
}

// runDueWork does all work that is due. That includes proposals that arrive before the first flush
// begins.
func (v *voter) runDueWork() {
	defer v.recoverRaftPanic()
	v.takesLeft = 2
	v.inbox.budget = v.freshBudget()
	for v.dead == nil {
		if v.disk.backlog.isTooLarge() {
			_ = v.drain() // the following lines handle a full disk and a stopped voter
		}
		if !v.repeatFullWrite() {
			v.refuse(engine.ErrDiskFull)
			return
		}
		if v.ready == nil && v.dead == nil && v.raft.HasReady() {
			v.takeReady()
		}
		switch {
		case v.dead != nil:
		case v.ready != nil:
			if v.persist() {
				v.finish()
			} else if v.dead == nil {
				return
			}
		case v.decide():
		case v.handOverIfSick():
		case v.sole && !v.leads && !v.inbox.isEmpty():
			v.campaign()
		default:
			if v.now-v.startedAt >= firstCommitDelay {
				v.noteFirstCommit()
			}
			v.noteApplied()
			return
		}
	}
	v.failAll(v.dead)
}

// takeReady takes the next work from Raft. Messages that do not depend on this voter's disk are
// sent at once, so the followers write at the same time as the leader.
func (v *voter) takeReady() {
	rd := v.raft.Ready()
	v.ready = &rd
	if rd.HardState != nil {
		v.term = rd.HardState.GetTerm()
	}
	if rd.SoftState != nil {
		v.changeRole(&rd)
	}
	for _, m := range rd.Messages {
		if v.leads && early(m) && !v.skipsHeartbeat(m) {
			if m.GetType() == raftpb.MsgApp {
				v.addChecksums(m)
			}
			v.sendMessage(m)
		}
	}
}

// early reports whether a message promises nothing about the content of its sender's disk.
func early(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgSnap, raftpb.MsgTimeoutNow:
		return true
	case raftpb.MsgAppResp:
		return m.GetReject()
	}
	return false
}

// persist writes the work from Raft durably, and then sends the messages that depend on it. With a
// backlog both happen later. It returns false if the disk is full or the voter has stopped. On a
// full disk the next call tries again.
func (v *voter) persist() bool {
	rd := v.ready
	err := v.storeReady(rd)
	if err == nil {
		v.decide()
		if v.dead != nil {
			return false
		}
		err = v.store(write{flush: true})
	}
	switch {
	case err == nil:
	case isFull(err):
		v.refuse(engine.ErrDiskFull)
		return false
	default:
		v.dieOfWrite(err)
		return false
	}
	for _, m := range rd.Messages {
		switch {
		case m.GetType() == raftpb.MsgStorageAppend:
			v.respondToAppend(m)
		case m.GetType() == raftpb.MsgStorageApply:
		case !v.leads || !early(m):
			v.sendMessage(m)
		}
	}
	return true
}

// storeReady stores the term, the snapshot and the entries of the work from Raft, without a flush.
func (v *voter) storeReady(rd *raft.Ready) error {
	w := write{entries: rd.Entries}
	if !v.sole { // A single voter promises nothing to others, and its term is that of its log.
		w.hard = rd.HardState
	}
	if !raft.IsEmptySnap(rd.Snapshot) {
		if h := w.hard; h != nil { // the log may have other entries below the new commit index
			if err := v.store(write{hard: &raftpb.HardState{Term: h.Term, Vote: h.Vote}}); err != nil {
				return err
			}
		}
		if err := v.install(rd); err != nil {
			return err
		}
	}
	if err := v.disk.remember(rd.Entries); err != nil {
		return err
	}
	if err := v.store(w); err != nil {
		return err
	}
	if n := len(rd.Entries); n > 0 {
		v.disk.known = rd.Entries[n-1].GetIndex()
	}
	return nil
}

// respondToAppend sends the messages that Raft has attached to its entries. The message that the
// entries can be read does not wait for the disk, because they are in memory.
func (v *voter) respondToAppend(m *raftpb.Message) {
	for _, response := range m.GetResponses() {
		if response.GetType() == raftpb.MsgStorageAppendResp {
			v.deliver(response)
		} else {
			v.sendMessage(response)
		}
	}
}

// finish applies the committed entries, tells Raft that its work is done, and responds to
// proposals.
func (v *voter) finish() {
	rd, old := v.ready, v.image
	for _, e := range rd.CommittedEntries {
		if err := v.apply(e); err != nil {
			v.die(fmt.Errorf("entry %d of term %d: %w", e.GetIndex(), e.GetTerm(), err))
			return
		}
	}
	v.ready = nil
	for _, m := range rd.Messages {
		if m.GetType() == raftpb.MsgStorageApply {
			v.deliver(m.GetResponses()[0])
		}
	}
	if v.disk.backlog == nil {
		v.disk.recent.trim(v.applied)
	}
	if !v.sole && !(v.image.SameNodes(old) && v.image.SameScramUsers(old)) {
		// The next start then knows the present members and their addresses. It also knows the
		// users with which they log in, without which no leader can be elected.
		_ = v.noteCommit()
		if v.dead != nil { // on a full disk the start finds the members in the log
			return
		}
	}
	v.handOverIfSick() // OnImage may wait for a lock that a blocked write holds
	v.publish(old)
	v.respond()
	if !v.leads {
		v.abandonDecisions()
	}
}

// die stops the voter, because an append or a flush has failed, or because its state is
// inconsistent. After a failed sync the content of the disk is unknown, and the next fdatasync
// would report success.
func (v *voter) die(err error) {
	if v.dead != nil {
		return
	}
	v.dead = fmt.Errorf("metadata log: %w", err)
	v.o.Fatal(v.dead)
}

// recoverRaftPanic stops the voter if Raft panics, because the log is inconsistent or cannot be
// read.
func (v *voter) recoverRaftPanic() {
	switch p := recover().(type) {
	case nil:
	case raftPanic, *storageError:
		v.die(p.(error))
		v.failAll(v.dead)
	default:
		panic(p)
	}
}
