package member

import (
	"testing"
	"time"
)

func TestAnOutageIsReportedOnlyWhenItLasts(t *testing.T) {
	var o outage
	start := time.Unix(1000, 0)
	if o.reportable(start) || o.refused(start) {
		t.Error("a new link has an outage")
	}
	o.setSince(start)
	if o.reportable(start.Add(time.Second)) || !o.reportable(start.Add(reportAfter)) {
		t.Errorf("the reports do not begin after %v", reportAfter)
	}
	o.noteRefusal(start)
	if !o.refused(start) || o.refused(start.Add(refusalLasts)) {
		t.Errorf("a refusal does not count for %v", refusalLasts)
	}
}
