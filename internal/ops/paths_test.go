package ops

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

func TestHealthNamesEachBrokenPathOnce(t *testing.T) {
	s := &Snapshot{Reported: []observe.Node{
		{ID: 1, BrokenPaths: []observe.Path{{From: 1, To: 2}}},
		{ID: 3, BrokenPaths: []observe.Path{{From: 1, To: 2}, {From: 2, To: 1}}},
	}}
	found := checkPaths(s).Findings
	if len(found) != 1 || found[0].Text != "the network path between node 1 and node 2 is broken" || found[0].Severity != Degraded {
		t.Errorf("the findings are %+v", found)
	}
}

func TestAStopNeedsThePathsBetweenTheOtherNodes(t *testing.T) {
	s := withVoters(surveyOf(3, nil), 1, 2, 3)
	s.Reported = []observe.Node{{ID: 3, BrokenPaths: []observe.Path{{From: 3, To: 1}}}}
	partitions, minISR := []client.PartitionState{partition(0, 2, 1, 2, 3)}, map[string]int{"t": 2}
	d := stop(2, s, partitions, minISR)
	if d.Safe || d.Quorum == "" || len(d.UnderMinISR) != 1 || !strings.Contains(d.remedy(), "between node 1 and node 3") {
		t.Errorf("the node that reaches both ends: %+v, %s", d, d.remedy())
	}
	if d := stop(1, s, partitions, minISR); !d.Safe {
		t.Errorf("an end of the path: %+v", d)
	}
}
