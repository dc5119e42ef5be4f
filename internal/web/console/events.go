package console

import (
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/observe"
)

// eventsPage has the events of all nodes, the newest first.
type eventsPage struct {
	Events        list[eventRow] `json:"events"`
	CompleteSince time.Time      `json:"complete_since"`
	Restricted    bool           `json:"restricted"` // the user may not describe all objects
}

type eventRow struct {
	events.Event
	Sentence string `json:"sentence"`
}

const shownEvents = 200

func (c *call) events() (any, error) {
	f := events.Filter{Group: c.param("group"), Topic: c.param("topic")}
	if !f.Valid() {
		return nil, invalid("the name of a group or a topic may have at most %d bytes", events.MaxFilterName)
	}
	got := c.observe(observe.Query{Events: &f}).Events
	page := eventsPage{CompleteSince: got.CompleteSince, Restricted: got.Denied}
	filter := strings.ToLower(c.param("filter"))
	var rows []eventRow
	for _, e := range slices.Backward(got.List) {
		row := eventRow{e, e.Text()}
		if strings.Contains(strings.ToLower(strings.Join([]string{string(e.Kind), e.Object.String(), e.Name(), e.Principal, row.Sentence}, " ")), filter) {
			rows = append(rows, row)
		}
	}
	page.Events.Rows, page.Events.More = firstOf(rows, shownEvents)
	if gaps := client.EventGaps(got); gaps != nil {
		page.Events.Problem = &problem{Code: "incomplete", Message: "The list is incomplete: " + strings.Join(gaps, "; ") + "."}
	}
	return page, nil
}
