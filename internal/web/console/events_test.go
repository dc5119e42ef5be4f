package console

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

func TestEvents(t *testing.T) {
	p := start(t)
	p.expect(200, "", "topics", object{"name": "t"})
	p.expect(200, "", "topics", object{"name": "u"})
	p.expect(200, "", "settings", object{"topic": "t", "name": "retention.ms", "value": "60000"})
	var rows []eventRow
	wait.For(t, "the events of the topic", func() bool {
		rows = ask[eventsPage](p, "events?topic=t", nil).Events.Rows
		return len(rows) == 2
	})
	if !strings.HasPrefix(rows[0].Sentence, "retention.ms 604800000 -> 60000") || rows[0].ClientID != "millrace-console" {
		t.Errorf("the newest event is %+v", rows[0])
	}
	if rows = ask[eventsPage](p, "events?filter=TOPIC-CREATED+topic+u", nil).Events.Rows; len(rows) != 1 || rows[0].Topic != "u" {
		t.Errorf("the filter selects %+v", rows)
	}
	p.expect(400, "at most", "events?group="+strings.Repeat("g", 40_000), nil)
}
