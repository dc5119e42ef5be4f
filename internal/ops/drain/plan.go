package drain

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/diskmove"
	"github.com/millrace/millrace/internal/ops/problem"
)

// Plan has the moves that empty a log directory.
type Plan struct {
	Moves []diskmove.Move `json:"moves"`
	Bytes int64           `json:"bytes_to_copy"`
	// Damaged and LongNames are replicas that a broker cannot move between its disks.
	Damaged   []client.PartitionName `json:"damaged"`
	LongNames []client.PartitionName `json:"long_names"`

	arriving []diskmove.Move // moves into the directory
}

// Load is the content of a log directory.
type Load struct {
	Replicas int
	Bytes    int64
}

func (l Load) with(size int64) Load { return Load{l.Replicas + 1, l.Bytes + size} }

// LoadsOf returns the load of each directory.
func LoadsOf(dirs *ops.LogDirs) map[string]Load {
	loads := map[string]Load{}
	for _, r := range dirs.Replicas {
		loads[r.Dir] = loads[r.Dir].with(r.Size)
	}
	return loads
}

// targets are the directories that take the replicas.
type targets struct {
	paths []string
	loads map[string]Load
	rooms map[string]int64 // bytes that each can still take
}

// targetsFor returns the other usable directories, as they will be after the moves in progress.
func (n *Node) targetsFor(dir string) *targets {
	t := &targets{loads: LoadsOf(&n.LogDirs), rooms: map[string]int64{}}
	t.paths = slices.DeleteFunc(slices.Clone(n.Usable), func(other string) bool { return other == dir })
	for _, other := range t.paths {
		if t.rooms[other] = n.RoomIn(other); t.rooms[other] < 0 {
			t.rooms[other] = math.MaxInt64
		}
	}
	for name, future := range n.Futures {
		size := n.Replicas[name].Size
		t.loads[future.Dir] = t.loads[future.Dir].with(size)
		t.rooms[future.Dir] -= max(0, size-future.Size)
	}
	return t
}

// place chooses a directory for each move, the largest first. It evens out the bytes, and for empty
// replicas their number. With tight it takes the fullest directory instead, which leaves the most room
// for the next replica. It returns a move that fits nowhere, or nil.
func (t *targets) place(moves []diskmove.Move, tight bool) *diskmove.Move {
	for i := range moves {
		m := &moves[i]
		fitting := slices.DeleteFunc(slices.Clone(t.paths), func(dir string) bool { return t.rooms[dir] <= m.Size })
		if len(fitting) == 0 {
			return m
		}
		m.To = slices.MinFunc(fitting, func(a, b string) int {
			byCount := cmp.Compare(t.loads[a].Replicas, t.loads[b].Replicas)
			switch {
			case m.Size == 0:
				return byCount
			case tight:
				return cmp.Compare(t.rooms[a], t.rooms[b])
			}
			return cmp.Or(cmp.Compare(t.loads[a].Bytes, t.loads[b].Bytes), byCount)
		})
		t.loads[m.To], t.rooms[m.To] = t.loads[m.To].with(m.Size), t.rooms[m.To]-m.Size
	}
	return nil
}

// planDrain plans the moves out of a directory. A move in progress keeps its target.
func (n *Node) planDrain(dir string) (*Plan, error) {
	if slices.ContainsFunc(n.All, func(d ops.LogDir) bool { return d.Path == dir && d.Failed }) {
		return nil, problem.New(problem.Failed, "disk_failed", fmt.Sprintf("%s of node %d has failed, so its replicas cannot be read", dir, n.ID),
			"restart the node if the disk works again; otherwise replace the disk, and the node fetches the replicas from the other nodes")
	}
	p := &Plan{Moves: []diskmove.Move{}, Damaged: []client.PartitionName{}, LongNames: []client.PartitionName{}}
	var fresh []diskmove.Move
	for name, r := range n.Replicas {
		m := diskmove.Move{PartitionName: name, Broker: n.ID, From: r.Dir, To: n.Futures[name].Dir, Size: r.Size}
		switch {
		case m.To == dir:
			p.arriving = append(p.arriving, m)
		case m.From != dir:
		case n.Damaged[name]:
			p.Damaged = append(p.Damaged, name)
		case !movable(name):
			p.LongNames = append(p.LongNames, name)
		case slices.Contains(n.Usable, m.To):
			p.Moves, p.Bytes = append(p.Moves, m), p.Bytes+m.Size
		default:
			fresh, p.Bytes = append(fresh, m), p.Bytes+m.Size
		}
	}
	largestFirst := func(a, b diskmove.Move) int { return cmp.Or(cmp.Compare(b.Size, a.Size), a.Compare(b.PartitionName)) }
	slices.SortFunc(fresh, largestFirst)
	slices.SortFunc(p.Moves, largestFirst)
	slices.SortFunc(p.Damaged, client.PartitionName.Compare)
	slices.SortFunc(p.LongNames, client.PartitionName.Compare)
	if t := n.targetsFor(dir); t.place(fresh, false) != nil {
		if len(t.paths) == 0 {
			return nil, problem.New(problem.Failed, "no_other_disk",
				fmt.Sprintf("node %d has no other working log directory without a cordon for the replicas of %s", n.ID, dir),
				fmt.Sprintf("add a disk to log.dirs, uncordon one, or take the node out with millrace cluster decommission %d", n.ID))
		}
		if misfit := n.targetsFor(dir).place(fresh, true); misfit != nil {
			return nil, problem.New(problem.Failed, "no_room",
				fmt.Sprintf("the other disks of node %d lack the room for the %s of %s: %s with %s fits on none",
					n.ID, text.Size(p.Bytes), dir, misfit.PartitionName, text.Size(misfit.Size)),
				"free some space, add a disk, or give some replicas to other nodes with millrace cluster move")
		}
	}
	p.Moves = append(p.Moves, fresh...)
	return p, nil
}

// Stuck returns the error for the replicas that stay in the directory, or nil.
func (p *Plan) Stuck(dir string) error {
	switch {
	case len(p.Damaged) > 0:
		return problem.New(problem.Failed, "not_empty", fmt.Sprintf("damaged replicas stay in %s: %s", dir, client.FormatPartitions(p.Damaged)),
			"a cluster fetches them again; without another replica, stop the node and run millrace log repair; then run the command again")
	case len(p.LongNames) > 0:
		return problem.New(problem.Failed, "not_empty",
			fmt.Sprintf("replicas stay in %s, because the names of their topics are too long for a move: %s", dir, client.FormatPartitions(p.LongNames)),
			"give them to another node with millrace cluster move, or stop the node cleanly and move their partition directories")
	}
	return nil
}

// movable reports whether the directory of a move can have the whole name of the partition. Kafka has
// the same limit (KAFKA-4893). It repeats engine.Movable, because that package needs 64-bit Linux.
func movable(name client.PartitionName) bool {
	const longestName, idDigits = 255, 32
	return len(fmt.Sprintf("%s-%d.-future", name.Topic, name.Partition))+idDigits <= longestName
}
