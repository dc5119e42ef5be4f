package quorum

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Introduction is the response of a node to another node that looks for its quorum.
type Introduction struct {
	Node      int32
	Directory wire.UUID
	ClusterID string      // "" before the cluster has an id that other nodes know
	Founders  []meta.Node // initial voters of its quorum; nil if the node is looking for one, too
	Nodes     []meta.Node // present members of that quorum; nil: the initial voters
	// Sees lists the nodes that responded at the configured addresses. It is nil until all have
	// responded.
	Sees []meta.Node
	// Incarnation identifies the process that responds. It is zero in older releases.
	Incarnation wire.UUID `json:",omitzero"`
	// Replicates states that the node wants a new cluster to keep three replicas by default.
	Replicates bool `json:",omitempty"`
	// ControllerOnly states that the node lacks the broker role.
	ControllerOnly bool `json:",omitempty"`
	// Level is meta.Image.ReachableLevel of its cluster. It is 0 in releases below level 6.
	Level int16 `json:",omitempty"`
}

// Member returns the entry of a node among the members of the introduced quorum, or nil.
func (a *Introduction) Member(node int32) *meta.Node {
	list := a.Nodes
	if list == nil {
		list = a.Founders
	}
	if i := slices.IndexFunc(list, func(n meta.Node) bool { return n.ID == node }); i >= 0 {
		return &list[i]
	}
	return nil
}

// FindQuorum finds the quorum of a node that does not belong to one yet. asked holds the configured
// addresses, and responses has the latest response from each, or nil. The result is nil if it is
// too early to decide. Then the node asks again. The nodes that responded are stored in me.Sees,
// for other nodes that ask.
//
// If a response names a quorum, the node joins it. A new quorum is created by all configured nodes,
// under three conditions: all have responded, none belongs to a quorum, and each sees the same
// nodes with the same directories. So nodes with the same configured addresses never create two
// quorums, even if some restart or lose their disks meanwhile. An initial voter stores the result,
// and reports it from then on, also after a crash.
func FindQuorum(me *Introduction, asked []string, responses []*Introduction) (*Introduction, error) {
	me.Sees = nil
	var found *Introduction
	at := ""
	sees := make([]meta.Node, 0, len(responses))
	for i, a := range responses {
		switch {
		case a == nil:
			continue
		case a.Founders == nil:
		case found == nil:
			found, at = a, asked[i]
		case a.ClusterID != "" && found.ClusterID != "" && a.ClusterID != found.ClusterID:
			return nil, fmt.Errorf("%s belongs to the cluster %s, and %s to the cluster %s: configure the nodes of one cluster only",
				at, found.ClusterID, asked[i], a.ClusterID)
		}
		n := initialVoter(a.Node, a.Directory)
		n.Host = asked[i]
		sees = append(sees, n)
	}
	if found != nil {
		return found, nil
	}
	if len(sees) < len(asked) {
		return nil, nil
	}
	slices.SortFunc(sees, func(a, b meta.Node) int { return cmp.Compare(a.ID, b.ID) })
	for i := range sees[1:] {
		if a, b := &sees[i], &sees[i+1]; a.ID == b.ID {
			return nil, fmt.Errorf("%s and %s are both node %d: each node needs its own node.id, and must be configured only once", a.Host, b.Host, a.ID)
		}
	}
	me.Sees = sees
	if !slices.ContainsFunc(sees, func(n meta.Node) bool { return n.Directory == me.Directory }) {
		return nil, nil // the configured nodes create the quorum without this node
	}
	for _, a := range responses {
		if a.Directory != me.Directory && !slices.EqualFunc(a.Sees, sees, sameNode) {
			return nil, nil
		}
	}
	return &Introduction{Node: me.Node, Directory: me.Directory, Founders: sees}, nil
}

func sameNode(a, b meta.Node) bool {
	return a.ID == b.ID && a.Directory == b.Directory
}
