package share

import (
	"fmt"
	"testing"
)

func TestTruncationForgetsOnlyLostRecords(t *testing.T) {
	progress := State{1, 4, 5, 3, []Range{{5, 6, Available, 1}, {7, 9, Acknowledged, 1}}}
	const whole = "{1 5 5 3 [5-6 available x1 7-9 acknowledged x1]}"
	for _, c := range []struct {
		name  string
		epoch int32 // leader epoch of the summary
		end   int64
		want  string
	}{
		{"nothing is lost", 4, 10, whole},
		{"within the window", 4, 8, "{1 5 5 1 [5-6 available x1 7-7 acknowledged x1]}"},
		{"below the start", 4, 2, "{1 5 2 0 []}"},
		{"another leader has read the state", 3, 2, whole},
	} {
		for _, updates := range []int{0, 100} { // the write of the leader is a snapshot or an update
			t.Run(fmt.Sprint(c.name, ", ", updates), func(t *testing.T) {
				s := newShard(Options{UpdatesPerSnapshot: updates})
				must(t, s, OpInitialize, State{StateEpoch: 1})
				must(t, s, OpRead, State{LeaderEpoch: 4})
				must(t, s, OpWrite, progress)
				s, log := replayed(t, s.TakeRecords())
				cut := Truncation(State{StateEpoch: 1, LeaderEpoch: c.epoch}, c.end)
				cut.LeaderEpoch = 5
				must(t, s, OpWrite, cut)
				s, _ = replayed(t, append(log, s.TakeRecords()...))
				expect(t, must(t, s, OpRead, State{LeaderEpoch: 5}), c.want)

				must(t, s, OpWrite, State{StateEpoch: 1, LeaderEpoch: 5, Start: 20})
				must(t, s, OpWrite, cut) // a late repetition
				expect(t, must(t, s, OpRead, State{LeaderEpoch: 5}), "{1 5 20 0 []}")
			})
		}
	}
}

// Kafka and release 0.3.0 write their records without WithinLeaderEpoch.
func TestTruncationLeavesAStateOfAnotherWriter(t *testing.T) {
	own := &entry{State: State{StateEpoch: 1, LeaderEpoch: 4, Start: 5}, withinEpoch: true}
	s, _ := replayed(t, []Record{snapshotRecord(key, own, 0), updateRecord(key, &entry{}, &State{LeaderEpoch: 4, Start: 50})})
	cut := Truncation(own.State, 10)
	cut.LeaderEpoch = 6
	must(t, s, OpWrite, cut)
	expect(t, must(t, s, OpRead, State{LeaderEpoch: 6}), "{1 6 50 0 []}")
}

func must(t *testing.T, s *Shard, op Op, arg State) State {
	t.Helper()
	result, err := s.Do(op, key, &arg)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// replayed returns a new shard with the records, and the records.
func replayed(t *testing.T, log []Record) (*Shard, []Record) {
	t.Helper()
	s := newShard(Options{UpdatesPerSnapshot: 100})
	for _, r := range log {
		if err := s.Replay(r.Key, r.Value); err != nil {
			t.Fatal(err)
		}
	}
	s.Loaded()
	return s, log
}
