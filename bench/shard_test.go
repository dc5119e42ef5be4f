package bench

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
)

// shardsOf returns the results of three shards without a broker. Each producer writes four records
// to each partition, and lose decides which of them the consumers do not get.
func shardsOf(t *testing.T, lose func(producer, partition int, sequence int64) bool) (results []*Result) {
	t.Helper()
	spec := Spec{Topics: 2, Partitions: 3, Producers: 2, Groups: 2, Consumers: 2, Size: "20"}.WithDefaults()
	for index := range 3 {
		r := &run{spec: spec, id: 7, setup: Setup{Shard: Shard{index, 3}}, endsAt: time.Second}
		r.sentLogs, r.trackers = newSentLogs(r.producers(), spec.Partitions), newTrackers(spec, r.id, make([]int64, 6))
		for producer := range r.setup.Shard.numbers(r.producers()) {
			for partition := range spec.Partitions {
				r.sentLogs[producer].reserve(int32(partition), 4)
			}
		}
		for c := range r.consumers() {
			for partition := c.member; partition < spec.Partitions; partition += spec.Consumers {
				for offset := range int64(8) {
					producer, value := c.topic*2+int(offset%2), make([]byte, SmallestSize)
					new(sealer).seal(value, stamp{run: r.id, producer: int32(producer), sequence: offset / 2}, xxhash.Sum64(nil), nil)
					if !lose(producer, partition, offset/2) {
						r.trackersOf(c)[partition].verify(offset, nil, value)
					}
				}
			}
		}
		l := NewLatencies()
		l.RecordN(time.Duration(1+index)*time.Millisecond, 100)
		text, err := json.Marshal(Result{Spec: spec, Part: r.part(), Load: Load{Achieved: 10}, Latency: map[string]*Distribution{LatencyProduce: NewDistribution(l)}})
		stored := new(Result)
		if err := errors.Join(err, json.Unmarshal(text, stored)); err != nil {
			t.Fatal(err)
		}
		results = append(results, stored)
	}
	return results
}

func loseNothing(int, int, int64) bool { return false }

func TestMergeAddsTheShards(t *testing.T) {
	shards := shardsOf(t, loseNothing)
	sum, err := Merge([]*Result{shards[2], shards[0], shards[1]})
	if err != nil {
		t.Fatal(err)
	}
	d := sum.Latency[LatencyProduce]
	if !sum.Sound() || sum.Verdict.Sent != 96 || sum.Load.Achieved != 30 || d.Count != 300 || d.P50 != 2 || d.Max != 3 {
		t.Errorf("%v; %+v; %+v", sum.Verdict, sum.Load, d.LatencySummary)
	}
	if shards[0].Sound() {
		t.Error("a shard alone counts as verified")
	}
}

// The last record leaves no gap, so only the ledger of the other shard shows that it is missing.
func TestMergeFindsALostRecord(t *testing.T) {
	for _, lost := range []int64{1, 3} {
		shards := shardsOf(t, func(producer, partition int, sequence int64) bool {
			return producer == 3 && partition == 1 && sequence == lost
		})
		sum, err := Merge(shards)
		if err != nil || sum.Verdict.Lost != 2 || !strings.Contains(sum.Verdict.Examples[0], "topic 1, partition 1: 1 of 4 records of producer 3") {
			t.Fatalf("record %d: %v, %+v", lost, err, sum)
		}
		shards[0].Part.ProducedAt = time.Minute
		if sum, _ = Merge(shards); (sum.Verdict.NotRead == 2) != (lost == 3) || sum.Verdict.Intact() {
			t.Errorf("record %d, with a producer that ended after the consumers: %v", lost, sum.Verdict)
		}
	}
}

func TestMergeNeedsEachShardOfOneRun(t *testing.T) {
	for want, change := range map[string]func([]*Result) []*Result{
		"shard 1/3 is missing":     func(r []*Result) []*Result { return []*Result{r[0], r[2]} },
		"shard 2/3 is missing":     func(r []*Result) []*Result { return r[:2] },
		"two results of shard 1/3": func(r []*Result) []*Result { return []*Result{r[0], r[1], r[1]} },
		"different runs":           func(r []*Result) []*Result { r[1].Part.Run = "8"; return r },
		"not that of a shard":      func(r []*Result) []*Result { r[0].Part = nil; return r },
		"ledger of producer 1":     func(r []*Result) []*Result { r[1].Part.Sent = nil; return r },
		"of 12 partitions":         func(r []*Result) []*Result { r[1].Part.Read = nil; return r },
		"does not fit":             func(r []*Result) []*Result { r[1].Part.Read[0].Partition = 99; return r },
	} {
		if _, err := Merge(change(shardsOf(t, loseNothing))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestShortStampsShowEveryChange(t *testing.T) {
	for size := SmallestSize; size < MinSize; size++ {
		value, want := make([]byte, size), stamp{run: 7, producer: mostProducers, sequence: 1 << 39, due: 100 * time.Hour}
		s := sealer{run: 7}
		s.seal(value, want, xxhash.Sum64(value[SmallestSize:]), []byte("key"))
		if got, ok := s.open([]byte("key"), value); !ok || got != want {
			t.Errorf("%d bytes: %+v, %v", size, got, ok)
		}
		for i := range value {
			value[i] ^= 1
			if _, ok := s.open([]byte("key"), value); ok {
				t.Errorf("%d bytes: a change of byte %d is not found", size, i)
			}
			value[i] ^= 1
		}
		if _, ok := (&sealer{run: 8}).open([]byte("key"), value); ok {
			t.Errorf("%d bytes: a record of another run is accepted", size)
		}
	}
}

func TestARecordInAnotherTopicIsCorrupted(t *testing.T) {
	trackers := newTrackers(Spec{Topics: 2}.WithDefaults(), 7, make([]int64, 2))[0]
	value := make([]byte, MinSize)
	new(sealer).seal(value, stamp{run: 7, producer: 1}, xxhash.Sum64(nil), nil)
	for topic, tr := range trackers {
		if _, ok := tr.verify(0, nil, value); ok != (topic == 1) {
			t.Errorf("topic %d: %v", topic, ok)
		}
	}
}
