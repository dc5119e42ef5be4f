package ops

import (
	"context"
	"testing"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// Only the reports tell of wrong clocks, demotions and failed listeners.
func TestAMissingReportPreventsTheVerdict(t *testing.T) {
	for _, c := range []struct {
		name   string
		report *observe.Report
		err    error
		isGap  bool
	}{
		{"all have reported", &observe.Report{}, nil, false},
		{"a running broker is silent", &observe.Report{Silent: []int32{2}}, nil, true},
		{"the request fails", nil, context.DeadlineExceeded, true},
		{"the brokers make no reports", nil, client.ErrNoReports, false},
		{"an upgrade is in progress", &observe.Report{Silent: []int32{2}, Upgrading: true}, nil, false},
	} {
		s := &Snapshot{Nodes: []Node{{ID: 1, Up: true}, {ID: 2, Up: true}}}
		s.setReport(c.report, c.err)
		if gaps := s.Judge().Gaps(); (len(gaps) > 0) != c.isGap {
			t.Errorf("%s: the gaps are %v", c.name, gaps)
		}
	}
}
