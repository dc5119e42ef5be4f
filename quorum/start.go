package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// errLost is the error for a directory that has lost its metadata log. If the voter continued with
// an empty log, it could help to elect a leader without all committed entries, and committed
// entries would be lost.
var errLost = errors.New("the metadata log of this node is lost")

// start restores the state of the voter from the ballot, the newest readable snapshot, and the
// committed part of the log after it. For a node that was always alone, that is the whole log.
func (v *voter) start() error {
	d := v.disk
	if err := d.ballot.open(); err != nil {
		return err
	}
	d.ballot.renew = !v.sole
	d.ballot.copied = d.ballot.copied && !v.o.TrustCopy
	if err := d.retry(d.log.Ready); err != nil {
		return err
	}
	newest, size, damage, err := d.store.load()
	if err != nil {
		return err
	}
	for _, err := range damage {
		v.o.Log.Warn("a snapshot of the metadata is damaged; an older one and the log replace it", "err", err)
	}
	if err := v.identify(newest.next == 0 && d.log.LogEnd() == 0); err != nil {
		return refusal{err}
	}
	if err := v.readRefetchMark(); err != nil {
		return err
	}
	if err := v.alignLog(newest, damage); err != nil {
		return err
	}
	v.image = newest.image
	v.applied = uint64(newest.next)
	v.snapshotBytes = size
	if d.log.FlushedTo() < d.log.LogEnd() {
		// The node acts on the replayed entries, so they must survive the next crash.
		if _, err := d.log.Flush(); err != nil {
			return err
		}
	}
	old, err := v.findFirst(newest)
	if err != nil {
		return err
	}
	if !v.sole {
		if err := d.verifyLog(); err != nil {
			return err
		}
	}
	committed := min(max(d.ballot.ballot.commit, uint64(newest.next), old), d.last())
	if v.sole || (d.ballot.ballot.term == 0 && len(d.ballot.ballot.initialVoters()) == 1 && d.ballot.ballot.initialVoters()[0].Raft == v.id) {
		committed = d.last() // a voter that has never asked for votes was alone
	}
	if committed, err = v.provenCommit(committed); err != nil {
		return err
	}
	if err := v.replay(committed); err != nil {
		return err
	}
	if err := v.startRaft(committed); err != nil {
		return err
	}
	return v.startAsCopy()
}

// identify finds the initial voters and the Raft id of this voter. An empty directory first has to
// find its quorum. A directory with a log but without a ballot belonged to a single node.
func (v *voter) identify(empty bool) error {
	b, own := &v.disk.ballot, voterID{v.o.NodeID, v.o.Dir.ID()}
	switch {
	case b.known:
	case v.sole || !empty:
		b.ballot.voters = []voterID{own}
	default:
		initialVoters, err := v.o.Found()
		if err != nil {
			return err
		}
		for _, m := range initialVoters {
			b.ballot.voters = append(b.ballot.voters, voterID{m.ID, m.Directory})
		}
		slices.SortFunc(b.ballot.voters, func(a, b voterID) int { return cmp.Compare(a.id, b.id) })
		if !slices.Contains(b.ballot.voters, own) {
			b.ballot.voters = append(b.ballot.voters, voterID{^own.id, own.directory})
		}
		if len(b.ballot.voters) > maxVoters {
			return fmt.Errorf("%d nodes would create the quorum, but at most %d are possible", len(initialVoters), maxVoters-1)
		}
		b.copied = v.o.HasPartitions != nil && v.o.HasPartitions() && !v.o.TrustCopy
		// This node must give the same response to all later requests, also after a crash.
		if err := b.save(b.ballot); err != nil {
			return err
		}
	}
	id, directory, ok := b.ballot.owner(own.id)
	if !ok || directory != own.directory {
		return fmt.Errorf(
			"%s belongs to the directory with the id %s, and this is %s of node %d: one of the two was copied from elsewhere, or node.id has changed",
			ballotName, directory, own.directory, own.id)
	}
	v.id = id
	return nil
}

