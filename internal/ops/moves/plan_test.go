package moves

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
)

// partition returns a partition of topic t with the replicas 1, 2 and 3.
func partition(n, leader int32, isr ...int32) client.PartitionState {
	return client.PartitionState{PartitionName: client.PartitionName{Topic: "t", Partition: n}, Leader: leader, Replicas: []int32{1, 2, 3}, ISR: isr}
}

// surveyOf returns a cluster with the nodes 1 to count, of which some are down.
func surveyOf(count int32, partitions []client.PartitionState, down ...int32) *ops.Snapshot {
	s := &ops.Snapshot{Partitions: partitions}
	for id := int32(1); id <= count; id++ {
		s.Nodes = append(s.Nodes, ops.Node{ID: id, Up: !slices.Contains(down, id), LogDirs: ops.LogDirs{Usable: []string{"/d"}, Room: -1}})
	}
	return s
}

func withVoters(s *ops.Snapshot, voters ...int32) *ops.Snapshot {
	s.Quorum = &client.QuorumState{Leader: voters[0]}
	for _, id := range voters {
		s.Quorum.Voters = append(s.Quorum.Voters, client.Voter{ID: id})
	}
	return s
}

func codeOf(err error) string {
	if err == nil {
		return ""
	}
	return problem.Explain(err).Code
}

func TestDepartureIsRefused(t *testing.T) {
	healthy := []client.PartitionState{partition(0, 1, 1, 2, 3)}
	full := surveyOf(4, healthy)
	full.Nodes[0].Replicas, full.Nodes[3].Room = map[client.PartitionName]ops.ReplicaCopy{healthy[0].PartitionName: {Dir: "/d", Size: 100}}, 99
	for want, s := range map[string]*ops.Snapshot{
		"":                   surveyOf(4, healthy, 3),
		"too_few_nodes":      surveyOf(4, healthy, 4),
		"would_lose_records": surveyOf(4, []client.PartitionState{partition(0, -1)}, 3),
		"no_room":            full,
	} {
		if _, err := planMovesAway(s, 3); codeOf(err) != want {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// A partition that moves lists four replicas, but has three.
func TestPlanTakesOverMovesInProgress(t *testing.T) {
	moving := partition(0, 1, 1, 2, 3)
	moving.Replicas = []int32{1, 2, 4, 3}
	for want, down := range map[string][]int32{"continued 1, reverted 0, moves []": nil, "continued 0, reverted 1, moves [[1 2 5]]": {4}} {
		s := surveyOf(5, []client.PartitionState{moving}, down...)
		s.Moving = map[client.PartitionName]ops.Reassignment{moving.PartitionName: {Replicas: moving.Replicas, Adding: []int32{4}, Removing: []int32{3}}}
		p, err := planMovesAway(s, 3)
		if err != nil {
			t.Fatal(err)
		}
		var targets [][]int32
		for _, m := range p.Moves {
			targets = append(targets, m.To)
		}
		if got := fmt.Sprintf("continued %d, reverted %d, moves %v", len(p.Continued), len(p.Reverted), targets); got != want || p.Copies != 1 {
			t.Errorf("%s with %d copies, want %s", got, p.Copies, want)
		}
	}
}

func TestVoteOfALeavingNode(t *testing.T) {
	for _, c := range []struct {
		voters, observers, down []int32
		want                    string
	}{
		{[]int32{1, 2, 3}, []int32{5, 4}, nil, "[4] "},
		{[]int32{1, 2, 3, 4}, []int32{5}, nil, "[] "}, // an interrupted command has added node 4
		{[]int32{1, 2, 3, 4, 5}, []int32{6}, nil, "[6] "},
		{[]int32{1}, []int32{2, 3, 4, 5}, nil, "[2 3 4] "},
		{[]int32{1}, nil, nil, "[] would_lose_quorum"},
		{[]int32{3, 1, 2}, nil, []int32{2}, "[] would_lose_quorum"},
		{[]int32{3, 1, 2}, []int32{4}, []int32{2}, "[4] "},
		{[]int32{3, 1, 2}, nil, []int32{1}, "[] "},
	} {
		v := withVoters(surveyOf(6, nil, c.down...), c.voters...)
		successors := chooseSuccessors(v, 1, c.observers)
		if got := fmt.Sprint(successors, " ", codeOf(checkRemoval(v, 1, successors))); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
	s := surveyOf(5, nil)
	for i, rack := range []string{"a", "b", "c", "b", "a"} {
		s.Nodes[i].Rack = rack
	}
	if got := chooseSuccessors(withVoters(s, 1, 2, 3), 1, []int32{4, 5}); !slices.Equal(got, []int32{5}) {
		t.Errorf("the vote of rack a goes to %v", got)
	}
}

func TestWavesLimitWhatANodeReceives(t *testing.T) {
	var moves []Move
	for i, size := range []int64{5 << 30, 1, 1 << 30, 1 << 30, 1 << 30} {
		moves = append(moves, Move{client.PartitionName{Topic: "t", Partition: int32(i)}, []int32{1}, []int32{int32(2 + min(i/2, 1))}, size})
	}
	wave, rest := nextWave(moves)
	if got := fmt.Sprint(namesOf(wave), namesOf(rest)); got != "[t/0 t/2 t/3] [t/1 t/4]" {
		t.Error(got)
	}
}

// Node 2 has room for the sum, but none of its disks for the large replica.
func TestARebalanceLeavesOutWhatFitsOnNoDisk(t *testing.T) {
	var partitions []client.PartitionState
	sizes := map[client.PartitionName]ops.ReplicaCopy{}
	for i := range int32(2) {
		p := partition(i, 1, 1)
		p.Replicas = []int32{1}
		partitions, sizes[p.PartitionName] = append(partitions, p), ops.ReplicaCopy{Dir: "/d", Size: 105}
	}
	s := surveyOf(2, partitions)
	s.Nodes[0].Replicas = sizes
	s.Nodes[1].LogDirs = ops.LogDirs{Usable: []string{"/a", "/b"}, Room: 200, Rooms: map[string]int64{"/a": 100, "/b": 100}}
	p, err := makePlan(s, NoNode)
	if err != nil || !p.Empty() || !strings.Contains(fmt.Sprint(p.NoRoom), "no disk of node 2 has room for more than 100 B") {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestARefusedElectionLeavesTheLeadersUneven(t *testing.T) {
	all := []client.PartitionState{partition(0, 1, 1, 2, 3), partition(1, 2, 1, 2, 3), partition(2, 3, 2, 3)}
	p, err := makePlan(surveyOf(3, all), NoNode)
	if err != nil {
		t.Fatal(err)
	}
	if err := unevenLeaders(all, p.preferred); codeOf(err) != "leaders_uneven" || !strings.HasSuffix(err.Error(), "does not lead t/1, t/2") {
		t.Error(err)
	}
	if err := unevenLeaders(all[:1], p.preferred); err != nil {
		t.Errorf("deleted partitions count: %v", err)
	}
}

func TestOnlyAFailedDirectoryLosesAReplica(t *testing.T) {
	for what, dirs := range map[string]ops.LogDirs{"failed": {Failed: true}, "damaged": {Damaged: map[client.PartitionName]bool{{Topic: "t"}: true}}} {
		s := surveyOf(3, []client.PartitionState{partition(0, 1, 1, 2)})
		s.Nodes[1].LogDirs = dirs
		if _, n := lostReplica(s); (n != nil) != dirs.Failed {
			t.Errorf("%s: the node without its replica is %v", what, n)
		}
	}
}
