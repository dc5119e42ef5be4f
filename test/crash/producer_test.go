package crash

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

const (
	topic      = "t"
	partitions = 4
)

// newClient returns a client that finds brokers quickly and retries without limit.
func newClient(t *testing.T, nodes []*node, more ...kgo.Opt) *kgo.Client {
	t.Helper()
	var seeds []string
	for _, n := range nodes {
		seeds = append(seeds, n.Kafka)
	}
	own := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.ProduceRequestTimeout(3 * time.Second), kgo.RequestTimeoutOverhead(2 * time.Second), kgo.AlwaysRetryEOF()}
	return brokertest.Connect(t, slices.Concat(brokertest.FastRetries(), own, more)...)
}

// bounded returns a context that ends after two minutes. It counts the seconds one by one, so time
// in which the machine was stopped does not count.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	t.Cleanup(func() { cancel(nil) })
	go func() {
		for range 120 {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
			}
		}
		cancel(context.DeadlineExceeded)
	}()
	return ctx
}

// createTopic creates the topic with a replica on each node.
func createTopic(t *testing.T, nodes []*node, settings map[string]*string) {
	t.Helper()
	r, err := kadm.NewClient(newClient(t, nodes)).CreateTopic(bounded(t), partitions, int16(len(nodes)), settings, topic)
	if err != nil || r.Err != nil {
		t.Fatal("create topic: ", err, r.Err)
	}
}

// value returns the value of the record at an offset. It has about 100 bytes or a few KiB, and
// rarely many pages.
func value(offset int64) []byte {
	r := rand.New(rand.NewPCG(uint64(offset), 7))
	size := 8 + r.IntN(200)
	switch r.IntN(50) {
	case 0:
		size = 100_000
	case 1, 2, 3, 4, 5, 6, 7, 8, 9, 10:
		size = 1000 + r.IntN(9000)
	}
	v := binary.BigEndian.AppendUint64(make([]byte, 0, size+8), uint64(offset))
	for len(v) < size {
		v = binary.BigEndian.AppendUint64(v, r.Uint64())
	}
	return v
}

// largeValue returns values that make each batch large enough to bypass the page cache.
func largeValue(offset int64) []byte {
	v := value(offset)
	return bytes.Repeat(v[:min(len(v), 5000)], 1+13_000/min(len(v), 5000))
}

// producer is the only producer of the topic. It is idempotent with acks=all, so record n of a
// partition has offset n unless a record was lost, duplicated or moved.
type producer struct {
	t      *testing.T
	client *kgo.Client
	value  func(offset int64) []byte
	stop   chan struct{}
	done   sync.WaitGroup
	sent   [partitions]int64 // written by the generator until it has ended
	count  atomic.Int64      // number of acknowledged records
	wrong  atomic.Pointer[string]
	over   atomic.Bool
	slow   atomic.Bool // the generator sends a small part of its rate

	mu    sync.Mutex
	acked [partitions][]time.Time // times of the acknowledgements by offset
}

// newProducer starts a producer at the end offsets of the partitions.
func newProducer(t *testing.T, nodes []*node, ends [partitions]int64) *producer {
	t.Helper()
	return newProducerOf(t, nodes, ends, value, 2000)
}

