package fuzz

import (
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

func FuzzShareRecord(f *testing.F) {
	s := share.NewShard(share.Options{UpdatesPerSnapshot: 1, Exists: func(share.TopicPartition) bool { return true }, Wall: func() int64 { return 0 }})
	change := share.State{Start: 2}
	for state := share.Available; state <= share.Archived; state++ {
		change.Ranges = append(change.Ranges, share.Range{First: 10 * int64(state), Last: 10*int64(state) + 5, State: state, Deliveries: 4})
	}
	for _, op := range []share.Op{share.OpInitialize, share.OpWrite, share.OpWrite, share.OpDelete} {
		if _, err := s.Do(op, share.Key{Group: "g", TopicPartition: share.TopicPartition{Topic: wire.UUID{1}}}, &change); err != nil {
			f.Fatal(err)
		}
	}
	for _, r := range s.TakeRecords() {
		f.Add(r.Key, r.Value)
	}
	blind.Fuzz(f, ShareRecord)
}
