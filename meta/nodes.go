package meta

import (
	"fmt"

	"github.com/millrace/millrace/wire"
)

// Node is a member of the metadata quorum: a voter or an observer. It is immutable. The image has
// nodes once the initial voters of the cluster have been recorded. A single node has none.
type Node struct {
	ID int32
	// Raft is the id of the node in Raft. It differs for each directory, so a node that lost its
	// disk is not mistaken for its former self.
	Raft uint64
	// Directory is the id of the log directory with the node's votes. It is zero if unknown.
	Directory wire.UUID
	Host      string // address at which the other nodes reach it
	Port      int
	Votes     bool
}

// Node returns the member with that id, or nil.
func (im *Image) Node(id int32) *Node {
	n, _ := getKey(im.nodes, id)
	return n
}

// EachNode calls f for every member, ordered by id, until f returns false.
func (im *Image) EachNode(f func(*Node) bool) {
	im.nodes.each(func(_ int32, n *Node) bool { return f(n) })
}

// NodeCount returns the number of members.
func (im *Image) NodeCount() int { return im.nodes.count }

// SameNodes reports whether no record between two images of one log has changed the members.
func (im *Image) SameNodes(old *Image) bool {
	a, b := im.nodes.chunks, old.nodes.chunks
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// VoterCount returns the number of voters.
func (im *Image) VoterCount() (count int) {
	im.EachNode(func(n *Node) bool {
		if n.Votes {
			count++
		}
		return true
	})
	return count
}

// WriteFounders returns the records that name the first voters of a cluster. It returns none if the
// image already has members.
func WriteFounders(im *Image, initialVoters []Node) (rs []Record) {
	if im.NodeCount() > 0 {
		return nil
	}
	for _, n := range initialVoters {
		rs = append(rs, NodeRecord{n})
	}
	return rs
}

// errUnwritten refuses requests that arrive before the initial voters have been recorded. The
// caller repeats them.
var errUnwritten = refused(wire.NotController, "The first voters of the metadata quorum have not been recorded yet")

// AdmitNode adds a node to the metadata quorum as an observer, or records its new address.
//
// If the node has another directory than before, its old membership must end first. An observer is
// removed, and the node asks again. A voter loses its vote only if replaces is true, because the
// other voters relied on the votes in the old directory.
func AdmitNode(im *Image, n Node, replaces bool) ([]Record, error) {
	was := im.Node(n.ID)
	switch {
	case im.NodeCount() == 0:
		return nil, errUnwritten
	case n.ID < 0 || n.Raft == 0 || n.Directory.IsZero() || n.Host == "" || n.Port <= 0:
		return nil, refused(wire.InvalidRequest, "Node %d at %s:%d with directory %s cannot be a member of the metadata quorum",
			n.ID, n.Host, n.Port, n.Directory)
	case was == nil:
		n.Votes = false
		return []Record{NodeRecord{n}}, nil
	case was.Directory != n.Directory && !was.Directory.IsZero():
		switch {
		case was.Votes && replaces:
			return RemoveVoter(im, n.ID, was.Directory)
		case was.Votes:
			return nil, refused(wire.InvalidVoterKey, "%s", LostVoter(was, n.Directory))
		}
		return []Record{RemoveNodeRecord{n.ID}}, nil
	}
	n.Raft, n.Votes = was.Raft, was.Votes
	if n == *was {
		return nil, nil
	}
	return []Record{NodeRecord{n}}, nil
}

// LostVoter returns the message for a voter that comes back with another directory.
func LostVoter(was *Node, directory wire.UUID) string {
	return fmt.Sprintf(
		"Node %d votes in the metadata quorum with directory %s, but now has directory %s. Its votes were in the old one, so it cannot continue as a voter. "+
			"If the disk is lost for good, run `millrace cluster voter remove %[1]d`, start this node again, and run `millrace cluster voter add %[1]d` "+
			"(with Kafka's tools: kafka-metadata-quorum.sh remove-controller --controller-id %[1]d --controller-directory-id %[2]s); %[4]s",
		was.ID, was.Directory, directory, RecoverMajority)
}

// LostMajority is the advice for a cluster without the command `cluster recover`.
//
// Deprecated: Use RecoverMajority instead.
const LostMajority = "if a majority of the voters has lost its disks, stop no broker, and run `millrace backup` now"

// RecoverMajority is the advice for a cluster whose metadata quorum cannot return by itself.
const RecoverMajority = "if a majority of the voters has lost its disks, stop all nodes and run `millrace cluster recover DIR`"

// AddVoter turns an observer into a voter.
func AddVoter(im *Image, id int32, directory wire.UUID) ([]Record, error) {
	n := im.Node(id)
	switch {
	case im.NodeCount() == 0:
		return nil, errUnwritten
	case n != nil && n.Votes:
		return nil, refused(wire.DuplicateVoter, "The voter id for node %d with directory %s is already part of the set of voters", id, n.Directory)
	case n == nil || n.Directory != directory:
		return nil, refused(wire.InvalidRequest, "Node %d with directory %s does not follow the metadata quorum. Start the node before you add it as a voter",
			id, directory)
	}
	voter := *n
	voter.Votes = true
	return []Record{NodeRecord{voter}}, nil
}

// RemoveVoter turns a voter into an observer.
func RemoveVoter(im *Image, id int32, directory wire.UUID) ([]Record, error) {
	n := im.Node(id)
	switch {
	case im.NodeCount() == 0:
		return nil, errUnwritten
	case n == nil || !n.Votes || n.Directory != directory:
		return nil, refused(wire.VoterNotFound, "Node %d with directory %s is not a voter", id, directory)
	case im.VoterCount() == 1:
		return nil, refused(wire.InvalidRequest, "Node %d is the only voter, and the metadata quorum needs one", id)
	}
	observer := *n
	observer.Votes = false
	return []Record{NodeRecord{observer}}, nil
}
