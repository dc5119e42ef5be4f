package share

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/wire"
)

var key = Key{"g", TopicPartition{wire.UUID{15: 1}, 2}}

func newShard(o Options) *Shard {
	o.Wall = func() int64 { return 7 }
	if o.Exists == nil {
		o.Exists = func(p TopicPartition) bool { return p.Index < 10 }
	}
	return NewShard(o)
}

// do returns the result of a request and its records as text.
func do(s *Shard, op Op, k Key, arg State) string {
	result, err := s.Do(op, k, &arg)
	if err != nil {
		return err.Code.String()
	}
	return fmt.Sprint(result, " ", s.TakeRecords())
}

func TestEpochsFenceOlderRequests(t *testing.T) {
	s := newShard(Options{UpdatesPerSnapshot: 2})
	s.Loaded()
	const k = "g:AAAAAAAAAAAAAAAAAAAAAQ:2: "
	for _, c := range []struct {
		op   Op
		arg  State
		want string
	}{
		{OpRead, State{}, "INVALID_REQUEST"},
		{OpWrite, State{}, "INVALID_REQUEST"},
		{OpSummarize, State{}, "{0 0 -1 -1 []} []"},
		{OpInitialize, State{StateEpoch: 3, Start: NoOffset}, "{0 0 0 0 []} [" + k + "snapshot stateEpoch=3 leaderEpoch=0 start=-1 complete=-1 []]"},
		{OpInitialize, State{StateEpoch: 2}, "FENCED_STATE_EPOCH"},
		{OpRead, State{LeaderEpoch: 4}, "{3 4 -1 -1 []} [" + k + "update leaderEpoch=4 start=-1 complete=-1 []]"},
		{OpRead, State{LeaderEpoch: 3}, "FENCED_LEADER_EPOCH"},
		{OpWrite, State{StateEpoch: 3, LeaderEpoch: 3}, "FENCED_LEADER_EPOCH"},
		{OpWrite, State{StateEpoch: 2, LeaderEpoch: 4}, "FENCED_STATE_EPOCH"},
		// KAFKA-19456: a write does not raise the state epoch.
		{OpWrite, State{9, 4, 5, 1, []Range{{0, 6, Available, 1}, {7, 7, Archived, 1}}},
			"{0 0 0 0 []} [" + k + "update leaderEpoch=4 start=5 complete=1 [5-6 available x1 7-7 archived x1]]"},
		// A late write moves nothing back.
		{OpWrite, State{3, 4, 0, 0, []Range{{0, 8, Available, 1}}},
			"{0 0 0 0 []} [" + k + "snapshot stateEpoch=3 leaderEpoch=4 start=5 complete=1 [5-6 available x1 7-7 archived x1 8-8 available x1]]"},
		{OpSummarize, State{}, "{3 4 5 1 []} []"},
		{OpDelete, State{}, "{0 0 0 0 []} [" + k + "tombstone]"},
		{OpDelete, State{}, "{0 0 -1 -1 []} []"},
	} {
		expect(t, do(s, c.op, key, c.arg), c.want)
	}
	expect(t, do(s, OpInitialize, Key{"g", TopicPartition{key.Topic, 10}}, State{}), "UNKNOWN_TOPIC_OR_PARTITION")
	expect(t, s.account.Bytes(), "0")
}

func TestRecordsHaveKafkasLayout(t *testing.T) {
	e := &entry{State: State{1, 2, 3, 4, []Range{{5, 6, Acknowledged, 7}}}, snapshotEpoch: 8, created: 9}
	const (
		k        = "000167" + "00000000000000000000000000000001" + "00000002"
		batches  = "02" + "0000000000000005" + "0000000000000006" + "02000700"
		complete = "01000400000004"
	)
	for _, c := range []struct {
		r          Record
		key, value string
	}{
		{snapshotRecord(key, e, 10), "0000" + k, "0000" + "000000080000000100000002" + "00000000000000030000000000000009000000000000000a" + batches + complete},
		{updateRecord(key, e, &e.State), "0001" + k, "0000" + "0000000800000002" + "0000000000000003" + batches + complete},
		{tombstone(key), "0000" + k, ""},
	} {
		expect(t, hex.EncodeToString(c.r.Key), c.key)
		expect(t, hex.EncodeToString(c.r.Value), c.value)
	}
}

