package disks

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/client"
)

func partition(number int) client.PartitionName {
	return client.PartitionName{Topic: "t", Partition: int32(number)}
}

// nodeWith has replicas of these sizes in /old, and the directories /a and /b with some room.
func nodeWith(roomA, roomB int64, sizes ...int64) *node {
	n := &node{id: 1, LogDirs: survey.LogDirs{
		All: []survey.LogDir{{Path: "/a"}, {Path: "/b"}, {Path: "/old"}}, Usable: []string{"/a", "/b", "/old"},
		Rooms:    map[string]int64{"/a": roomA, "/b": roomB, "/old": 1 << 40},
		Replicas: map[client.PartitionName]survey.ReplicaCopy{}, Futures: map[client.PartitionName]survey.ReplicaCopy{},
	}}
	for i, size := range sizes {
		n.Replicas[partition(i)] = survey.ReplicaCopy{Dir: "/old", Size: size}
	}
	return n
}

func TestPlanOfADrain(t *testing.T) {
	for want, prepare := range map[string]func() *node{
		"0/a 1/b 2/b 3/a 4/a 5/b": func() *node { return nodeWith(1000, 1000, 50, 30, 20, 0, 0, 0) },
		"0/b 1/b":                 func() *node { return nodeWith(10, 1000, 50, 30) },
		"0/b 1/a 2/a":             func() *node { return nodeWith(71, 51, 50, 40, 30) }, // only the tight choice fits
		"no_room":                 func() *node { return nodeWith(60, 60, 50, 40, 30) },
		"1/a 0/b": func() *node { // a move in progress keeps its target and its room
			n := nodeWith(60, 60, 50, 40)
			n.Futures[partition(1)] = survey.ReplicaCopy{Dir: "/a", Size: 10}
			return n
		},
		"0/b": func() *node { // its target has been cordoned
			n := nodeWith(1000, 1000, 50)
			n.Usable, n.Futures[partition(0)] = []string{"/b"}, survey.ReplicaCopy{Dir: "/a"}
			return n
		},
		"no_other_disk": func() *node {
			n := nodeWith(1000, 1000, 0)
			n.Usable = []string{"/old"}
			return n
		},
		"disk_failed": func() *node {
			n := nodeWith(1000, 1000)
			n.All[2].Failed = true
			return n
		},
		"1/a not_empty": func() *node {
			n := nodeWith(1000, 1000, 50, 40)
			n.Damaged = map[client.PartitionName]bool{partition(0): true}
			return n
		},
		"not_empty": func() *node {
			n := nodeWith(1000, 1000)
			n.Replicas[client.PartitionName{Topic: strings.Repeat("t", 240)}] = survey.ReplicaCopy{Dir: "/old"}
			return n
		},
	} {
		var got []string
		p, err := prepare().planDrain("/old")
		if err == nil {
			for _, m := range p.Moves {
				got = append(got, fmt.Sprint(m.Partition, m.To))
			}
			err = p.stuck("/old")
		}
		if err != nil {
			got = append(got, cli.Explain(err).Code)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%v, want %s", got, want)
		}
	}
}

func TestPathsInSettingsAndCommands(t *testing.T) {
	if list := survey.PathList([]string{"/a,b", "/c d"}); !names(list, "/a,b/") || !names(" "+list+"/ ", "/c d") || names(list, "/a") || names("", "") {
		t.Errorf("the list %s", list)
	}
	if got := quoted("/disk2/data") + " " + quoted("/it's; $here"); got != `/disk2/data '/it'\''s; $here'` {
		t.Error(got)
	}
}
