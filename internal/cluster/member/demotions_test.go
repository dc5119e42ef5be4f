package member

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace/millrace/meta"
)

func TestAFencedNodeIsNotLoggedAsReturned(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		m := startAlone(t)
		var log strings.Builder
		m.o.Log = slog.New(slog.NewTextHandler(&log, nil))
		old, err := m.image().Apply([]meta.Record{
			meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 2, Fenced: fenced}}, meta.Demotion{Node: 2, Step: meta.DemotedFromISRs},
		}, m.image().Index()+1)
		if err != nil {
			t.Fatal(err)
		}
		next, err := old.Apply([]meta.Record{meta.Demotion{Node: 2}}, old.Index()+1)
		if err != nil {
			t.Fatal(err)
		}
		m.Controller.logDemotions(old, next)
		if strings.Contains(log.String(), `no longer demoted" returned=2`) == fenced || strings.Contains(log.String(), "absent=2") != fenced {
			t.Errorf("fenced is %t, and the log has: %s", fenced, &log)
		}
	}
}
