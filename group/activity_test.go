package group

import "testing"

func TestAGroupThatHasWorkedOutranksLaterOnesThatWereUsedOnce(t *testing.T) {
	const minute, start = 60_000, 1_000_000_000
	s := New(Options{NewID: func() string { return "1" }})
	s.Loaded(start)
	commit := func(now int64, name string) {
		s.Commit(now, &CommitRequest{Group: name, Generation: -1, RetentionMs: -1,
			Topics: []CommitTopic{{Name: "orders", Partitions: []CommitPartition{{Partition: 0, LeaderEpoch: -1}, {Partition: 1, LeaderEpoch: -1}}}}})
	}
	commit(start, "flink")
	commit(start+10*minute, "flink")
	commit(start+20*minute, "earlier")
	commit(start+30*minute, "later")
	now := int64(start + 31*minute)
	flink := s.Activity(now, "flink")
	earlier, later := s.Activity(now, "earlier"), s.Activity(now, "later")
	if !flink.Active || later.Active || flink.Rank <= later.Rank || later.Rank <= earlier.Rank || flink.Topics != 1 || flink.Partitions != 2 {
		t.Errorf("flink %+v, earlier %+v, later %+v", flink, earlier, later)
	}
	if s.Activity(start+40*minute, "flink").Active {
		t.Error("a group is active 30 minutes after its last commit")
	}

	var member string
	s.Join(now, &JoinRequest{Group: "earlier", SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 10_000, ProtocolType: "consumer",
		Protocols: []Protocol{{Name: "range"}}}, func(r *JoinResponse) { member = r.Member })
	if a := s.Activity(now, "earlier"); !a.Active || a.Rank <= flink.Rank {
		t.Errorf("with a member: %+v", a)
	}
	for range 60 { // the member never sends a heartbeat
		now += 1000
		s.Advance(now)
	}
	if a := s.Activity(now+20*minute, "earlier"); member == "" || s.Members("earlier") != 0 || !a.Active {
		t.Errorf("20 minutes after the member %q has failed: %+v", member, a)
	}
}
