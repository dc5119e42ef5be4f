package fuzz

import (
	"reflect"
	"slices"

	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// ShareRecord replays any record of __share_group_state after a snapshot of the share partition
// "g", topic 1, partition 0. A refused record must change nothing. Whatever the record says, the
// state must be the same after it is written again, and a leader must come to the end of its log.
func ShareRecord(t T, key, value []byte) {
	defer budget(t, len(key)+len(value), 4<<20)()
	k := share.Key{Group: "g", TopicPartition: share.TopicPartition{Topic: wire.UUID{1}}}
	fresh := func() *share.Shard {
		return share.NewShard(share.Options{Exists: func(share.TopicPartition) bool { return true }, Wall: func() int64 { return 0 }})
	}
	read := func(s *share.Shard) share.State {
		state, _ := s.Do(share.OpRead, k, &share.State{LeaderEpoch: 1<<31 - 1}) // a deleted state is empty
		return state
	}
	s := fresh()
	if _, err := s.Do(share.OpInitialize, k, &share.State{}); err != nil {
		t.Fatal(err)
	}
	s.TakeRecords()
	_ = share.Record{Key: key, Value: value}.String()
	err := s.Replay(key, value)
	state := read(s)
	if err != nil && (state.Start != 0 || state.StateEpoch != 0 || len(state.Ranges) > 0) {
		t.Fatalf("%x %x is refused (%v) and makes %+v", key, value, err, state)
	}
	other := fresh()
	for _, r := range s.TakeRecords() { // the read has written a snapshot
		if err := other.Replay(r.Key, r.Value); err != nil || !reflect.DeepEqual(read(other), state) {
			t.Fatalf("%+v is %+v after a snapshot: %v", state, read(other), err)
		}
	}

	const end = 100
	p := share.Load(state, 0, share.Settings{LockMs: 1, DeliveryLimit: 5, MaxLocks: 1 << 62})
	for fetches := 0; p.Start() < end; fetches++ {
		if fetches > end {
			t.Fatalf("the share partition stands still at %s", p)
		}
		for _, r := range p.Acquire(0, share.Demand{Member: "m", MaxRecords: end}, slices.Values([]share.Batch{{Last: end - 1}})).Ranges {
			if _, err := p.Acknowledge(0, "m", []share.Ack{{First: r.First, Last: r.Last, Types: []int8{share.AckAccept}}}); err != nil {
				t.Fatalf("%v of %s: %v", r, p, err)
			}
		}
		p.Archive(p.DeadLetters())
	}
}
