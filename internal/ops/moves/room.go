package moves

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/cluster/balance"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
)

// fit changes the places in after so that each copy has room on its disk. It returns an error if a
// replica of the leaving node fits nowhere, or if a node is too small for its share of a rebalance.
func (p *Plan) fit(s *ops.Snapshot, nodes []balance.Node, before, after []balance.Partition, leaving int32) error {
	if leaving == NoNode {
		if err := checkShares(s, before, after); err != nil {
			return err
		}
	}
	p.reserveForBegunCopies(s, nodes)
	misfits, stayed := balance.Fit(nodes, before, after)
	if stayed > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("the disks stay uneven, because they lack the room for %s between them", text.Counted(stayed, "move")))
	}
	switch {
	case len(misfits) == 0:
	case leaving != NoNode:
		return problem.New(problem.Failed, "no_room", describeMisfit(misfits[0])+", and no other node can take it",
			"free some space, or add a node or a larger disk")
	default:
		p.Notes = append(p.Notes, fmt.Sprintf("the plan leaves out %s for lack of room", text.Counted(len(misfits), "move")))
		p.NoRoom = problem.New(problem.Failed, "no_room", "the cluster does not get balanced: "+describeMisfit(misfits[0]),
			"run the command again if other moves have freed space there; otherwise "+roomRemedy(misfits[0].Node))
	}
	return nil
}

func describeMisfit(m balance.Misfit) string {
	return fmt.Sprintf("%s has %s, but no disk of node %d has room for more than %s",
		client.PartitionName{Topic: m.Topic, Partition: m.Partition}, text.Size(m.Size), m.Node, text.Size(m.Room))
}

func roomRemedy(id int32) string {
	return fmt.Sprintf("free some space, add a node, or leave this one out: millrace config set broker/%d 'cordoned.log.dirs=*'", id)
}

// checkShares returns an error if a node would grow by more than all its disks can take.
func checkShares(s *ops.Snapshot, before, after []balance.Partition) error {
	more := map[int32]int64{}
	for i := range after {
		for _, id := range after[i].Replicas {
			more[id] += after[i].Size
		}
		for _, id := range before[i].Replicas {
			more[id] -= before[i].Size
		}
	}
	for _, n := range s.Nodes {
		if n.Room >= 0 && more[n.ID] > n.Room {
			return problem.New(problem.Failed,
				"no_room", fmt.Sprintf("node %d would get %s more, but has room for %s", n.ID, text.Size(more[n.ID]), text.Size(n.Room)), roomRemedy(n.ID))
		}
	}
	return nil
}

// reserveForBegunCopies lowers the room of the disks by the rest of the copies in progress. nodes
// has the order of the survey.
func (p *Plan) reserveForBegunCopies(s *ops.Snapshot, nodes []balance.Node) {
	reserve := func(id int32, begun ops.ReplicaCopy, size int64) {
		at, _ := slices.BinarySearchFunc(s.Nodes, id, ops.CompareNode)
		if n, disk := &nodes[at], slices.Index(nodes[at].Disks, begun.Dir); disk >= 0 && n.Room[disk] > 0 {
			n.Room[disk] = max(0, n.Room[disk]-max(0, size-begun.Size))
		}
	}
	for _, m := range p.Continued {
		for _, id := range m.Added() {
			reserve(id, s.Node(id).Replicas[m.PartitionName], m.Size)
		}
	}
	for _, m := range p.DiskMoves {
		reserve(m.Broker, s.Node(m.Broker).Futures[m.PartitionName], m.Size)
	}
}
