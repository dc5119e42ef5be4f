package share_test

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/share"
)

// One member accepts a record and releases another one, which the next member then gets.
func ExamplePartition() {
	p := share.Load(share.State{}, 0, share.Settings{LockMs: 30_000, DeliveryLimit: 5, MaxLocks: 100})
	log := slices.Values([]share.Batch{{First: 0, Last: 1, Bytes: 100}})
	fmt.Println(p.Acquire(0, share.Demand{Member: "a", MaxRecords: 10}, log).Ranges)

	acks := []share.Ack{{First: 0, Last: 1, Types: []int8{share.AckAccept, share.AckRelease}}}
	if _, err := p.Acknowledge(0, "a", acks); err != nil {
		fmt.Println(err)
	}
	fmt.Println(p.Acquire(0, share.Demand{Member: "b", MaxRecords: 10}, log).Ranges)

	// A broker responds when the share coordinator has stored this change.
	change, _ := p.TakeWrite()
	fmt.Println(change.Start, change.Ranges)
	p.Written()
	// Output:
	// [0-1 acquired x1]
	// [1-1 acquired x2]
	// 1 [1-1 available x2]
}
