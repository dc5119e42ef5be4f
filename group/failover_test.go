package group

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/wire"
)

func commitPartition(s *Shard, group string, partition int32) wire.Code {
	r := &CommitRequest{Group: group, Generation: -1, RetentionMs: -1, Topics: []CommitTopic{{Name: "t", Partitions: []CommitPartition{{Partition: partition}}}}}
	s.Commit(0, r)
	return r.Topics[0].Partitions[0].Code
}

// A broker takes over the groups of others, far beyond its limits of both groups and offsets.
func TestExistingGroupsWorkAfterAFailoverBeyondTheLimit(t *testing.T) {
	for _, percent := range []int{110, 150, 300} {
		const groups = 100 // at the limit
		options := func(factor int) Options {
			return Options{Members: &Memory{Max: factor * groups * groupBytes("g000")}, Offsets: &Memory{Max: factor * groups * (topicOverhead + 1 + offsetOverhead)},
				InitialRebalanceDelayMs: -1, NewID: func() string { return "id" }}
		}
		former, s := New(options(4)), New(options(1))
		former.Loaded(0)
		for i := range groups * percent / 100 {
			commitPartition(former, fmt.Sprintf("g%03d", i), 0)
		}
		for _, r := range former.TakeRecords() {
			if err := s.Replay(r.Key, r.Value); err != nil {
				t.Fatal(err)
			}
		}
		s.Loaded(0)
		if members, _ := s.Bytes(); members != s.options.Members.Max*percent/100 {
			t.Fatalf("at %d %% the groups take %d of %d bytes", percent, members, s.options.Members.Max)
		}
		if code := commitPartition(s, "new", 0); code != wire.CoordinatorNotAvailable {
			t.Errorf("at %d %% a new group gets %v", percent, code)
		}
		if code := commitPartition(s, "g000", 1); code != wire.None {
			t.Errorf("at %d %% a further partition of an old group gets %v", percent, code)
		}
		var joined *JoinResponse
		s.Join(0, &JoinRequest{Group: "g000", ClientID: "c", SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 10_000, ProtocolType: "consumer",
			Protocols: []Protocol{{Name: "range"}}}, func(r *JoinResponse) { joined = r })
		s.Advance(0)
		if joined == nil || joined.Code != wire.None {
			t.Fatalf("at %d %% the join of an old group gets %+v", percent, joined)
		}
		var synced *SyncResponse
		s.Sync(0, &SyncRequest{Group: "g000", Member: joined.Member, Generation: joined.Generation,
			Assignments: []Assignment{{Member: joined.Member, Data: []byte("x")}}}, func(r *SyncResponse) { synced = r })
		if synced == nil || synced.Code != wire.None {
			t.Errorf("at %d %% its sync gets %+v", percent, synced)
		}
	}
}
