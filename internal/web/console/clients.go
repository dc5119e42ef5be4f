package console

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/observe"
)

// clientsPage has the telemetry of clients, the slowest first.
type clientsPage struct {
	Subscribed bool                    `json:"subscribed"`
	Restricted bool                    `json:"restricted"` // the user sees only its own clients
	Verdicts   map[diagnosis.Cause]int `json:"verdicts"`   // the number of clients with each cause
	Clients    list[diagnosis.Row]     `json:"clients"`
}

const shownClients = 100

func (c *call) clients() (any, error) {
	report := c.observe(observe.Query{Telemetry: true})
	filter, cause := strings.ToLower(c.param("filter")), diagnosis.Cause(c.param("verdict"))
	page := clientsPage{Subscribed: report.Subscribed, Restricted: report.Restricted, Verdicts: map[diagnosis.Cause]int{}}
	for _, r := range report.Telemetry {
		page.Verdicts[r.Cause]++
	}
	rows := slices.DeleteFunc(report.Telemetry, func(r diagnosis.Row) bool {
		return (cause != "" && r.Cause != cause) || !strings.Contains(strings.ToLower(r.ID+" "+r.Host+" "+r.Principal), filter)
	})
	page.Clients.Rows, page.Clients.More = firstOf(rows, shownClients)
	page.Clients.Problem = gapsOf(report)
	return page, nil
}
