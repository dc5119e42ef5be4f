package clustercmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/diskmove"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/cluster/balance"
)

// fit changes the places in after so that each copy has room on its disk. It returns an error if a
// replica of the leaving node fits nowhere, or if a node is too small for its share of a rebalance.
func (p *plan) fit(s *survey.Cluster, nodes []balance.Node, before, after []balance.Partition, leaving int32) error {
	if leaving == noNode {
		if err := checkShares(s, before, after); err != nil {
			return err
		}
	}
	p.reserveForBegunCopies(s, nodes)
	misfits, stayed := balance.Fit(nodes, before, after)
	if stayed > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("the disks stay uneven, because they lack the room for %s between them", cli.Counted(stayed, "move")))
	}
	switch {
	case len(misfits) == 0:
	case leaving != noNode:
		return cli.NewFailure(cli.ExitFailed, "no_room", describeMisfit(misfits[0])+", and no other node can take it",
			"free some space, or add a node or a larger disk")
	default:
		p.Notes = append(p.Notes, fmt.Sprintf("the plan leaves out %s for lack of room", cli.Counted(len(misfits), "move")))
		p.noRoom = cli.NewFailure(cli.ExitFailed, "no_room", "the cluster does not get balanced: "+describeMisfit(misfits[0]),
			"run the command again if other moves have freed space there; otherwise "+roomRemedy(misfits[0].Node))
	}
	return nil
}

func describeMisfit(m balance.Misfit) string {
	return fmt.Sprintf("%s has %s, but no disk of node %d has room for more than %s",
		client.PartitionName{Topic: m.Topic, Partition: m.Partition}, cli.SizeOf(m.Size), m.Node, cli.SizeOf(m.Room))
}

func roomRemedy(id int32) string {
	return fmt.Sprintf("free some space, add a node, or leave this one out: millrace config set broker/%d 'cordoned.log.dirs=*'", id)
}

// checkShares returns an error if a node would grow by more than all its disks can take.
func checkShares(s *survey.Cluster, before, after []balance.Partition) error {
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
			return cli.NewFailure(cli.ExitFailed,
				"no_room", fmt.Sprintf("node %d would get %s more, but has room for %s", n.ID, cli.SizeOf(more[n.ID]), cli.SizeOf(n.Room)), roomRemedy(n.ID))
		}
	}
	return nil
}

// reserveForBegunCopies lowers the room of the disks by the rest of the copies in progress. nodes
// has the order of the survey.
func (p *plan) reserveForBegunCopies(s *survey.Cluster, nodes []balance.Node) {
	reserve := func(id int32, begun survey.ReplicaCopy, size int64) {
		at, _ := slices.BinarySearchFunc(s.Nodes, id, survey.CompareNode)
		if n, disk := &nodes[at], slices.Index(nodes[at].Disks, begun.Dir); disk >= 0 && n.Room[disk] > 0 {
			n.Room[disk] = max(0, n.Room[disk]-max(0, size-begun.Size))
		}
	}
	for _, m := range p.Continued {
		for _, id := range m.added() {
			reserve(id, s.Node(id).Replicas[m.PartitionName], m.Size)
		}
	}
	for _, m := range p.DiskMoves {
		reserve(m.Broker, s.Node(m.Broker).Futures[m.PartitionName], m.Size)
	}
}

// findRoom returns an error unless each new replica of the command move has room on a disk of its
// broker. It returns the disks for the brokers on which the choice matters, and sets the sizes.
func (d *moveDocument) findRoom(ctx context.Context, cl *client.Cluster) (places []diskmove.Move, err error) {
	if !slices.ContainsFunc(d.Partitions, func(row moveRow) bool { return len(without(row.To, row.From...)) > 0 }) {
		return nil, nil
	}
	s := new(survey.Cluster)
	if err := s.ReadNodes(ctx, cl); err != nil {
		return nil, err
	}
	var before, after []balance.Partition
	incoming := map[int32]int64{}
	for i := range d.Partitions {
		row := &d.Partitions[i]
		row.size = s.Size(row.PartitionName, row.From)
		p := balance.Partition{Topic: row.Topic, Number: row.Partition, Size: row.size, Replicas: row.From}
		before = append(before, p)
		p.Replicas, p.Disks = slices.Clone(row.To), make([]string, len(row.To))
		after = append(after, p)
		for _, id := range without(row.To, row.From...) {
			incoming[id] += row.size
		}
	}
	if misfits, _ := balance.Fit(planNodes(s, noNode), before, after); len(misfits) > 0 {
		return nil, cli.NewFailure(cli.ExitFailed, "no_room", describeMisfit(misfits[0]), "free some space, or name other brokers in --to")
	}
	for i, row := range d.Partitions {
		for _, id := range without(row.To, row.From...) {
			n, dir := s.Node(id), after[i].Disk(id)
			if dir != "" && slices.ContainsFunc(n.Usable, func(other string) bool { return n.RoomIn(other) <= incoming[id] }) {
				places = append(places, diskmove.Move{PartitionName: row.PartitionName, Broker: id, To: dir, Size: row.size})
			}
		}
	}
	return places, nil
}
