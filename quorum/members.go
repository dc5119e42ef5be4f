package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Members of the quorum are voters and observers. A leader records the initial voters in the image.
// Before that, the ballot names them. A decision that changes the members is an entry of its own
// kind, because Raft must know the change. It is a raftpb.ConfChange with the records as its
// context. It changes one member, and the next change must wait until it is applied.

// ErrMembersChange is the error of a proposal that changes the members while another such change is
// in progress. The proposal may be repeated at once.
var ErrMembersChange = errors.New("quorum: another change of the members of the metadata quorum is not finished yet")

// initialVoterID returns the Raft id of an initial voter. These ids begin at 1.
func initialVoterID(node int32) uint64 { return uint64(node) + 1 }

// RaftID returns the Raft id of a member that is not an initial voter. The id depends on the
// directory. So a voter that has lost its disk returns under a new id, and its old votes and log
// position do not count for it.
func RaftID(node int32, directory wire.UUID) uint64 {
	return uint64(binary.BigEndian.Uint32(directory[:])|1<<31)<<32 | initialVoterID(node)
}

// nodeID returns the node id for a Raft id, or NoLeader for 0.
func nodeID(id uint64) int32 { return int32(uint32(id)) - 1 }

// initialVoter returns an initial voter as a member of its quorum.
func initialVoter(node int32, directory wire.UUID) meta.Node {
	return meta.Node{ID: node, Raft: initialVoterID(node), Directory: directory, Votes: true}
}

// membersOf returns all members according to an image.
func (v *voter) membersOf(im *meta.Image) (list []meta.Node) {
	im.EachNode(func(m *meta.Node) bool {
		list = append(list, *m)
		return true
	})
	if list == nil {
		return v.disk.ballot.ballot.initialVoters()
	}
	return list
}

// noteMembers updates the members of this voter from its present image.
func (v *voter) noteMembers() {
	v.members = map[uint64]meta.Node{}
	for _, m := range v.membersOf(v.image) {
		v.members[m.Raft] = m
	}
	for id := range v.contacts {
		if _, ok := v.members[id]; !ok {
			delete(v.contacts, id)
		}
	}
}

// votes reports whether this node may vote and lead, according to its image.
func (v *voter) votes() bool { return v.members[v.id].Votes }

// voterIDs returns the Raft ids of the voters in ascending order.
func (v *voter) voterIDs() []uint64 { return confState(v.membersOf(v.image)).Voters }

// confState returns the members in the form that Raft uses.
func confState(members []meta.Node) *raftpb.ConfState {
	c := &raftpb.ConfState{AutoLeave: new(false)}
	for _, m := range members {
		if m.Votes {
			c.Voters = append(c.Voters, m.Raft)
		} else {
			c.Learners = append(c.Learners, m.Raft)
		}
	}
	slices.Sort(c.Voters)
	slices.Sort(c.Learners)
	return c
}

// changesMembers reports whether any of the records changes the members.
func changesMembers(records []meta.Record) bool {
	return slices.ContainsFunc(records, func(r meta.Record) bool {
		switch r.(type) {
		case meta.NodeRecord, meta.RemoveNodeRecord:
			return true
		}
		return false
	})
}

// confChange returns the change of the members between the tail and the image next, in the form
// that Raft uses. It is nil if the members stay the same.
func (v *voter) confChange(next *meta.Image) (*raftpb.ConfChange, error) {
	was := map[uint64]bool{} // value: whether the member votes
	for _, m := range v.membersOf(v.tail) {
		was[m.Raft] = m.Votes
	}
	var change *raftpb.ConfChange
	count := 0
	add := func(kind raftpb.ConfChangeType, id uint64) {
		change = &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(id)}
		count++
	}
	for _, m := range v.membersOf(next) {
		voted, member := was[m.Raft]
		delete(was, m.Raft)
		if member && voted == m.Votes {
			continue
		}
		if m.Votes {
			add(raftpb.ConfChangeAddNode, m.Raft)
		} else {
			add(raftpb.ConfChangeAddLearnerNode, m.Raft)
		}
	}
	for id := range was { // the members that next lacks
		add(raftpb.ConfChangeRemoveNode, id)
	}
	switch {
	case count == 0:
		return nil, nil
	case count > 1:
		return nil, fmt.Errorf("quorum: a decision changes %d members, but may change only one", count)
	case v.applied < v.termStart || v.changedAt > v.applied:
		return nil, ErrMembersChange
	}
	return change, nil
}

// decodeChange decodes an entry that changes the members into the change and the records.
func decodeChange(data []byte) (*raftpb.ConfChange, []meta.Record, error) {
	change := &raftpb.ConfChange{}
	if err := proto.Unmarshal(data, change); err != nil {
		return nil, nil, err
	}
	if change.GetNodeId() == 0 || change.Type == nil {
		return nil, nil, errors.New("a change of the members without a member")
	}
	records, err := decodeDecision(nil, change.GetContext())
	return change, records, err
}

// nodeIDs returns the node ids for a list of Raft ids.
func nodeIDs(ids []uint64) []int32 {
	nodes := make([]int32, len(ids))
	for i, id := range ids {
		nodes[i] = nodeID(id)
	}
	return nodes
}
