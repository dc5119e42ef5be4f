package bench

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/wire/record"
)

// sendPrepared runs the producers of a spec, and returns the batches that each partition has got.
func sendPrepared(t *testing.T, s Spec, partitions int) (*run, map[int32][]record.Batch) {
	t.Helper()
	l := startLeader(t, func(int32, int) int16 { return 0 })
	r, _ := sendTo(t, s, slices.Repeat([]*leader{l}, partitions)...)
	if r.prepared == nil {
		t.Fatalf("no batch was prepared: %q", r.setup.Notes)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return r, l.logs
}

// readBack gives the logs to a consumer, and returns the verdict.
func readBack(t *testing.T, r *run, logs map[int32][]record.Batch) (v Verdict) {
	t.Helper()
	r.collect = newCollector()
	l := must(newReadLoop(r))(t)
	defer l.loop.close()
	l.rec.span = span{0, 0, never}
	k := &readLink{readLoop: l}
	for i, tr := range r.trackers[0] {
		k.assign(tr)
		var fetched []byte
		for _, b := range logs[tr.partition] {
			b.Stamp(tr.end, 0)
			tr.end = b.NextOffset()
			fetched = append(fetched, b...)
		}
		k.assigned[i].next = tr.end
		k.verify(fetchedPartition{a: k.assigned[i], records: fetched}, time.Hour)
		v.Add(tr.verdict(r.sentLogs))
	}
	return v
}

func recordsIn(t *testing.T, b record.Batch) (list []record.Record) {
	t.Helper()
	err := b.Iterate(record.Limits{}, func(r record.Record) error {
		list = append(list, record.Record{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// rebuilt returns a batch with the identity of b and the given records, as a broker makes it that
// compresses with another codec and sets its own time.
func rebuilt(t *testing.T, b record.Batch, codec record.Codec, records []record.Record) record.Batch {
	t.Helper()
	var builder record.Builder
	builder.Reset(record.BuildOptions{Codec: codec})
	for _, r := range records {
		builder.Add(1, r.Key, r.Value)
	}
	_, made, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	copy(made[batchProducerID:batchCount], b[batchProducerID:batchCount])
	made.SetMaxTimestamp(1700000000000, true)
	return made
}

func TestPreparedBatchesShowTheFaultsOfABroker(t *testing.T) {
	const n, all = 4, 100 // records in a batch, and batches in the run
	type logs = map[int32][]record.Batch
	for _, c := range []struct {
		name  string
		fault func(t *testing.T, l logs)
		want  Verdict
	}{
		{"none", func(*testing.T, logs) {}, Verdict{}},
		{"lost", func(_ *testing.T, l logs) { l[0] = slices.Delete(l[0], 9, 10) }, Verdict{Lost: n}},
		{"the last lost", func(_ *testing.T, l logs) { l[0] = l[0][:len(l[0])-1] }, Verdict{Lost: n}},
		{"repeated", func(_ *testing.T, l logs) { l[0] = slices.Insert(l[0], 12, slices.Clone(l[0][9])) }, Verdict{Duplicated: n}},
		{"reordered", func(_ *testing.T, l logs) { l[0][9], l[0][10] = l[0][10], l[0][9] }, Verdict{Reordered: n}},
		{"partitions swapped", func(_ *testing.T, l logs) { l[0][9], l[1][9] = l[1][9], l[0][9] }, Verdict{Corrupted: 2 * n}},
		{"the bytes of another batch", func(_ *testing.T, l logs) {
			other := slices.Clone(l[0][10])
			copy(other[batchProducerID:batchCount], l[0][9][batchProducerID:batchCount])
			other.SetMaxTimestamp(1, true)
			l[0][9] = other
		}, Verdict{Corrupted: n}},
		{"a changed value", func(t *testing.T, l logs) {
			records := recordsIn(t, l[0][9])
			records[2].Value[50] ^= 1
			l[0][9] = rebuilt(t, l[0][9], record.LZ4, records)
		}, Verdict{Corrupted: 1}},
		{"records swapped", func(t *testing.T, l logs) {
			records := recordsIn(t, l[0][9])
			records[0], records[1] = records[1], records[0]
			l[0][9] = rebuilt(t, l[0][9], record.LZ4, records)
		}, Verdict{Corrupted: 2}},
		{"the last record dropped", func(t *testing.T, l logs) { l[0][9] = rebuilt(t, l[0][9], record.LZ4, recordsIn(t, l[0][9])[:n-1]) }, Verdict{Lost: 1}},
		{"another producer", func(_ *testing.T, l logs) {
			be.PutUint64(l[0][9][batchProducerID:], 5)
			l[0][9].SetMaxTimestamp(1, true)
		}, Verdict{Corrupted: n}},
	} {
		for _, way := range []string{"plain", "idempotent", "idempotent, keys", "idempotent, recompressed", "recompressed"} {
			t.Run(c.name+"/"+way, func(t *testing.T) {
				t.Parallel()
				s := Spec{Codec: "lz4", Size: "100", BatchRecords: n, Rate: 100 * all * n, Duration: 10 * time.Millisecond}
				s.Idempotent = strings.Contains(way, "idempotent")
				if strings.Contains(way, "keys") {
					s.Keys = "uniform:50"
				}
				r, got := sendPrepared(t, s, 2)
				for _, log := range got {
					for i := 0; i < len(log) && strings.Contains(way, "recompressed"); i++ {
						log[i] = rebuilt(t, log[i], record.Snappy, recordsIn(t, log[i]))
					}
				}
				c.fault(t, got)
				want := c.want
				want.Sent, want.Consumed = all*n, all*n-want.Lost-want.Corrupted
				if v := readBack(t, r, got); v.String() != want.String() || v.Intact() != (len(v.Examples) == 0) {
					t.Errorf("%v\nwant %v\n%q", v, want, v.Examples)
				}
			})
		}
	}
}

// An unchanged batch is not decompressed, and its records have their due time to the nanosecond.
func TestUnchangedBatchesAreVerifiedWhole(t *testing.T) {
	s := Spec{Codec: "zstd", Idempotent: true, Producers: 3, BatchRecords: 7, Rate: 70_001, Duration: 30 * time.Millisecond}
	r, logs := sendPrepared(t, s, 1)
	tr := r.trackers[0][0]
	var schedules []*schedule
	for i := range s.Producers {
		schedules = append(schedules, r.workload.arrivals.Schedule(s.Rate, i, s.Producers, s.BatchRecords, nil))
	}
	for i, b := range logs[0] {
		b.Stamp(int64(7*i), 0)
		tr.startBatch(b)
		due, size, ok := tr.verifyWhole(b)
		if want := r.span.begin + schedules[b.ProducerID()-1000].Next(); !ok || size != 7000 || due != want {
			t.Fatalf("batch %d: %t, %d bytes, due at %v, want %v", i, ok, size, due, want)
		}
	}
	if len(logs[0]) != 301 {
		t.Errorf("%d batches", len(logs[0]))
	}
}

func TestPreparedBatchesBeyondTheRangeOfSequences(t *testing.T) {
	r, logs := sendPrepared(t, Spec{Codec: "lz4", Consume: "after", BatchRecords: 4, Rate: 4000, Duration: time.Millisecond}, 1)
	tr, b := r.trackers[0][0], logs[0][0]
	for _, next := range []int64{1<<31 - 4, 1 << 31, 1<<32 - 4, 5 << 32} {
		for _, distance := range []int64{-8, 0, 8} {
			tr.producers[0].next = next
			be.PutUint32(b[batchSequence:], uint32((next+distance)&sequenceMask))
			tr.startBatch(b)
			if tr.header.first != next+distance {
				t.Errorf("number %d is taken for %d", next+distance, tr.header.first)
			}
		}
	}
}

func TestPreparedBatchesHaveEveryLine(t *testing.T) {
	var lines []string
	for i := range 1000 {
		lines = append(lines, fmt.Sprintf("line %04d", i))
	}
	file := testfile.Temp(t, "lines", strings.Join(lines, "\n"))
	r, logs := sendPrepared(t, Spec{Codec: "snappy", PayloadFile: file, Producers: 3, BatchRecords: 10, Rate: 100_000, Duration: 10 * time.Millisecond}, 7)
	var got []string
	for _, log := range logs {
		for _, b := range log {
			for _, one := range recordsIn(t, b) {
				got = append(got, string(one.Value))
			}
		}
	}
	slices.Sort(got)
	if v := readBack(t, r, logs); !v.Intact() || !slices.Equal(got, lines) {
		t.Errorf("%v; %d different lines among %d", v, len(slices.Compact(got)), len(got))
	}
}

func TestPreparedBatchesKeepTheDistributionOfKeys(t *testing.T) {
	const keys, partitions = 20, 7
	const sent = 100_000
	s := Spec{Codec: "snappy", Size: "20", Keys: "zipf:20:1", Producers: 2, BatchRecords: 10, Rate: 100 * sent, Duration: 10 * time.Millisecond}
	_, logs := sendPrepared(t, s, partitions)
	counts, total := map[string]float64{}, 0.0
	for partition, log := range logs {
		for _, b := range log {
			for _, r := range recordsIn(t, b) {
				counts[string(r.Key)]++
				total++
				if KeyPartition(r.Key, partitions) != partition {
					t.Fatalf("%s is in partition %d", r.Key, partition)
				}
			}
		}
	}
	harmonic := 0.0
	for i := range keys {
		harmonic += 1 / float64(i+1)
	}
	for i := range keys {
		got, want := counts[fmt.Sprintf("key%013d", i)]/total, 1/float64(i+1)/harmonic
		if !(math.Abs(got/want-1) < 0.2) {
			t.Errorf("key %d has a share of %.4f, want %.4f", i, got, want)
		}
	}
}

func TestThePreparationLeavesLittleGarbage(t *testing.T) {
	s := Spec{Codec: "lz4", BatchRecords: 16}.WithDefaults()
	w, err := newWorkload(s, 0)
	if err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	batches := int(5 * collectEvery / (w.sizes.Mean() * 16))
	if _, err := prepare(t.Context(), s, w, 1, batches); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if n := after.NumForcedGC - before.NumForcedGC; n < 2 { // simultaneous calls share a collection
		t.Errorf("%d collections during %d batches", n, batches)
	}
}

func TestWhichRunsPrepareTheirBatches(t *testing.T) {
	shards := Shard{Count: 2}
	for _, c := range []struct {
		spec     Spec
		shard    Shard
		batches  int
		obstacle string
	}{
		{spec: Spec{Codec: "none"}},
		{spec: Spec{Idempotent: true, Size: "500", BatchRecords: 100}, batches: 2685},
		{spec: Spec{Size: "500", BatchRecords: 100, Rate: 1000}, batches: 101},
		{spec: Spec{Size: "20"}, batches: usualBatches},
		{spec: Spec{Keys: "uniform:1000000", BatchRecords: 16}, batches: stockKeys/16 + 1},
		{spec: Spec{Consume: "after", BatchRecords: 1000}, shard: shards, batches: 135},
		{spec: Spec{Mode: "kgo"}, obstacle: "--mode"},
		{shard: shards, obstacle: "--shard"},
		{spec: Spec{Consume: "after", Idempotent: true}, shard: shards, obstacle: "--idempotent"},
		{spec: Spec{Producers: 1 << 15}, obstacle: "--producers"},
		{spec: Spec{Keys: "uniform:1000000"}, obstacle: "--keys"},
		{spec: Spec{Keys: "uniform:1000000", Size: "10000", BatchRecords: 10}, obstacle: "--keys"},
		{spec: Spec{Keys: "uniform:1000", Partitions: 1000, BatchRecords: 1000}, obstacle: "--keys"},
	} {
		if c.spec.Codec == "" {
			c.spec.Codec = "zstd"
		}
		s := c.spec.WithDefaults()
		got := s.planPreparation(must(newWorkload(s, 0))(t), c.shard)
		if got.batches != c.batches || !strings.Contains(got.obstacle, c.obstacle) || (got.obstacle == "") != (c.obstacle == "") {
			t.Errorf("%+v: %+v", c.spec, got)
		}
	}
}

// The due times take memory only as long as a consumer has not read their batches.
func TestDueLogKeepsOnlyWhatIsUnread(t *testing.T) {
	producer := dueLog{new(dueChunk)}
	consumer := producer
	for batch := range int64(10 * largestDueChunk) {
		if batch%7 != 0 {
			producer.add(batch, time.Duration(batch-1))
		}
	}
	for batch := range int64(10*largestDueChunk + 5) {
		want := time.Duration(batch - 1)
		if batch%7 == 0 || batch >= 10*largestDueChunk {
			want = never
		}
		if got := consumer.find(batch); got != want {
			t.Fatalf("batch %d is due at %d, want %d", batch, got, want)
		}
	}
	if consumer.chunk != producer.chunk || len(consumer.chunk.dues) != largestDueChunk {
		t.Errorf("the consumer keeps the batches from %d on, in a chunk of %d", consumer.chunk.first, len(consumer.chunk.dues))
	}
}
