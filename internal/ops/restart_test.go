package ops

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops/problem"
)

// partition returns a partition of topic t with the replicas 1, 2 and 3.
func partition(n, leader int32, isr ...int32) client.PartitionState {
	return client.PartitionState{PartitionName: client.PartitionName{Topic: "t", Partition: n}, Leader: leader, Replicas: []int32{1, 2, 3}, ISR: isr}
}

// surveyOf returns a cluster with the nodes 1 to count, of which some are down.
func surveyOf(count int32, partitions []client.PartitionState, down ...int32) *Snapshot {
	s := &Snapshot{Partitions: partitions}
	for id := int32(1); id <= count; id++ {
		s.Nodes = append(s.Nodes, Node{ID: id, Up: !slices.Contains(down, id), LogDirs: LogDirs{Usable: []string{"/d"}, Room: -1}})
	}
	return s
}

func withVoters(s *Snapshot, voters ...int32) *Snapshot {
	s.Quorum = &client.QuorumState{Leader: voters[0]}
	for _, id := range voters {
		s.Quorum.Voters = append(s.Quorum.Voters, client.Voter{ID: id})
	}
	return s
}

func stop(id int32, s *Snapshot, partitions []client.PartitionState, minISR map[string]int) *StopEffects {
	s.Partitions, s.MinISR = partitions, minISR
	return s.effectsOfStop(id)
}

