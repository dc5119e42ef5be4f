package cli

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/events"
)

func TestEventLinesNameTheClientOnce(t *testing.T) {
	for want, e := range map[string]events.Event{
		"group g: a on h: left": {Kind: events.Left, Cause: "left"},
		"group g: 2 members rebalanced in 1 s; waited longest for a on h to join": {
			Kind: events.Rebalanced, Cause: "2 members rebalanced", Detail: "in 1 s; waited longest for a on h to join"},
	} {
		e.Group, e.Client = "g", events.Client{ClientID: "a", Host: "h"}
		if got := EventLines([]events.Event{e}); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
