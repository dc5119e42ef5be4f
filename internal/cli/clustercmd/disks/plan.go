package disks

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/diskmove"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/client"
)

// plan has the moves that empty a log directory.
type plan struct {
	Moves []diskmove.Move `json:"moves"`
	Bytes int64           `json:"bytes_to_copy"`
	// Damaged and LongNames are replicas that a broker cannot move between its disks.
	Damaged   []client.PartitionName `json:"damaged"`
	LongNames []client.PartitionName `json:"long_names"`

	arriving []diskmove.Move // moves into the directory
}

// load is the content of a log directory.
type load struct {
	replicas int
	bytes    int64
}

func (l load) with(size int64) load { return load{l.replicas + 1, l.bytes + size} }

// loadsOf returns the load of each directory.
func loadsOf(dirs *survey.LogDirs) map[string]load {
	loads := map[string]load{}
	for _, r := range dirs.Replicas {
		loads[r.Dir] = loads[r.Dir].with(r.Size)
	}
	return loads
}

// targets are the directories that take the replicas.
type targets struct {
	paths []string
	loads map[string]load
	rooms map[string]int64 // bytes that each can still take
}

// targetsFor returns the other usable directories, as they will be after the moves in progress.
func (n *node) targetsFor(dir string) *targets {
	t := &targets{loads: loadsOf(&n.LogDirs), rooms: map[string]int64{}}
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
			byCount := cmp.Compare(t.loads[a].replicas, t.loads[b].replicas)
			switch {
			case m.Size == 0:
				return byCount
			case tight:
				return cmp.Compare(t.rooms[a], t.rooms[b])
			}
			return cmp.Or(cmp.Compare(t.loads[a].bytes, t.loads[b].bytes), byCount)
		})
		t.loads[m.To], t.rooms[m.To] = t.loads[m.To].with(m.Size), t.rooms[m.To]-m.Size
	}
	return nil
}

// planDrain plans the moves out of a directory. A move in progress keeps its target.
func (n *node) planDrain(dir string) (*plan, error) {
	if slices.ContainsFunc(n.All, func(d survey.LogDir) bool { return d.Path == dir && d.Failed }) {
		return nil, cli.NewFailure(cli.ExitFailed, "disk_failed", fmt.Sprintf("%s of node %d has failed, so its replicas cannot be read", dir, n.id),
			"restart the node if the disk works again; otherwise replace the disk, and the node fetches the replicas from the other nodes")
	}
	p := &plan{Moves: []diskmove.Move{}, Damaged: []client.PartitionName{}, LongNames: []client.PartitionName{}}
	var fresh []diskmove.Move
	for name, r := range n.Replicas {
		m := diskmove.Move{PartitionName: name, Broker: n.id, From: r.Dir, To: n.Futures[name].Dir, Size: r.Size}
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
			return nil, cli.NewFailure(cli.ExitFailed, "no_other_disk",
				fmt.Sprintf("node %d has no other working log directory without a cordon for the replicas of %s", n.id, dir),
				fmt.Sprintf("add a disk to log.dirs, uncordon one, or take the node out with millrace cluster decommission %d", n.id))
		}
		if misfit := n.targetsFor(dir).place(fresh, true); misfit != nil {
			return nil, cli.NewFailure(cli.ExitFailed, "no_room",
				fmt.Sprintf("the other disks of node %d lack the room for the %s of %s: %s with %s fits on none",
					n.id, cli.SizeOf(p.Bytes), dir, misfit.PartitionName, cli.SizeOf(misfit.Size)),
				"free some space, add a disk, or give some replicas to other nodes with millrace cluster move")
		}
	}
	p.Moves = append(p.Moves, fresh...)
	return p, nil
}

// stuck returns the error for the replicas that stay in the directory, or nil.
func (p *plan) stuck(dir string) error {
	switch {
	case len(p.Damaged) > 0:
		return cli.NewFailure(cli.ExitFailed, "not_empty", fmt.Sprintf("damaged replicas stay in %s: %s", dir, client.FormatPartitions(p.Damaged)),
			"a cluster fetches them again; without another replica, stop the node and run millrace log repair; then run the command again")
	case len(p.LongNames) > 0:
		return cli.NewFailure(cli.ExitFailed, "not_empty",
			fmt.Sprintf("replicas stay in %s, because the names of their topics are too long for a move: %s", dir, client.FormatPartitions(p.LongNames)),
			"give them to another node with millrace cluster move, or stop the node cleanly and move their partition directories")
	}
	return nil
}

// rows returns the table of the directories before and after the plan.
func (p *plan) rows(n *node, dir string) [][]string {
	before, after := loadsOf(&n.LogDirs), loadsOf(&n.LogDirs)
	for _, m := range p.Moves {
		after[m.To] = after[m.To].with(m.Size)
		after[m.From] = load{after[m.From].replicas - 1, after[m.From].bytes - m.Size}
	}
	change := func(was, is string) string {
		if was == is {
			return was
		}
		return was + " -> " + is
	}
	rows := [][]string{{"DIRECTORY", "STATE", "REPLICAS", "SIZE"}}
	for _, d := range n.All {
		state, was, is := "open", before[d.Path], after[d.Path]
		switch {
		case d.Path == dir:
			state = "draining"
		case d.Failed:
			state = "failed"
		case d.Cordoned:
			state = "cordoned"
		}
		rows = append(rows, []string{d.Path, state, change(cli.Thousands(int64(was.replicas)), cli.Thousands(int64(is.replicas))),
			change(cli.SizeOf(was.bytes), cli.SizeOf(is.bytes))})
	}
	return rows
}

// movable reports whether the directory of a move can have the whole name of the partition. Kafka has
// the same limit (KAFKA-4893). It repeats engine.Movable, because that package needs 64-bit Linux.
func movable(name client.PartitionName) bool {
	const longestName, idDigits = 255, 32
	return len(fmt.Sprintf("%s-%d.-future", name.Topic, name.Partition))+idDigits <= longestName
}