func TestEffectsOfAStop(t *testing.T) {
	partitions := []client.PartitionState{partition(0, 1, 1, 2, 3), partition(1, 1, 1, 2), partition(2, 1, 1), partition(3, 2, 2)}
	least := map[string]int{"t": 2}
	for want, d := range map[string]*StopEffects{
		"true false [] []":           stop(1, withVoters(surveyOf(3, nil), 1, 2, 3), partitions[:1], least),
		"false false [t/2] [t/1]":    stop(1, withVoters(surveyOf(3, nil), 1, 2, 3), partitions, least),
		"false true [] [t/0]":        stop(1, withVoters(surveyOf(3, nil, 3), 1, 2, 3), partitions[:1], least), // node 3 is still listed as in sync
		"false true [] []":           stop(1, withVoters(surveyOf(4, nil), 1, 2), nil, least),
		"false true [t/1 t/2] [t/0]": stop(1, withVoters(surveyOf(3, nil, 2), 1, 2, 3), partitions, least),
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
	if d := stop(4, withVoters(surveyOf(3, nil), 1, 2, 3), []client.PartitionState{p}, nil); d.controller || d.Safe {
		t.Errorf("%+v", d)
	}
}

func TestRemedyOfAnUnsafeStop(t *testing.T) {
	single := partition(0, 1, 1)
	single.Replicas = []int32{1}
	for want, d := range map[string]*StopEffects{
		"start the nodes that are down":                        stop(1, withVoters(surveyOf(3, nil, 3), 1, 2, 3), nil, nil),
		"needs three voters":                                   stop(1, withVoters(surveyOf(3, nil), 1, 2), nil, nil),
		"needs more replicas than min.insync.replicas for t/0": stop(1, withVoters(surveyOf(3, nil), 1, 2, 3), []client.PartitionState{single}, nil),
	} {
		if got := d.remedy(); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

// The controller lists a replica as in sync for a moment after its disk has failed.
func TestAStopCountsNoLostReplica(t *testing.T) {
	for what, dirs := range map[string]LogDirs{"failed": {Failed: true}, "damaged": {Damaged: map[client.PartitionName]bool{{Topic: "t"}: true}}} {
		s := surveyOf(3, []client.PartitionState{partition(0, 1, 1, 2)})
		s.Nodes[1].LogDirs = dirs
		if d := stop(1, withVoters(s, 1, 2, 3), s.Partitions, nil); d.Safe || len(d.Offline) != 1 {
			t.Errorf("%s: %+v", what, d)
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
			s.Node(id).Replicas = map[client.PartitionName]ReplicaCopy{{Topic: "t"}: {Dir: "/d"}}
			s.Node(id).Full = map[string]bool{"/d": true}
		}
		if d := stop(1, withVoters(s, 1, 2, 3), s.Partitions, nil); d.Safe != c.safe || (!c.safe && !strings.Contains(d.remedy(), "free some space")) {
			t.Errorf("full disks on %v: %+v", c.full, d)
		}
	}
}

func TestTheRestartCheckWaitsForANodeThatHidesTopics(t *testing.T) {
	denial := problem.NoVerdict("unknown", client.Denial("hidden"))
	for _, c := range []struct {
		effects StopEffects
		waits   bool
	}{
		{StopEffects{unseen: denial}, true},
		{StopEffects{unseen: denial, Safe: true}, true},
		{StopEffects{unseen: context.DeadlineExceeded, allUp: true}, true},
		{StopEffects{unseen: denial, allUp: true}, false},
		{StopEffects{Safe: true}, false},
	} {
		if c.effects.mayPassLater() != c.waits {
			t.Errorf("%+v: want waiting to be %v", c.effects, c.waits)
		}
	}
}

// A node whose disk hangs responds, and is in sync for partitions without new records.
func TestAStopCountsNoNodeWithOutdatedMetadata(t *testing.T) {
	s := withVoters(surveyOf(3, nil), 1, 2, 3)
	s.Outdated = []int32{3}
	d := stop(2, s, []client.PartitionState{partition(0, 1, 1, 2, 3)}, map[string]int{"t": 2})
	if !strings.Contains(d.Quorum, "(down: 3)") || len(d.UnderMinISR) != 1 || d.Safe {
		t.Errorf("%+v", d)
	}
}

// A leader waits for a demoted replica once its ISR has no majority, also with min.insync.replicas=1.
func TestAStopWaitsForADemotedReplicaThatLags(t *testing.T) {
	for _, c := range []struct {
		own  []observe.Node
		safe bool
	}{{[]observe.Node{{ID: 3, DemotionLagMs: 5000}}, true}, {[]observe.Node{{ID: 3, DemotionLagMs: 5001}}, false}, {nil, false}} {
		s := withVoters(surveyOf(3, []client.PartitionState{partition(0, 1, 1, 2)}), 1, 2, 3)
		s.Reported = append(c.own, observe.Node{ID: 1, MetadataOffset: 1, Demotions: []observe.Demotion{{Node: 3, Automatic: true}}})
		if d := stop(2, s, s.Partitions, map[string]int{"t": 1}); d.Safe != c.safe || (len(d.Stalled) == 0) != c.safe {
			t.Errorf("with the report %+v: %+v", c.own, d)
		}
		if d := s.effectsOfStop(3); !d.Safe {
			t.Errorf("the demoted node itself cannot be stopped: %+v", d)
		}
	}
}

// A voter whose disk hangs responds and applies the metadata, but acknowledges nothing.
func TestAStopCountsNoVoterThatStoresNothing(t *testing.T) {
	heard := new(time.Millisecond)
	for _, c := range []struct {
		voter client.Voter
		safe  bool
	}{
		{client.Voter{ID: 3, Lag: 1, Heard: heard, CaughtUp: new(int64(100))}, true},
		{client.Voter{ID: 3, Lag: 1, Heard: heard, CaughtUp: new(int64(3000))}, false},
		{client.Voter{ID: 3, Lag: 1, Heard: heard}, false}, // the leader was elected after the disk had stopped
		{client.Voter{ID: 3, Lag: 1}, true},                // Kafka before 3.3 reports no times
	} {
		s := withVoters(surveyOf(3, nil), 1, 2, 3)
		s.Quorum.Voters[2] = c.voter
		if d := s.effectsOfStop(2); d.Safe != c.safe {
			t.Errorf("with the voter %+v: %+v", c.voter, d)
		}
	}
}

func TestAStopNeedsTheReportsOfTheOtherNodes(t *testing.T) {
	s := surveyOf(3, nil)
	s.setReport(&observe.Report{Nodes: []observe.Node{{ID: 1}, {ID: 2}}, Silent: []int32{3}}, nil)
	if other, silent := s.missingReports(1), s.missingReports(3); other == nil || silent != nil {
		t.Errorf("the stop of another node gives %v, and that of the silent one %v", other, silent)
	}
	kafka := surveyOf(3, nil)
	kafka.setReport(nil, client.ErrNoReports)
	if err := kafka.missingReports(1); err != nil {
		t.Error(err)
	}
}
