package group_test

import (
	"fmt"

	"github.com/millrace/millrace/group"
)

// A client joins a group and commits an offset. The time is an argument, in milliseconds.
func Example() {
	s := group.New(group.Options{
		InitialRebalanceDelayMs: -1,
		NewID:                   func() string { return "00000000-0000-4000-8000-000000000001" },
	})
	s.Loaded(0)

	join := &group.JoinRequest{
		Group: "billing", ClientID: "shop", SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 10_000,
		ProtocolType: "consumer", Protocols: []group.Protocol{{Name: "range"}},
	}
	var member string
	s.Join(1, join, func(r *group.JoinResponse) {
		member = r.Member
		fmt.Println("generation", r.Generation, "with", len(r.Members), "member")
	})
	s.Advance(2) // the group waits no longer for other members
	s.Sync(2, &group.SyncRequest{Group: "billing", Member: member, Generation: 1}, func(r *group.SyncResponse) {
		fmt.Println("sync:", r.Code.String())
	})
	code := s.Commit(3, &group.CommitRequest{
		Group: "billing", Member: member, Generation: 1, RetentionMs: -1,
		Topics: []group.CommitTopic{{Name: "orders", Partitions: []group.CommitPartition{{Partition: 0, Offset: 42, LeaderEpoch: -1}}}},
	})
	fmt.Println("commit:", code.String())
	s.EachOffset("billing", func(topic string, partition int32, offset int64) bool {
		fmt.Println(topic, partition, offset)
		return true
	})
	fmt.Println("records to store:", len(s.TakeRecords()))
	// Output:
	// generation 1 with 1 member
	// sync: NONE
	// commit: NONE
	// orders 0 42
	// records to store: 4
}