// newProducerOf is newProducer with other values, of which the client buffers the given number.
func newProducerOf(t *testing.T, nodes []*node, ends [partitions]int64, value func(int64) []byte, buffered int) *producer {
	t.Helper()
	p := &producer{t: t, value: value, stop: make(chan struct{}), sent: ends}
	p.client = newClient(t, nodes, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.MaxBufferedRecords(buffered),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	p.done.Go(func() {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for i, slow := 0, false; ; i++ {
			if slow != p.slow.Load() {
				if slow = !slow; slow {
					tick.Reset(25 * time.Millisecond)
				} else {
					tick.Reset(time.Millisecond)
				}
			}
			select {
			case <-p.stop:
				return
			case <-tick.C:
			}
			p.produce(int32(i % partitions))
			p.produce(0) // more often, so that it has batches with several records
		}
	})
	return p
}

func (p *producer) produce(partition int32) {
	offset := p.sent[partition]
	p.sent[partition]++
	p.client.Produce(context.Background(), &kgo.Record{Topic: topic, Partition: partition, Value: p.value(offset)}, func(r *kgo.Record, err error) {
		switch {
		case p.over.Load():
			return
		case err != nil:
			p.say("record %d of partition %d is refused: %v", offset, partition, err)
		case r.Offset != offset:
			p.say("record %d of partition %d is acknowledged at offset %d", offset, partition, r.Offset)
		}
		p.mu.Lock()
		p.acked[partition] = append(p.acked[partition], time.Now())
		p.mu.Unlock()
		p.count.Add(1)
	})
}

func (p *producer) say(format string, a ...any) {
	s := fmt.Sprintf(format, a...)
	p.wrong.CompareAndSwap(nil, &s)
}

// more waits for n more acknowledgements.
func (p *producer) more(n int64) {
	p.t.Helper()
	was := p.count.Load()
	wait.ForNoError(p.t, "acknowledgements", func() error {
		if got := p.count.Load() - was; got < n && p.wrong.Load() == nil {
			return fmt.Errorf("only %d of %d records were acknowledged", got, n)
		}
		return nil
	})
	if w := p.wrong.Load(); w != nil {
		p.t.Fatal(*w)
	}
}

// ackedEnds returns the number of acknowledged records of each partition.
func (p *producer) ackedEnds() (ends [partitions]int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for partition, acked := range p.acked {
		ends[partition] = int64(len(acked))
	}
	return ends
}

// awaitJournals waits until all nodes write to their journal, which takes a second. The producer
// is slow meanwhile, because the full rate would only cost processor time.
func (p *producer) awaitJournals(nodes []*node) {
	p.t.Helper()
	p.slow.Store(true)
	defer p.slow.Store(false)
	for _, b := range nodes {
		wait.For(p.t, "a journal in "+b.Dir, func() bool { return usesJournal(b) })
	}
}

// abandon stops the producer without waiting for acknowledgements.
func (p *producer) abandon() {
	p.over.Store(true)
	close(p.stop)
	p.client.Close() // also wakes the generator if it waits for buffer space
	p.done.Wait()
}

// end stops the generator and waits until every record is acknowledged.
func (p *producer) end() {
	p.t.Helper()
	close(p.stop)
	p.done.Wait()
	if err := p.client.Flush(bounded(p.t)); err != nil {
		p.t.Fatalf("%d records are not acknowledged within two minutes: %v", p.client.BufferedProduceRecords(), err)
	}
	p.more(0)
	p.client.Close()
}

// endOffsets returns the end offset of each partition.
func endOffsets(t *testing.T, nodes []*node) (ends [partitions]int64) {
	t.Helper()
	c := newClient(t, nodes)
	defer c.Close()
	list, err := kadm.NewClient(c).ListEndOffsets(bounded(t), topic)
	if err != nil {
		t.Fatal(err)
	}
	for p := range ends {
		end, _ := list.Lookup(topic, int32(p))
		if end.Err != nil {
			t.Fatal(end.Err)
		}
		ends[p] = end.Offset
	}
	return ends
}

// verify checks that each partition contains exactly the sent records, once and in order. Retention
// may have deleted the first ones.
func verify(t *testing.T, nodes []*node, sent [partitions]int64) (records int64) {
	t.Helper()
	return verifyValues(t, nodes, sent, value)
}

func verifyValues(t *testing.T, nodes []*node, sent [partitions]int64, value func(int64) []byte) (records int64) {
	t.Helper()
	c := newClient(t, nodes, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer c.Close()
	ends, err := kadm.NewClient(c).ListEndOffsets(bounded(t), topic)
	if err != nil {
		t.Fatal(err)
	}
	starts, err := kadm.NewClient(c).ListStartOffsets(bounded(t), topic)
	if err != nil {
		t.Fatal(err)
	}
	var next [partitions]int64
	for p, n := range sent {
		start, _ := starts.Lookup(topic, int32(p))
		next[p] = start.Offset
		records += n - start.Offset
		if end, _ := ends.Lookup(topic, int32(p)); end.Err != nil || end.Offset != n {
			t.Fatalf("partition %d ends at %d (%v), %d records were acknowledged", p, end.Offset, end.Err, n)
		}
	}
	ctx := bounded(t)
	for left := records; left > 0; {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("read up to %v of %v: %v", next, sent, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset != next[r.Partition] || !bytes.Equal(r.Value, value(r.Offset)) {
				t.Fatalf("partition %d: offset %d, where %d was due, with %d bytes that begin with %x", r.Partition, r.Offset, next[r.Partition], len(r.Value), r.Value[:min(8, len(r.Value))])
			}
			next[r.Partition]++
			left--
		})
	}
	return records
}
