package ops

import (
	"testing"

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
