//go:build linux && !386 && !arm

package democmd

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/cli"
)

// A ledger processes each order once, even if it is redelivered, and detects lost, duplicate and
// swapped orders in the topic.
func TestLedgerSeesWhatWentWrong(t *testing.T) {
	type came struct {
		partition int32
		offset    int64
		customer  string
		number    int64
	}
	for _, c := range []struct {
		name         string
		records      []came
		acknowledged int64
		want         groupProof
	}{
		{"all is well", []came{{0, 0, "a", 1}, {0, 1, "b", 1}, {1, 0, "c", 1}, {0, 2, "a", 2}}, 4, groupProof{Processed: 4}},
		{"a member died and its orders came again", []came{{0, 0, "a", 1}, {0, 1, "a", 2}, {0, 0, "a", 1}, {0, 1, "a", 2}, {0, 2, "a", 3}}, 3, groupProof{Processed: 3, Again: 2}},
		{"one was lost in the middle", []came{{0, 0, "a", 1}, {0, 1, "a", 3}}, 3, groupProof{Processed: 2, Lost: 1}},
		{"one was lost at the end", []came{{0, 0, "a", 1}, {0, 1, "a", 2}}, 3, groupProof{Processed: 2, Lost: 1}},
		{"one is in the topic twice", []came{{0, 0, "a", 1}, {0, 1, "a", 1}, {0, 2, "a", 2}}, 2, groupProof{Processed: 2, Twice: 1}},
		{"two were swapped", []came{{0, 0, "a", 2}, {0, 1, "a", 1}}, 2, groupProof{Processed: 1, Lost: 1, Twice: 1}},
		{"a partition that there is not", []came{{ordersPartitions, 0, "a", 1}}, 1, groupProof{Lost: 1, Unreadable: 1}},
	} {
		l := newOrderLedger()
		for _, r := range c.records {
			value, err := json.Marshal(order{Customer: r.customer, Number: r.number})
			if err != nil {
				t.Fatal(err)
			}
			l.book(r.partition, r.offset, []byte(r.customer), value)
		}
		got := l.proof(c.acknowledged)
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s: %s", c.name, diff)
		}
		d := demoClusterDocument{Orders: demoOrders{Sent: c.acknowledged, Acknowledged: c.acknowledged, InTopic: c.acknowledged}, Groups: []groupProof{got}}
		d.evaluate()
		if well := c.want.Lost+c.want.Twice+c.want.Unreadable == 0; d.Proved != well || (d.failure() == nil) != well {
			t.Errorf("%s: proved %v: %v", c.name, d.Proved, d.failure())
		}
	}
	d := demoClusterDocument{Orders: demoOrders{Sent: 2, Acknowledged: 2, InTopic: 3}}
	d.evaluate()
	if d.Proved || cli.Explain(d.failure()).Exit != cli.ExitFailed {
		t.Errorf("more records than orders: %+v", d)
	}
}