// KAFKA-18672
func TestAnUnknownVersionIsNotDecoded(t *testing.T) {
	s, r := newShard(Options{}), snapshotRecord(key, &entry{}, 0)
	r.Value[1] = 1
	if err := s.Replay(r.Key, r.Value); err == nil || len(s.states) > 0 {
		t.Errorf("version 1: %v, %d states", err, len(s.states))
	}
}

// KAFKA-19695, and the re-creation of a topic.
func TestDeletedTopicsLeaveNothingInTheLog(t *testing.T) {
	s := newShard(Options{CheckpointBytes: 1, UpdatesPerSnapshot: 500})
	gone, missed := Key{"g", TopicPartition{wire.UUID{15: 2}, 0}}, Key{"g", TopicPartition{wire.UUID{15: 3}, 0}}
	for _, k := range []Key{key, gone, missed} {
		do(s, OpInitialize, k, State{})
	}
	s.options.Exists = func(p TopicPartition) bool { return p != missed.TopicPartition }
	s.Loaded()
	s.TopicRemoved(gone.Topic)
	expect(t, len(s.TakeRecords()), "2")
	for start := int64(1); !s.Checkpoint(); start++ {
		do(s, OpWrite, key, State{Start: start})
	}
	if rs := s.TakeRecords(); len(rs) != 1 || s.Checkpoint() {
		t.Errorf("the checkpoint has %v", rs)
	}
}

func TestMemoryLimitsStates(t *testing.T) {
	memory := &Memory{Max: 1000}
	s := newShard(Options{Memory: memory})
	s.Loaded()
	for i := range int32(3) {
		do(s, OpInitialize, Key{"g", TopicPartition{key.Topic, i}}, State{})
	}
	expect(t, do(s, OpInitialize, Key{"g", TopicPartition{key.Topic, 3}}, State{}), "COORDINATOR_NOT_AVAILABLE")
	var ranges []Range
	for i := range int64(maxRanges + 1) {
		ranges = append(ranges, Range{2 * i, 2 * i, Archived, 1})
	}
	expect(t, do(s, OpWrite, key, State{Ranges: ranges[:100]}), "COORDINATOR_NOT_AVAILABLE")
	expect(t, do(s, OpWrite, key, State{Ranges: ranges}), "INVALID_REQUEST")
	if _, err := s.Do(OpWrite, key, &State{Ranges: ranges[:15]}); err != nil {
		t.Errorf("an existing state cannot grow: %v", err)
	}
	s.Release()
	expect(t, memory.Used(), "0")
}

// KAFKA-20183
func TestTheGroupOfAKeyMayContainColons(t *testing.T) {
	want := Key{"a:b:", key.TopicPartition}
	if got, ok := ParseKey(want.String()); !ok || got != want {
		t.Errorf("%s is read as %v", want, got)
	}
	for _, bad := range []string{"", "g", "g:1", ":AAAAAAAAAAAAAAAAAAAAAQ:1", "g:?:1", "g:AAAAAAAAAAAAAAAAAAAAAQ:x"} {
		if _, ok := ParseKey(bad); ok {
			t.Errorf("%q is a key", bad)
		}
	}
}

func TestMergeAgreesWithSingleOffsets(t *testing.T) {
	random := rand.New(rand.NewPCG(effort.Seed(t), 1))
	for range effort.Pick(2_000, 200_000) {
		var merged []Range
		var want [40]*Range
		start := random.Int64N(10)
		for range 3 {
			change := make([]Range, random.IntN(6))
			for i := range change {
				first := random.Int64N(30)
				r := Range{first, first + random.Int64N(10) - 1, RecordState(random.IntN(6)), int16(random.IntN(3))}
				for o := max(r.First, start); o <= r.Last && r.possible(); o++ {
					if w := want[o]; w == nil || r.Deliveries > w.Deliveries || (r.Deliveries == w.Deliveries && r.State > w.State) {
						want[o] = &Range{o, o, r.State, r.Deliveries}
					}
				}
				change[i] = r
			}
			merged = Merge(merged, change, start)
		}
		var joined []Range
		for _, r := range want {
			if r != nil {
				joined = appendRange(joined, *r)
			}
		}
		if !slices.Equal(merged, joined) {
			t.Fatalf("got  %v\nwant %v", merged, joined)
		}
	}
}

