package e2e

import (
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

var kills = flag.Int("kills", effort.Pick(3, 20), "how many times TestKillUnderLoad kills the broker; other tests derive their counts from it")

// sealed returns the value of a record: a sequence number, filler bytes derived from it, and a hash
// of both.
func sealed(dst []byte, sequence uint64) []byte {
	dst = binary.BigEndian.AppendUint64(dst[:0], sequence)
	r := rand.NewPCG(sequence, 7)
	for len(dst) < 992 {
		dst = binary.BigEndian.AppendUint64(dst, r.Uint64())
	}
	return binary.BigEndian.AppendUint64(dst, xxhash.Sum64(dst))
}

func open(value []byte) (sequence uint64, ok bool) {
	if len(value) != 1000 || binary.BigEndian.Uint64(value[992:]) != xxhash.Sum64(value[:992]) {
		return 0, false
	}
	return binary.BigEndian.Uint64(value), true
}

// In fsync mode, the default, every acknowledged record survives kill -9. The records are in order,
// and those of an idempotent producer exist once. The retries of a second producer without
// idempotence may be stored twice, but none of its acknowledged records may be missing.
//
// kill -9 loses no records in the other modes either. They are tested with small batches.
func TestKillUnderLoad(t *testing.T) {
	t.Parallel()
	n := *kills
	if testing.Short() {
		n = min(n, 3)
	}
	t.Run("fsync", func(t *testing.T) { killUnderLoad(t, t.TempDir(), n, 256<<10) })
	for _, mode := range []string{"replicated", "os"} {
		t.Run(mode, func(t *testing.T) {
			killUnderLoad(t, t.TempDir(), max(n/4, 2), 16<<10, "millrace.durability="+mode)
		})
	}
}

func killUnderLoad(t *testing.T, dir string, n int, batch int32, settings ...string) {
	const partitions = 4
	rate := effort.Pick(10e6, 50e6) // bytes per second
	b := startAtFixedAddress(t, append(settings, "log.dirs="+dir)...)
	if _, err := kadm.NewClient(b.Client()).CreateTopics(bounded(t), partitions, 1, nil, "once", "atleast"); err != nil {
		t.Fatal(err)
	}
	var (
		acked    [2][partitions]atomic.Uint64 // number of acknowledged records by partition
		failed   atomic.Int64
		firstErr atomic.Value
		sent     [2][partitions]uint64
	)
	newProducer := func(opts ...kgo.Opt) *kgo.Client {
		own := []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequiredAcks(kgo.AllISRAcks()),
			kgo.MaxBufferedBytes(8 << 20), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(batch), kgo.ProducerLinger(0)}
		return b.Client(slices.Concat(brokertest.FastRetries(), own, opts)...)
	}
	topics := [2]string{"once", "atleast"}
	producers := [2]*kgo.Client{newProducer(), newProducer(kgo.DisableIdempotentWrite())}
	done := make(chan struct{})
	stop := make(chan struct{})
	go func() { // one generator with a fixed rate for both producers
		defer close(done)
		began, total := time.Now(), 0.0
		for i := uint64(0); ; i++ {
			select {
			case <-stop:
				return
			case <-t.Context().Done(): // the test has failed
				return
			default:
			}
			if ahead := total/rate - time.Since(began).Seconds(); ahead > 0.002 {
				select {
				case <-stop:
					return
				case <-time.After(time.Duration(ahead * float64(time.Second))):
				}
			} else if ahead < -1 { // do not catch up on the time in which the broker was down
				began, total = time.Now(), 0
			}
			for which, producer := range producers {
				p := int32(i % partitions)
				value := sealed(nil, sent[which][p])
				sent[which][p]++
				total += float64(len(value))
				producer.Produce(t.Context(), &kgo.Record{Topic: topics[which], Partition: p, Value: value}, func(r *kgo.Record, err error) {
					if err != nil {
						failed.Add(1)
						firstErr.CompareAndSwap(nil, fmt.Errorf("%s-%d: %w", r.Topic, r.Partition, err))
						return
					}
					acked[which][r.Partition].Add(1)
				})
			}
		}
	}()
	ackedInAll := func() (sum uint64) {
		for which := range acked {
			for p := range acked[which] {
				sum += acked[which][p].Load()
			}
		}
		return sum
	}
	random := rand.New(rand.NewPCG(effort.Seed(t), 1))
	for kill := range n {
		before := ackedInAll()
		more := before + 2000 + random.Uint64N(effort.Pick[uint64](4000, 40_000))
		wait.ForNoError(t, "acknowledgements", func() error {
			return errorUnless(ackedInAll() >= more, "after kill %d the producers got no further than %d of %d records", kill, ackedInAll()-before, more-before)
		})
		b.KillAndRestart()
	}
	close(stop)
	<-done
	for _, producer := range producers {
		if err := producer.Flush(within(t, 120*time.Second)); err != nil {
			t.Fatalf("flush: %v", err)
		}
	}
	if failed.Load() > 0 {
		t.Fatalf("%d records failed, the first: %v", failed.Load(), firstErr.Load())
	}
	t.Logf("%d kills, %d records acknowledged", n, ackedInAll())
	for which, topic := range topics {
		verify(t, b, topic, sent[which][:], which == 0)
	}
}

// verify reads a topic from its start and checks that each partition holds the sequence 0 to sent-1
// in order. With once, records may not be repeated.
func verify(t *testing.T, b *broker, topic string, sent []uint64, once bool, opts ...kgo.Opt) {
	t.Helper()
	admin := kadm.NewClient(b.Client(opts...))
	var ends kadm.ListedOffsets
	wait.ForNoError(t, "the ends of "+topic, func() (err error) { // a partition has an error while its leader changes
		if ends, err = admin.ListEndOffsets(bounded(t), topic); err != nil {
			return err
		}
		return ends.Error()
	})
	cl := b.Client(append(opts, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxBytes(16<<20),
		kgo.FetchMaxPartitionBytes(4<<20))...)
	next, offset := make([]uint64, len(sent)), make([]int64, len(sent))
	ctx := within(t, 5*time.Minute)
	for left := len(sent); left > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%s: consume: %v (read up to %v of %v; the ends are %v)", topic, err, offset, sent, ends)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			p := r.Partition
			if r.Offset != offset[p] {
				t.Fatalf("%s-%d: offset %d follows %d", topic, p, r.Offset, offset[p]-1)
			}
			offset[p]++
			sequence, ok := open(r.Value)
			switch {
			case !ok:
				t.Fatalf("%s-%d: the record at offset %d is damaged", topic, p, r.Offset)
			case sequence == next[p]:
				next[p]++
			case once || sequence > next[p]:
				t.Fatalf("%s-%d: offset %d holds record %d where %d was due", topic, p, r.Offset, sequence, next[p])
			}
			if end, _ := ends.Lookup(topic, p); offset[p] == end.Offset {
				left--
			}
		})
	}
	for p := range sent {
		if next[p] != sent[p] {
			t.Errorf("%s-%d: %d records there, %d were acknowledged", topic, p, next[p], sent[p])
		}
	}
}