// alignLog checks that the log continues the snapshot, and resets the log if it ends before the
// snapshot.
func (v *voter) alignLog(newest snapshot, damage []error) error {
	d := v.disk
	begin := d.log.LogStart()
	end := d.log.LogEnd()
	next := newest.next
	if begin > next {
		err := fmt.Errorf("the snapshot ends at offset %d, but the log has offsets %d to %d", next, begin, end)
		if next == 0 {
			err = fmt.Errorf("the log begins at offset %d and there is no snapshot of the records before it", begin)
		}
		return errors.Join(append([]error{err}, damage...)...)
	}
	if known := d.ballot.ballot.commit; known > uint64(max(end, next)) {
		return fmt.Errorf("%w: it ends at offset %d, and all below offset %d was committed in %s", errLost, max(end, next), known, d.store.dir)
	}
	switch {
	case end >= next:
		return nil
	case v.sole:
		return errors.Join(append([]error{fmt.Errorf("the snapshot ends at offset %d, but the log has offsets %d to %d", next, begin, end)}, damage...)...)
	}
	// A crash has interrupted the installation of a snapshot from the leader.
	return d.log.ResetTo(next)
}

// startRaft starts Raft on the restored state.
func (v *voter) startRaft(committed uint64) error {
	d := v.disk
	d.known = d.last()
	lastTerm, err := d.Term(d.known)
	if err != nil {
		return err
	}
	v.noteMembers()
	b := d.ballot.ballot
	only := len(v.voterIDs()) == 1 && v.votes()
	switch {
	case v.sole && (!only || len(v.members) > 1):
		return refusal{fmt.Errorf("this node is one of %d members, but the configuration names no others: "+
			"name the voters in controller.quorum.bootstrap.servers, in place of a controller.quorum.voters with only this node", len(v.members))}
	case v.sole:
		// There is no other voter, so this one may be elected again in the last term of its log. A
		// new term would have to be stored first, and would delay the start.
		b.term, b.vote = max(b.term, max(lastTerm, 1)-1), 0
	case b.term >= lastTerm:
	// A single voter does not store its terms, and a new one has no ballot yet.
	case only && (d.ballot.known || (v.image.ClusterID() != "" && v.image.BrokerCount() <= 1)):
		b.term, b.vote = lastTerm, v.id
	case v.o.TrustCopy && d.ballot.known: // an operator has put in the newer log of another node
		b.term, b.vote = lastTerm, v.id
	default:
		return fmt.Errorf("the log has term %d, but %s ends at term %d: this voter has lost its latest votes in %s",
			lastTerm, ballotName, b.term, v.o.Path)
	}
	v.term = b.term
	d.hard = &raftpb.HardState{Term: new(b.term), Vote: new(b.vote), Commit: new(committed)}
	v.raft, err = raft.NewRawNode(&raft.Config{
		ID:                        v.id,
		ElectionTick:              int((v.election() + v.heartbeat - 1) / v.heartbeat),
		HeartbeatTick:             1,
		Storage:                   d,
		Applied:                   committed,
		MaxSizePerMsg:             1 << 20,
		MaxCommittedSizePerReady:  maxGroupBytes,
		MaxUncommittedEntriesSize: raftMaxUncommitted,
		MaxInflightMsgs:           256,
		MaxInflightBytes:          2 * maxProposalBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		// ReadOnlySafe uses no leases. Leases would rely on the clocks of all voters.
		ReadOnlyOption: raft.ReadOnlySafe,
		// Proposals are not forwarded, because a decision needs the newest image.
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		AsyncStorageWrites:        true, // see backlog.go
		Logger:                    raftLogger{v.o.Log},
	})
	if err != nil {
		return err
	}
	v.awaitFirstLeader()
	if only {
		v.due = v.now // there is no leader to wait for
	}
	v.status.set(v)
	return nil
}