func TestSessionEpochs(t *testing.T) {
	all := Sessions[int, int]{Max: 2, MaxParts: 2}
	next := func(member string, epoch int32) wire.Code {
		_, code := all.Continue("g", member, epoch)
		return code
	}
	a, _ := all.Open("g", "a", 1)
	expect(t, []wire.Code{next("b", 1), next("b", CloseEpoch), next("a", OpenEpoch), next("a", 2), next("a", 1), next("a", 1), next("a", 2)},
		fmt.Sprint([]wire.Code{wire.ShareSessionNotFound, wire.ShareSessionNotFound, wire.InvalidShareSessionEpoch, wire.InvalidShareSessionEpoch, 0, wire.InvalidShareSessionEpoch, 0}))
	a.epoch = math.MaxInt32
	if next("a", math.MaxInt32) != wire.None || next("a", 1) != wire.None {
		t.Error("the epoch does not continue with 1")
	}
	b, _ := all.Open("g", "b", 1)
	if _, code := all.Open("g", "c", 1); code != wire.ShareSessionLimitReached {
		t.Errorf("a third session: %v", code)
	}
	p := func(index int32) TopicPartition { return TopicPartition{Index: index} }
	expect(t, []bool{a.Add(p(0)), a.Add(p(0)), a.Add(p(1)), b.Add(p(0))}, "[true true true false]")

	// A session that is opened again belongs to the new connection, and keeps the partitions in
	// use.
	if again, _ := all.Open("g", "a", 2); again != a || !slices.Equal(all.On(1), []*Session[int, int]{b}) || len(all.On(2)) != 1 {
		t.Fatal("the session has not moved")
	}
	a.Prune(func(sp *SessionPart[int]) bool { return sp.Index == 0 })
	if len(a.Parts()) != 1 || a.Part(p(1)).Fetched || !b.Add(p(0)) {
		t.Errorf("%d partitions are left", len(a.Parts()))
	}
	all.Close(a)
	all.Close(b)
	expect(t, []int{all.Len(), all.parts, len(all.byConnection)}, "[0 0 0]")
}

func TestARepeatedInitializationChangesNothing(t *testing.T) {
	for _, start := range []int64{NoOffset, 0, 5} {
		s, first := newShard(Options{UpdatesPerSnapshot: 9}), State{StateEpoch: 3, Start: start}
		do(s, OpInitialize, key, first)
		do(s, OpRead, key, State{LeaderEpoch: 4})
		do(s, OpWrite, key, State{3, 4, 5, 1, []Range{{7, 7, Acknowledged, 1}}})
		expect(t, do(s, OpInitialize, key, first), "{0 0 0 0 []} []")
		expect(t, do(s, OpRead, key, State{LeaderEpoch: 4}), "{3 4 5 1 [7-7 acknowledged x1]} []")
		do(s, OpInitialize, key, State{StateEpoch: 4, Start: start})
		expect(t, s.states[key].Start, fmt.Sprint(start))
	}
}

func TestAWriteTakesOnlyTheNamedDeliveriesBack(t *testing.T) {
	s := newShard(Options{UpdatesPerSnapshot: 9})
	do(s, OpInitialize, key, State{})
	do(s, OpWrite, key, State{Ranges: []Range{{0, 3, Available, 1}, {4, 7, Available, 2}, {8, 8, Archived, 2}, {9, 9, Available, 3}}})
	for range 2 {
		expect(t, do(s, OpWrite, key, State{Ranges: []Range{{1, 2, Acquired, 1}, {3, 3, Acknowledged, 1}, {5, 5, Acquired, 2}, {7, 12, Acquired, 2}}}),
			"{0 0 0 0 []} ["+key.String()+": snapshot stateEpoch=0 leaderEpoch=0 start=0 complete=0 [0-0 available x1 3-3 acknowledged x1 "+
				"4-4 available x2 5-5 available x1 6-6 available x2 7-7 available x1 8-8 archived x2 9-9 available x3]]")
	}
}
