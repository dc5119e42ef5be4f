package drain

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
)

func partition(number int) client.PartitionName {
	return client.PartitionName{Topic: "t", Partition: int32(number)}
}

// nodeWith has replicas of these sizes in /old, and the directories /a and /b with some room.
func nodeWith(roomA, roomB int64, sizes ...int64) *Node {
	n := &Node{ID: 1, LogDirs: ops.LogDirs{
		All: []ops.LogDir{{Path: "/a"}, {Path: "/b"}, {Path: "/old"}}, Usable: []string{"/a", "/b", "/old"},
		Rooms:    map[string]int64{"/a": roomA, "/b": roomB, "/old": 1 << 40},
		Replicas: map[client.PartitionName]ops.ReplicaCopy{}, Futures: map[client.PartitionName]ops.ReplicaCopy{},
	}}
	for i, size := range sizes {
		n.Replicas[partition(i)] = ops.ReplicaCopy{Dir: "/old", Size: size}
	}
	return n
}

func TestPlanOfADrain(t *testing.T) {
	for want, prepare := range map[string]func() *Node{
		"0/a 1/b 2/b 3/a 4/a 5/b": func() *Node { return nodeWith(1000, 1000, 50, 30, 20, 0, 0, 0) },
		"0/b 1/b":                 func() *Node { return nodeWith(10, 1000, 50, 30) },
		"0/b 1/a 2/a":             func() *Node { return nodeWith(71, 51, 50, 40, 30) }, // only the tight choice fits
		"no_room":                 func() *Node { return nodeWith(60, 60, 50, 40, 30) },
		"1/a 0/b": func() *Node { // a move in progress keeps its target and its room
			n := nodeWith(60, 60, 50, 40)
			n.Futures[partition(1)] = ops.ReplicaCopy{Dir: "/a", Size: 10}
			return n
		},
		"0/b": func() *Node { // its target has been cordoned
			n := nodeWith(1000, 1000, 50)
			n.Usable, n.Futures[partition(0)] = []string{"/b"}, ops.ReplicaCopy{Dir: "/a"}
			return n
		},
		"no_other_disk": func() *Node {
			n := nodeWith(1000, 1000, 0)
			n.Usable = []string{"/old"}
			return n
		},
		"disk_failed": func() *Node {
			n := nodeWith(1000, 1000)
			n.All[2].Failed = true
			return n
		},
		"1/a not_empty": func() *Node {
			n := nodeWith(1000, 1000, 50, 40)
			n.Damaged = map[client.PartitionName]bool{partition(0): true}
			return n
		},
		"not_empty": func() *Node {
			n := nodeWith(1000, 1000)
			n.Replicas[client.PartitionName{Topic: strings.Repeat("t", 240)}] = ops.ReplicaCopy{Dir: "/old"}
			return n
		},
	} {
		var got []string
		p, err := prepare().planDrain("/old")
		if err == nil {
			for _, m := range p.Moves {
				got = append(got, fmt.Sprint(m.Partition, m.To))
			}
			err = p.Stuck("/old")
		}
		if err != nil {
			got = append(got, problem.Explain(err).Code)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%v, want %s", got, want)
		}
	}
}

func TestPathsInSettingsAndCommands(t *testing.T) {
	if list := ops.PathList([]string{"/a,b", "/c d"}); !names(list, "/a,b/") || !names(" "+list+"/ ", "/c d") || names(list, "/a") || names("", "") {
		t.Errorf("the list %s", list)
	}
	if got := problem.ShellWord("/disk2/data") + " " + problem.ShellWord("/it's; $here"); got != `/disk2/data '/it'\''s; $here'` {
		t.Error(got)
	}
}
