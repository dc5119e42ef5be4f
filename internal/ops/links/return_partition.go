package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/wire/record"
)

const (
	fetchBytes = 1 << 20
	earliest   = -2 // the timestamp that asks for the start of a log
)

var (
	errRemoved     = errors.New("records were deleted or compacted")
	errLost        = fmt.Errorf("%w: the cluster has lost them", errRemoved)
	errNoPartition = errors.New("the response lacks the partition")
)

// leaders finds the leaders of one topic in one of the two clusters.
type leaders struct {
	cl    *client.Cluster
	topic string
	id    [16]byte
	place string // names the cluster in errors

	mu    sync.Mutex
	known map[int32]int32 // by partition
}

func (l *leaders) find(ctx context.Context, number int32, refresh bool) (kmsg.Requestor, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.known == nil || refresh {
		current, err := readLayout(ctx, l.cl, l.topic)
		if err != nil {
			return nil, err
		}
		t := current.topics[l.topic]
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return nil, err
		}
		if t.TopicID != l.id {
			return nil, refuse("", "the topic %s was re-created %s", l.topic, l.place)
		}
		l.known = map[int32]int32{}
		for _, p := range t.Partitions {
			l.known[p.Partition] = p.Leader
		}
	}
	if leader, ok := l.known[number]; ok && leader >= 0 {
		return l.cl.Raw.Broker(int(leader)), nil
	}
	return nil, kerr.LeaderNotAvailable
}

// partition reads and writes whole batches. A consumer would hide the gaps in a log, and a producer
// would choose the sizes of the batches by itself.
type partition struct {
	*leaders
	number int32
}

func (p partition) String() string { return fmt.Sprintf("%s-%d", p.topic, p.number) }

// withLeader repeats a request across elections.
func (p partition) withLeader(ctx context.Context, request func(context.Context, kmsg.Requestor) error) error {
	attempts := 0
	err := retry.Do(ctx, p.cl, func(ctx context.Context) error {
		attempts++
		leader, err := p.find(ctx, p.number, attempts > 1)
		if err != nil {
			return err
		}
		return request(ctx, leader)
	})
	if err != nil {
		return fmt.Errorf("%s %s: %w", p, p.place, err)
	}
	return nil
}

// entry is a record with its batch. Its bytes are valid until the next entry is read.
type entry struct {
	record.Record
	batch record.Batch
}

// committed returns the committed data records from an offset up to the end of a batch. It yields
// errRemoved or errLost where offsets are missing, and goes on.
// Any other error ends it.
func (p partition) committed(ctx context.Context, from, to int64) iter.Seq2[entry, error] {
	return func(yield func(entry, error) bool) {
		for from < to {
			batches, err := p.fetch(ctx, from)
			if errors.Is(err, kerr.OffsetOutOfRange) {
				start := fetch.ListOffsets(ctx, p.cl.Raw, []fetch.Epoch{{Topic: p.topic, Partition: p.number, LeaderEpoch: -1}}, earliest)[0]
				if start.Err == nil && start.Offset > from {
					from, err = start.Offset, errRemoved
				}
			}
			if err != nil && (!yield(entry{}, err) || !errors.Is(err, errRemoved)) {
				return
			}
			for _, b := range batches {
				if from >= to || !yieldBatch(b, from, yield) {
					return
				}
				from = b.NextOffset()
			}
		}
	}
}

// yieldBatch yields the committed records of a batch from an offset on, and reports whether to go
// on.
func yieldBatch(b fetch.Batch, from int64, yield func(entry, error) bool) bool {
	if err := b.CheckHeader(); err != nil {
		yield(entry{}, err)
		return false
	}
	whole := b.Count() == b.LastOffsetDelta()+1
	if (b.BaseOffset() > from || (!whole && !b.IsFiller())) && !yield(entry{}, errRemoved) {
		return false
	}
	if b.MarksLoss() {
		return yield(entry{}, errLost)
	}
	if b.Control() || b.Aborted {
		return true
	}
	records := record.NewIterator(b.Batch, record.LimitsFor(math.MaxInt32))
	defer records.Close()
	for offset := b.BaseOffset(); records.Next(); offset++ {
		e := entry{records.Record(), b.Batch}
		if whole {
			e.Offset = offset // the offset deltas of some producers are wrong
		}
		if e.Offset >= from && !yield(e, nil) {
			return false
		}
	}
	if records.Err() != nil {
		yield(entry{}, records.Err())
	}
	return records.Err() == nil
}

// fetch waits until there is a stable batch at or after an offset.
func (p partition) fetch(ctx context.Context, offset int64) (batches []fetch.Batch, err error) {
	at := fetch.Position{Topic: p.topic, TopicID: p.id, Partition: p.number, Offset: offset}
	err = p.withLeader(ctx, func(ctx context.Context, leader kmsg.Requestor) error {
		response, err := fetch.Send(ctx, leader, fetch.One(at, fetchBytes, true))
		if err != nil {
			return err
		}
		found := fetch.Only(response)
		if found == nil {
			return cmp.Or(kerr.ErrorForCode(response.ErrorCode), errNoPartition)
		}
		if err := kerr.ErrorForCode(found.ErrorCode); err != nil {
			return err
		}
		batches, err = fetch.WithOutcomes(found, record.LimitsFor(math.MaxInt32))
		batches = slices.DeleteFunc(batches, func(b fetch.Batch) bool { return b.NextOffset() <= offset })
		if err == nil && len(batches) == 0 {
			return fmt.Errorf("offset %d belongs to an open transaction, or is not replicated yet", offset)
		}
		return err
	})
	return batches, err
}

// produceByName limits a request to the versions that have the names of topics, as fetch.Send does.
type produceByName struct{ *kmsg.ProduceRequest }

func (produceByName) MaxVersion() int16 { return 12 }

// produce returns the base offset of a batch. The batch must be idempotent, because it may be
// repeated.
func (p partition) produce(ctx context.Context, batch record.Batch) (base int64, err error) {
	err = p.withLeader(ctx, func(ctx context.Context, leader kmsg.Requestor) error {
		request := kmsg.NewPtrProduceRequest()
		request.Acks = -1
		request.TimeoutMillis = int32(p.cl.Timeout.Milliseconds())
		partitions := []kmsg.ProduceRequestTopicPartition{{Partition: p.number, Records: batch}}
		request.Topics = []kmsg.ProduceRequestTopic{{Topic: p.topic, TopicID: p.id, Partitions: partitions}}
		var versioned kmsg.Request = request
		if p.id == [16]byte{} {
			versioned = produceByName{request}
		}
		raw, err := leader.Request(ctx, versioned)
		response, _ := raw.(*kmsg.ProduceResponse)
		if err != nil || len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
			return cmp.Or(err, errNoPartition)
		}
		result := response.Topics[0].Partitions[0]
		base = result.BaseOffset
		if result.ErrorCode == kerr.MessageTooLarge.Code { // a broker shows a setting before its logs apply it
			return fmt.Errorf("a batch of %d bytes is refused as too large, so the topic may still be fenced", len(batch))
		}
		return client.CodeError(result.ErrorCode, result.ErrorMessage)
	})
	return base, err
}

type producerID struct {
	id    int64
	epoch int16
}

func (s *source) newProducer(ctx context.Context) (producerID, error) {
	return retry.Get(ctx, s.Cluster, func(ctx context.Context) (producerID, error) {
		response, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, s.Raw)
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil {
			return producerID{}, fmt.Errorf("get a producer id from the source: %w", err)
		}
		return producerID{response.ProducerID, response.ProducerEpoch}, nil
	})
}
