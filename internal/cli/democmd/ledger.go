//go:build linux && !386 && !arm

package democmd

import (
	"encoding/json"
	"fmt"
	"sync"

	"github.com/millrace/millrace/internal/cli"
)

// orderLedger simulates the database of a consumer group. It stores the result of an order and the
// next offset in one step, like a transaction. An order is delivered again if a member died before
// it committed the offset, or learned late that it had lost the partition. The ledger recognises
// such an order by its offset, and does not process it twice.
type orderLedger struct {
	mu         sync.Mutex
	next       [ordersPartitions]int64 // offset after the last processed order of each partition
	last       map[string]int64        // last order number of each customer
	processed  int64
	again      int64 // redelivered orders
	lost       int64 // missing order numbers
	twice      int64 // duplicate order numbers at different offsets: duplicates in the topic
	unreadable int64
}

func newOrderLedger() *orderLedger { return &orderLedger{last: map[string]int64{}} }

// book processes an order, unless it was processed before.
func (l *orderLedger) book(partition int32, offset int64, key, value []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if int(partition) >= len(l.next) {
		l.unreadable++
		return
	}
	if offset < l.next[partition] {
		l.again++
		return
	}
	l.next[partition] = offset + 1
	var o order
	if err := json.Unmarshal(value, &o); err != nil || o.Customer != string(key) {
		l.unreadable++
		return
	}
	switch last := l.last[o.Customer]; {
	case o.Number <= last:
		l.twice++
		return
	case o.Number > last+1:
		l.lost += o.Number - last - 1
	}
	l.last[o.Customer] = o.Number
	l.processed++
}

// groupProof is the final result of a group.
type groupProof struct {
	Group      string   `json:"group"`
	Members    []string `json:"members"`
	Processed  int64    `json:"processed"`
	Again      int64    `json:"came_again"` // orders that were redelivered and recognised
	Lost       int64    `json:"lost"`
	Twice      int64    `json:"twice_or_out_of_order"`
	Unreadable int64    `json:"unreadable"`
}

// proof compares the ledger with the number of acknowledged orders. The orders of a customer must
// be complete and in sequence.
func (l *orderLedger) proof(acknowledged int64) groupProof {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := groupProof{Processed: l.processed, Again: l.again, Lost: l.lost, Twice: l.twice, Unreadable: l.unreadable}
	if l.processed+l.lost < acknowledged {
		p.Lost = acknowledged - l.processed // missing orders at the end leave no gap in the numbers
	}
	return p
}

func (l *orderLedger) count() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.processed
}

// wrong describes the difference from the expected result, or returns "".
func (p *groupProof) wrong(acknowledged int64) string {
	if p.Processed == acknowledged && p.Lost == 0 && p.Twice == 0 && p.Unreadable == 0 {
		return ""
	}
	return fmt.Sprintf("%s processed %s of %s orders: %s lost, %s duplicate or out of order, %s unreadable",
		p.Group, cli.Thousands(p.Processed), cli.Thousands(acknowledged),
		cli.Thousands(p.Lost), cli.Thousands(p.Twice), cli.Thousands(p.Unreadable))
}
