package fuzz

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/txn"
)

// TxnRecord replays any record of __transaction_state. If the coordinator accepts it, kmsg must
// read it, too. After kmsg has encoded it again, it must have the same effect. A refused record
// must change nothing. Whatever the record says, its transaction ends and its id expires.
func TxnRecord(t T, key, value []byte) {
	defer budget(t, len(key)+len(value), 4<<20)()
	fresh := func() *txn.Shard {
		s := txn.New(txn.Options{NewProducerID: func() (int64, bool) { return 7, true }})
		must(t, s.Replay([]byte{0, 0, 0, 1, 'a'}, append(make([]byte, 17), make([]byte, 20)...)))
		return s
	}
	_ = txn.Record{Key: key, Value: value}.String()
	s := fresh()
	untouched := s.String()
	if err := s.Replay(key, value); err != nil {
		if s.String() != untouched {
			t.Fatalf("%x %x is refused (%v) and makes\n%s", key, value, err, s)
		}
		return
	}
	if key[0] != 0 || key[1] != 0 {
		if s.String() != untouched {
			t.Fatalf("%x is skipped and makes\n%s", key, s)
		}
		return
	}
	var v kmsg.TxnMetadataValue
	if err := v.ReadFrom(value); err != nil {
		t.Fatalf("%x is a transaction here, and not elsewhere: %v", value, err)
	}
	other := fresh()
	if err := other.Replay(bytes.Clone(key), v.AppendTo(nil)); err != nil || other.String() != s.String() {
		t.Fatalf("%x is\n%safter another codec (%v)\n%s", value, s, err, other)
	}
	// The largest times that a record can have are far beyond this one, and such ids stay.
	const end = 1 << 62
	s.Loaded(5000)
	s.AbortTimedOut(end)
	for _, m := range s.TakeMarkers() {
		for i := range m.Partitions {
			s.MarkerWritten(end, m, i, 0)
		}
	}
	f, _, _ := txn.NewFilter([]string{"Ongoing", "PrepareCommit", "PrepareAbort"}, nil, -1, "")
	if open := s.List(end, f); len(open) > 0 && v.StartTimestamp < end-1<<32 {
		t.Fatalf("%v never ends", open)
	}
}
