package bench

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/wire"
)

// kgoConsumer is one client of a group. Its partitions are fixed, or assigned by the group
// protocol. Fetching is paused until the run begins to consume.
type kgoConsumer struct {
	*run
	client    *kgo.Client
	abort     context.CancelFunc // ends the requests of the client
	topicName string
	trackers  []*tracker // trackers of the group in this topic, by partition
	meter     meter
	rec       *recorder
	assigned  atomic.Int64 // number of partitions assigned by the group protocol
}

func newKgoConsumer(ctx context.Context, r *run, id consumer) (*kgoConsumer, error) {
	c := &kgoConsumer{run: r, topicName: r.topic.names[id.topic], trackers: r.trackersOf(id),
		rec: r.collect.recorder(endToEndKind, catchUpKind), meter: meter{api: wire.KeyFetch}}
	var lifetime context.Context
	lifetime, c.abort = context.WithCancel(context.Background())
	opts := []kgo.Opt{
		kgo.FetchMaxWait(r.spec.FetchMaxWait),
		kgo.FetchMinBytes(int32(r.spec.FetchMinBytes)),
		kgo.FetchMaxBytes(int32(r.spec.FetchMaxBytes)),
		kgo.FetchMaxPartitionBytes(int32(r.spec.FetchMaxBytes)),
		kgo.WithHooks(&c.meter),
	}
	if r.spec.Transactions > 0 {
		// The position must also pass the markers, which may be the last records of a partition.
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	}
	if r.spec.GroupProtocol {
		opts = append(opts, c.join(id)...)
	} else {
		from := map[int32]kgo.Offset{}
		for partition := id.member; partition < r.spec.Partitions; partition += r.spec.Consumers {
			from[int32(partition)] = kgo.NewOffset().At(c.trackers[partition].position.Load())
		}
		opts = append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{c.topicName: from}))
	}
	var err error
	o := Options{Brokers: r.setup.Target.Brokers, Client: append([]kgo.Opt{kgo.WithContext(lifetime)}, r.setup.Client...)}
	if c.client, err = o.client(opts...); err != nil {
		return nil, err
	}
	if r.spec.GroupType != "share" { // see pauseShares
		c.client.PauseFetchTopics(c.topicName)
	}
	if err := c.client.Ping(ctx); err != nil {
		c.abort()
		c.client.Close()
		return nil, err
	}
	return c, nil
}

// work reads until ctx ends.
func (c *kgoConsumer) work(ctx context.Context) {
	c.rec.start(c.span, c.clock.now())
	defer c.rec.end()
	for reading := false; ctx.Err() == nil; {
		if now := c.clock.now(); !reading && now >= c.readFrom() {
			c.client.ResumeFetchTopics(c.topicName)
			reading = true
		}
		polling, cancel := context.WithTimeout(ctx, c.pollTime(reading))
		fetches := c.client.PollFetches(polling)
		cancel()
		c.verifyAll(fetches, c.clock.now())
		c.client.AllowRebalance()
	}
}

// pollTime returns the time to wait for records. It ends early when reading is due to begin.
func (c *kgoConsumer) pollTime(reading bool) time.Duration {
	if reading {
		return maxWait
	}
	return min(maxWait, c.readFrom()-c.clock.now())
}

// verifyAll checks the fetched records. They all have the same arrival time, because the client
// returns a whole response at once.
func (c *kgoConsumer) verifyAll(fetches kgo.Fetches, now time.Duration) {
	c.rec.turn(now)
	fetches.EachError(func(_ string, partition int32, err error) {
		if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
			c.errors.note("consume partition %d: %v", partition, err)
		}
	})
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if p.Partition < 0 { // an error without a partition
			return
		}
		t := c.trackers[p.Partition]
		if t.shared {
			t.mu.Lock()
			defer t.mu.Unlock()
		}
		behind := c.spec.Backlog > 0 && t.caughtUp.Load() == 0
		for _, r := range p.Records {
			c.verify(t, r, behind, now)
		}
		switch {
		case p.Err != nil:
		case t.shared: // the response has no high watermark
			t.reached(now, t.position.Load(), t.backlogEnd)
		default:
			t.reached(now, t.position.Load(), p.HighWatermark)
		}
	})
	c.rec.counts.fetches += c.meter.requests.Swap(0)
}

func (c *kgoConsumer) verify(t *tracker, r *kgo.Record, behind bool, now time.Duration) {
	if r.Attrs.IsControl() {
		t.position.Store(r.Offset + 1)
		return
	}
	repeats := t.found.Duplicated
	examples := len(t.found.Examples)
	due, ok := c.verifyRecord(t, r)
	// A share group delivers a record again when its lock has expired, and says so.
	if t.shared && t.found.Duplicated > repeats && r.DeliveryCount() > 1 {
		t.found.Duplicated, t.found.Examples = repeats, t.found.Examples[:examples]
		c.redelivered.Add(1)
		return
	}
	switch {
	case !ok || c.spec.Consume != "live":
	case behind:
		c.rec.catchingUp(now, due, 1)
	default:
		c.rec.consumed(now, due, 1)
	}
	t.consumed.Add(1)
	if t.shared {
		t.position.Add(1) // the offsets have no gaps and no order
	} else {
		t.position.Store(r.Offset + 1)
	}
	c.rec.counts.consumed++
	c.rec.counts.fetchedSize += int64(len(r.Key) + len(r.Value))
}

func (c *kgoConsumer) verifyRecord(t *tracker, r *kgo.Record) (due time.Duration, ok bool) {
	if c.spec.PayloadFile == "" {
		return t.verify(r.Offset, r.Key, r.Value)
	}
	var header []byte
	for _, h := range r.Headers {
		if h.Key == stampHeader {
			header = h.Value
		}
	}
	return t.verifyLine(r.Offset, r.Key, r.Value, header)
}
