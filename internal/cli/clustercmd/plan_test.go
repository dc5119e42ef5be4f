package clustercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/client"
)

// surveyOf returns a cluster with the nodes 1 to count, of which some are down.
func surveyOf(count int32, partitions []client.PartitionState, down ...int32) *survey.Cluster {
	s := &survey.Cluster{Partitions: partitions}
	for id := int32(1); id <= count; id++ {
		s.Nodes = append(s.Nodes, survey.Node{ID: id, Up: !slices.Contains(down, id), LogDirs: survey.LogDirs{Usable: []string{"/d"}, Room: -1}})
	}
	return s
}

func votesOf(s *survey.Cluster, voters ...int32) *votes {
	v := &votes{QuorumState: &client.QuorumState{Leader: voters[0]}, survey: s}
	for _, id := range voters {
		v.Voters = append(v.Voters, client.Voter{ID: id})
	}
	return v
}

func codeOf(err error) string {
	if err == nil {
		return ""
	}
	return cli.Explain(err).Code
}

func TestDepartureIsRefused(t *testing.T) {
	healthy := []client.PartitionState{partition(0, 1, 1, 2, 3)}
	full := surveyOf(4, healthy)
	full.Nodes[0].Replicas, full.Nodes[3].Room = map[client.PartitionName]survey.ReplicaCopy{healthy[0].PartitionName: {Dir: "/d", Size: 100}}, 99
	for want, s := range map[string]*survey.Cluster{
		"":                   surveyOf(4, healthy, 3),
		"too_few_nodes":      surveyOf(4, healthy, 4),
		"would_lose_records": surveyOf(4, []client.PartitionState{partition(0, -1)}, 3),
		"no_room":            full,
	} {
		if _, err := planDeparture(s, 3); codeOf(err) != want {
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
		s.Moving = map[client.PartitionName]survey.Move{moving.PartitionName: {Replicas: moving.Replicas, Adding: []int32{4}, Removing: []int32{3}}}
		p, err := planDeparture(s, 3)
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
		v := votesOf(surveyOf(6, nil, c.down...), c.voters...)
		successors := v.successors(1, c.observers)
		if got := fmt.Sprint(successors, " ", codeOf(v.checkRemoval(1, successors))); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
	s := surveyOf(5, nil)
	for i, rack := range []string{"a", "b", "c", "b", "a"} {
		s.Nodes[i].Rack = rack
	}
	if got := votesOf(s, 1, 2, 3).successors(1, []int32{4, 5}); !slices.Equal(got, []int32{5}) {
		t.Errorf("the vote of rack a goes to %v", got)
	}
}

func TestEffectsOfAStop(t *testing.T) {
	partitions := []client.PartitionState{partition(0, 1, 1, 2, 3), partition(1, 1, 1, 2), partition(2, 1, 1), partition(3, 2, 2)}
	least := map[string]int{"t": 2}
	for want, d := range map[string]*stopEffects{
		"true false [] []":           effectsOfStop(1, votesOf(surveyOf(3, nil), 1, 2, 3), partitions[:1], least),
		"false false [t/2] [t/1]":    effectsOfStop(1, votesOf(surveyOf(3, nil), 1, 2, 3), partitions, least),
		"false true [] [t/0]":        effectsOfStop(1, votesOf(surveyOf(3, nil, 3), 1, 2, 3), partitions[:1], least), // node 3 is still listed as in sync
		"false true [] []":           effectsOfStop(1, votesOf(surveyOf(4, nil), 1, 2), nil, least),
		"false true [t/1 t/2] [t/0]": effectsOfStop(1, votesOf(surveyOf(3, nil, 2), 1, 2, 3), partitions, least),
	} {
		if got := fmt.Sprint(d.Safe, d.Quorum != "", d.Offline, d.UnderMinISR); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// Kafka does not list a broker that lacks the listener of the command.
func TestAnUnlistedNodeWithReplicasIsNoController(t *testing.T) {
	p := partition(0, 4, 4)
	p.Replicas = []int32{4}
	if d := effectsOfStop(4, votesOf(surveyOf(3, nil), 1, 2, 3), []client.PartitionState{p}, nil); d.controller || d.Safe {
		t.Errorf("%+v", d)
	}
}

func TestRemedyOfAnUnsafeStop(t *testing.T) {
	single := partition(0, 1, 1)
	single.Replicas = []int32{1}
	for want, d := range map[string]*stopEffects{
		"start the nodes that are down":                        effectsOfStop(1, votesOf(surveyOf(3, nil, 3), 1, 2, 3), nil, nil),
		"needs three voters":                                   effectsOfStop(1, votesOf(surveyOf(3, nil), 1, 2), nil, nil),
		"needs more replicas than min.insync.replicas for t/0": effectsOfStop(1, votesOf(surveyOf(3, nil), 1, 2, 3), []client.PartitionState{single}, nil),
	} {
		if got := d.remedy(); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestWavesLimitWhatANodeReceives(t *testing.T) {
	var moves []plannedMove
	for i, size := range []int64{5 << 30, 1, 1 << 30, 1 << 30, 1 << 30} {
		moves = append(moves, plannedMove{client.PartitionName{Topic: "t", Partition: int32(i)}, []int32{1}, []int32{int32(2 + min(i/2, 1))}, size})
	}
	wave, rest := nextWave(moves)
	if got := fmt.Sprint(namesOf(wave), namesOf(rest)); got != "[t/0 t/2 t/3] [t/1 t/4]" {
		t.Error(got)
	}
}

func TestThrottleFlag(t *testing.T) {
	for text, want := range map[string]int64{"50MB/s": 50e6, "1GiB": 1 << 30, "2000": 2000, "off": 0, "50": -1, "0": -1, "-1MB": -1, "fast": -1, "10Mbit/s": -1} {
		var f throttleFlag
		if err := f.Set(text); (err != nil) != (want < 0) || err == nil && f.Rate != want {
			t.Errorf("%s: %d, %v", text, f.Rate, err)
		}
	}
}

// Node 2 has room for the sum, but none of its disks for the large replica.
func TestARebalanceLeavesOutWhatFitsOnNoDisk(t *testing.T) {
	var partitions []client.PartitionState
	sizes := map[client.PartitionName]survey.ReplicaCopy{}
	for i := range int32(2) {
		p := partition(i, 1, 1)
		p.Replicas = []int32{1}
		partitions, sizes[p.PartitionName] = append(partitions, p), survey.ReplicaCopy{Dir: "/d", Size: 105}
	}
	s := surveyOf(2, partitions)
	s.Nodes[0].Replicas = sizes
	s.Nodes[1].LogDirs = survey.LogDirs{Usable: []string{"/a", "/b"}, Room: 200, Rooms: map[string]int64{"/a": 100, "/b": 100}}
	p, err := makePlan(s, noNode)
	if err != nil || !p.empty() || !strings.Contains(fmt.Sprint(p.noRoom), "no disk of node 2 has room for more than 100 B") {
		t.Errorf("%+v, %v", p, err)
	}
}

// The controller lists a replica as in sync for a moment after its disk has failed.
func TestAStopCountsNoLostReplica(t *testing.T) {
	for what, dirs := range map[string]survey.LogDirs{"failed": {Failed: true}, "damaged": {Damaged: map[client.PartitionName]bool{{Topic: "t"}: true}}} {
		s := surveyOf(3, []client.PartitionState{partition(0, 1, 1, 2)})
		s.Nodes[1].LogDirs = dirs
		if d := effectsOfStop(1, votesOf(s, 1, 2, 3), s.Partitions, nil); d.Safe || len(d.Offline) != 1 {
			t.Errorf("%s: %+v", what, d)
		}
		if _, n := lostReplica(s); (n != nil) != dirs.Failed {
			t.Errorf("%s: the node without its replica is %v", what, n)
		}
	}
}

func TestAStopNeedsAReplicaWithRoom(t *testing.T) {
	for _, c := range []struct {
		full []int32
		safe bool
	}{{[]int32{2}, true}, {[]int32{2, 3}, false}, {[]int32{1, 2, 3}, true}} { // the last stop changes nothing
		s := surveyOf(3, []client.PartitionState{partition(0, 1, 1, 2, 3)})
		for _, id := range c.full {
			s.Node(id).Replicas = map[client.PartitionName]survey.ReplicaCopy{{Topic: "t"}: {Dir: "/d"}}
			s.Node(id).Full = map[string]bool{"/d": true}
		}
		if d := effectsOfStop(1, votesOf(s, 1, 2, 3), s.Partitions, nil); d.Safe != c.safe || !c.safe && !strings.Contains(d.remedy(), "free some space") {
			t.Errorf("full disks on %v: %+v", c.full, d)
		}
	}
}

func TestTheRestartCheckWaitsForANodeThatHidesTopics(t *testing.T) {
	denial := client.Denial("hidden")
	for _, c := range []struct {
		effects stopEffects
		waits   bool
	}{
		{stopEffects{unseen: denial}, true},
		{stopEffects{unseen: denial, Safe: true}, true},
		{stopEffects{unseen: context.DeadlineExceeded, allUp: true}, true},
		{stopEffects{unseen: denial, allUp: true}, false},
		{stopEffects{Safe: true}, false},
	} {
		if c.effects.mayPassLater() != c.waits {
			t.Errorf("%+v: want waiting to be %v", c.effects, c.waits)
		}
	}
}

func TestARefusedElectionLeavesTheLeadersUneven(t *testing.T) {
	all := []client.PartitionState{partition(0, 1, 1, 2, 3), partition(1, 2, 1, 2, 3), partition(2, 3, 2, 3)}
	p, err := makePlan(surveyOf(3, all), noNode)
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
