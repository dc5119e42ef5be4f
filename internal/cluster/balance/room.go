package balance

import (
	"cmp"
	"math"
	"slices"
)

// Misfit is a new replica for which no disk has room.
type Misfit struct {
	Topic     string
	Partition int32
	Size      int64
	Node      int32 // the planned node
	Room      int64 // the most that one of its disks can take besides the larger copies
}

// Fit changes the places in after so that no disk gets more bytes than it has room for. Space that
// the plan frees does not count, because a replica is deleted only after it has been copied.
//
// A new replica takes another disk of its node if it must. If it replaces the replica of a leaving
// node, it may also take another node. Otherwise it is a misfit, and its partition keeps the places
// of before. stayed counts the moves between the disks of a node that are dropped.
func Fit(nodes []Node, before, after []Partition) (misfits []Misfit, stayed int) {
	best := tryFit(nodes, before, after, false)
	if len(best.misfits) > 0 {
		if tight := tryFit(nodes, before, after, true); len(tight.misfits) < len(best.misfits) {
			best = tight
		}
	}
	copy(after, best.after)
	return best.misfits, best.stayed
}

// fitting is one attempt of Fit.
type fitting struct {
	nodes []Node
	index map[int32]int // index in nodes, by id
	room  [][]int64     // bytes that are left, by node and disk
	// tight chooses the fullest disk that can take a replica, which leaves the most room for the
	// next.
	tight bool

	after   []Partition
	misfits []Misfit
	stayed  int
}

func tryFit(nodes []Node, before, planned []Partition, tight bool) *fitting {
	f := &fitting{nodes: nodes, index: map[int32]int{}, tight: tight, after: slices.Clone(planned)}
	for i, n := range nodes {
		room := slices.Clone(n.Room)
		for disk := range room {
			if room[disk] < 0 {
				room[disk] = math.MaxInt64
			}
		}
		f.index[n.ID], f.room = i, append(f.room, room)
	}
	var changed []int
	for i := range f.after {
		if p := &f.after[i]; !slices.Equal(p.Replicas, before[i].Replicas) || !slices.Equal(p.Disks, before[i].Disks) {
			p.Replicas, p.Disks = slices.Clone(p.Replicas), slices.Clone(p.Disks)
			changed = append(changed, i)
		}
	}
	slices.SortStableFunc(changed, func(a, b int) int { return cmp.Compare(planned[b].Size, planned[a].Size) })
	for _, i := range changed {
		f.placeNew(&before[i], &f.after[i])
	}
	for _, i := range changed {
		f.moveBetweenDisks(&before[i], &f.after[i])
	}
	return f
}

// placeNew finds room for the replicas that a partition gets on other nodes.
func (f *fitting) placeNew(was, p *Partition) {
	forced := slices.ContainsFunc(was.Replicas, func(id int32) bool { n, known := f.index[id]; return known && f.nodes[n].State == Leaving })
	type place struct{ position, node, disk int }
	var places []place
	for position, id := range p.Replicas {
		planned, known := f.index[id]
		if !known || len(f.room[planned]) == 0 || slices.Contains(was.Replicas, id) {
			continue
		}
		node := planned
		if forced && f.most(node) <= p.Size {
			node = f.otherNode(p, position)
		}
		if node < 0 || f.most(node) <= p.Size {
			f.misfits = append(f.misfits, Misfit{p.Topic, p.Number, p.Size, id, f.most(planned)})
			*p = *was
			return
		}
		if node != planned {
			p.Replicas[position], p.Disks[position] = f.nodes[node].ID, ""
		}
		places = append(places, place{position, node, f.chooseDisk(node, p.Disks[position], p.Size)})
	}
	for _, at := range places {
		f.room[at.node][at.disk] -= p.Size
		if len(f.room[at.node]) > 1 {
			p.Disks[at.position] = f.nodes[at.node].Disks[at.disk]
		}
	}
}

// most returns the largest room of the disks of a node.
func (f *fitting) most(node int) int64 { return slices.Max(f.room[node]) }

// chooseDisk returns a disk for a replica that fits on the node.
func (f *fitting) chooseDisk(node int, planned string, size int64) int {
	room := f.room[node]
	if disk := slices.Index(f.nodes[node].Disks, planned); disk >= 0 && !f.tight && size < room[disk] {
		return disk
	}
	best := slices.Index(room, f.most(node))
	for disk := range room {
		if f.tight && size < room[disk] && room[disk] < room[best] {
			best = disk
		}
	}
	return best
}

// otherNode returns an open node with room for the replica at a position, or -1. It prefers a rack
// with few of the other replicas, and then the most room.
func (f *fitting) otherNode(p *Partition, position int) int {
	best, bestInRack := -1, 0
	for node, n := range f.nodes {
		if n.State != Open || len(f.room[node]) == 0 || f.most(node) <= p.Size || slices.Contains(p.Replicas, n.ID) {
			continue
		}
		inRack := 0
		for i, id := range p.Replicas {
			if other, known := f.index[id]; known && i != position && f.nodes[other].Rack == n.Rack {
				inRack++
			}
		}
		if best < 0 || cmp.Or(inRack-bestInRack, cmp.Compare(f.most(best), f.most(node))) < 0 {
			best, bestInRack = node, inRack
		}
	}
	return best
}

// moveBetweenDisks keeps a replica on its disk if the planned disk of the same node lacks room.
func (f *fitting) moveBetweenDisks(was, p *Partition) {
	for position, id := range p.Replicas {
		from, to := was.Disk(id), p.Disk(id)
		node, known := f.index[id]
		if !known || from == "" || from == to {
			continue
		}
		switch disk := slices.Index(f.nodes[node].Disks, to); {
		case disk < 0 || disk >= len(f.room[node]):
		case p.Size < f.room[node][disk]:
			f.room[node][disk] -= p.Size
		default:
			p.Disks[position] = from
			f.stayed++
		}
	}
}
