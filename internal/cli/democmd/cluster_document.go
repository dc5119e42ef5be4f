//go:build linux && !386 && !arm

package democmd

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/cli"
)

// demoClusterDocument is the JSON output of the demo with three brokers.
type demoClusterDocument struct {
	Schema     string `json:"schema"`
	Version    string `json:"version"`
	Durability string `json:"durability"`

	Story     []storyLine  `json:"story"`
	Broker    int32        `json:"killed_broker"`
	Failovers []leaderMove `json:"failovers"`
	Takeovers []takeover   `json:"takeovers"`
	Return    struct {
		Ready   time.Duration `json:"ready_after_ns"`
		InSync  time.Duration `json:"in_sync_after_ns"`
		Elected time.Duration `json:"leaders_back_after_ns"` // time from the request to elect them
	} `json:"broker_returned"`

	Orders demoOrders   `json:"orders"`
	Groups []groupProof `json:"groups"`
	Proved bool         `json:"proved"`
	Wrong  []string     `json:"wrong"`
}

// leaderMove is a partition with a new leader after the old one was killed.
type leaderMove struct {
	Partition int32         `json:"partition"`
	From      int32         `json:"from"`
	To        int32         `json:"to"`
	After     time.Duration `json:"after_ns"` // time since the kill
	// Acknowledged is the time from the kill to the acknowledgement of a later order.
	Acknowledged time.Duration `json:"next_acknowledged_ns"`
}

type demoOrders struct {
	Sent         int64            `json:"sent"`
	Acknowledged int64            `json:"acknowledged"`
	Refused      map[string]int64 `json:"refused"` // number of orders by error
	Longest      time.Duration    `json:"longest_wait_ns"`
	InTopic      int64            `json:"in_topic"`
}

// evaluate lists the differences from the expected result.
func (d *demoClusterDocument) evaluate() {
	d.Wrong = []string{}
	o := &d.Orders
	if o.Sent == 0 || o.Acknowledged != o.Sent {
		d.Wrong = append(d.Wrong, fmt.Sprintf("%s of %s orders were acknowledged (%v)", cli.Thousands(o.Acknowledged), cli.Thousands(o.Sent), o.Refused))
	}
	if o.InTopic != o.Acknowledged {
		d.Wrong = append(d.Wrong, fmt.Sprintf("the topic has %s records for %s acknowledged orders", cli.Thousands(o.InTopic), cli.Thousands(o.Acknowledged)))
	}
	for i := range d.Groups {
		if wrong := d.Groups[i].wrong(o.Acknowledged); wrong != "" {
			d.Wrong = append(d.Wrong, wrong)
		}
	}
	d.Proved = len(d.Wrong) == 0
}

func (d *demoClusterDocument) failure() error {
	if d.Proved {
		return nil
	}
	return cli.NewFailure(cli.ExitFailed, "verification", "the verification failed: "+strings.Join(d.Wrong, "\n  "), "")
}

func (d *demoClusterDocument) print(w io.Writer) error {
	o := &d.Orders
	const indent = 9
	width := cli.TerminalWidth(os.Stdout)
	if _, err := fmt.Fprintln(w,
		cli.Fit(fmt.Sprintf("\norders   %s sent, %s acknowledged, %s in the topic; the longest wait for an acknowledgement was %s\n",
			cli.Thousands(o.Sent), cli.Thousands(o.Acknowledged),
			cli.Thousands(o.InTopic), ms(o.Longest)), width, indent)); err != nil {
		return err
	}
	rows := [][]string{{"GROUP", "MEMBERS", "PROCESSED", "REDELIVERED", "LOST", "DUPLICATE OR OUT OF ORDER"}}
	for _, g := range d.Groups {
		rows = append(rows, []string{g.Group, fmt.Sprint(len(g.Members)), cli.Thousands(g.Processed),
			cli.Thousands(g.Again), cli.Thousands(g.Lost + g.Unreadable), cli.Thousands(g.Twice)})
	}
	if err := cli.PrintTable(w, rows); err != nil {
		return err
	}
	verdict := "every group processed every order once, and the orders of each customer in sequence"
	if !d.Proved {
		verdict = "NO: " + strings.Join(d.Wrong, "; ")
	}
	how := "each group stores an order and its offset in one step, like a database transaction"
	if slices.ContainsFunc(d.Groups, func(g groupProof) bool { return g.Again > 0 }) {
		how += "; redelivered orders have a known offset, so they are not processed twice"
	}
	_, err := fmt.Fprintln(w, cli.Fit(fmt.Sprintf("\nresult   %s\nmethod   %s", verdict, how), width, indent))
	return err
}
