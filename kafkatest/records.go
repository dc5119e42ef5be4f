//go:build linux

package kafkatest

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Produce writes records to their partitions, and returns when they are acknowledged by all in-sync
// replicas. A missing topic is created, unless the settings forbid that. The records go into as many
// batches as the limits of the topic require.
func (k *Cluster) Produce(topic string, records ...Record) {
	k.t.Helper()
	byPartition := map[int][]Record{}
	for _, r := range records {
		byPartition[r.Partition] = append(byPartition[r.Partition], r)
	}
	for partition, some := range byPartition {
		for maxBytes := 512 << 10; len(some) > 0; {
			k.until(fmt.Sprintf("produce to %s/%d", topic, partition), func() error {
				batch, count, err := encode(some, maxBytes)
				if err != nil {
					return permanent{err}
				}
				code, err := k.produce(topic, partition, batch)
				if count > 1 && (code == wire.MessageTooLarge || code == wire.RecordListTooLarge) {
					maxBytes = min(maxBytes, len(batch)) / 2
					return nil
				}
				if err == nil {
					some = some[count:]
				}
				return err
			})
		}
	}
}

// produce sends one batch. It also returns the error code of the response, if there is one.
func (k *Cluster) produce(topic string, partition int, batch []byte) (wire.Code, error) {
	t, err := k.describe(topic, true)
	if err != nil {
		return wire.None, final(err)
	}
	p, err := partitionOf(t, partition)
	if err != nil {
		return wire.None, err
	}
	leader, err := k.leader(p)
	if err != nil {
		return wire.None, err
	}
	q := kmsg.NewPtrProduceRequest()
	// Version 13 would need the ID of the topic.
	q.Version = 12
	q.Acks = -1
	q.TimeoutMillis = int32(patience.Milliseconds())
	qt, qp := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	qp.Records = batch
	qt.Topic, qp.Partition = topic, int32(partition)
	qt.Partitions = append(qt.Partitions, qp)
	q.Topics = append(q.Topics, qt)
	r, err := ask[*kmsg.ProduceResponse](leader, q)
	if err != nil {
		return wire.None, permanent{err} // the records may be stored already
	}
	a := r.Topics[0].Partitions[0]
	return wire.Code(a.ErrorCode), final(refused(a.ErrorCode, a.ErrorMessage))
}

// final marks errors that do not go away by waiting.
func final(err error) error {
	if code, ok := err.(wire.Code); err != nil && (!ok || !code.Retriable()) {
		return permanent{err}
	}
	return err
}

func partitionOf(t *kmsg.MetadataResponseTopic, index int) (*kmsg.MetadataResponseTopicPartition, error) {
	for i := range t.Partitions {
		if int(t.Partitions[i].Partition) == index {
			return &t.Partitions[i], nil
		}
	}
	return nil, permanent{fmt.Errorf("there is no partition %d: the topic has the partitions 0 to %d", index, len(t.Partitions)-1)}
}

// encode returns a batch with the first count records. It ends with the record that reaches maxBytes.
func encode(records []Record, maxBytes int) (batch []byte, count int, err error) {
	var b record.Builder
	for _, r := range records {
		var key, value []byte
		if r.Key != "" {
			key = []byte(r.Key)
		}
		if !r.Tombstone {
			value = append([]byte{}, r.Value...)
		}
		var headers []record.Header
		for _, h := range r.Headers {
			headers = append(headers, record.Header{Key: h.Key, Value: []byte(h.Value)})
		}
		if r.Time.IsZero() {
			r.Time = time.Now()
		}
		b.Add(r.Time.UnixMilli(), key, value, headers...)
		if b.Size() >= maxBytes {
			break
		}
	}
	batch, _, err = b.Build(nil)
	return batch, b.Count(), err
}

// Records returns the records of a topic that consumers can read now, ordered by partition and
// offset. There are none if the topic does not exist. As for a consumer with Kafka's default
// settings, they include the records of open and aborted transactions. See CommittedRecords.
func (k *Cluster) Records(topic string) []Record {
	k.t.Helper()
	return k.waitForRecords("read "+topic, topic, 0, readUncommitted)
}

// CommittedRecords is Records for a consumer with isolation.level=read_committed. It leaves out
// aborted transactions, and all records from the first open transaction of a partition on.
//
// A commit returns before its markers are written, so use WaitForCommittedRecords after one.
func (k *Cluster) CommittedRecords(topic string) []Record {
	k.t.Helper()
	return k.waitForRecords("read "+topic, topic, 0, readCommitted)
}

// WaitForRecords waits until consumers can read n records of a topic, and returns them all, as
// Records does.
func (k *Cluster) WaitForRecords(topic string, n int) []Record {
	k.t.Helper()
	return k.waitForRecords(fmt.Sprintf("wait for %d records in %s", n, topic), topic, n, readUncommitted)
}

// WaitForCommittedRecords waits until CommittedRecords has n records, and returns them all.
func (k *Cluster) WaitForCommittedRecords(topic string, n int) []Record {
	k.t.Helper()
	return k.waitForRecords(fmt.Sprintf("wait for %d committed records in %s", n, topic), topic, n, readCommitted)
}

// Isolation levels of a fetch.
const (
	readUncommitted int8 = 0
	readCommitted   int8 = 1
)

func (k *Cluster) waitForRecords(what, topic string, n int, isolation int8) (all []Record) {
	k.t.Helper()
	k.until(what, func() (err error) {
		all, err = k.records(topic, isolation)
		switch {
		case err == wire.UnknownTopicOrPartition && n <= 0:
			return nil
		case err == wire.UnknownTopicOrPartition:
			return k.missingTopic(topic) // the code under test may still create it
		case err == nil && len(all) < n:
			return fmt.Errorf("there are only %d", len(all))
		}
		return err
	})
	return all
}

// missingTopic returns an error that names the existing topics, the most similar one first.
func (k *Cluster) missingTopic(topic string) error {
	r, err := ask[*kmsg.MetadataResponse](k.up(), newest(kmsg.NewPtrMetadataRequest()))
	if err != nil {
		return err
	}
	var names []string
	for _, t := range r.Topics {
		if !t.IsInternal && t.Topic != nil {
			names = append(names, *t.Topic)
		}
	}
	if len(names) == 0 {
		return fmt.Errorf("there is no topic %s, and no other one", topic)
	}
	const near, listed = 4, 5
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(text.Distance(topic, a, near), text.Distance(topic, b, near)), cmp.Compare(a, b))
	})
	if len(names) > listed {
		names = append(names[:listed], fmt.Sprintf("and %d more", len(names)-listed))
	}
	return fmt.Errorf("there is no topic %s; the cluster has %s", topic, strings.Join(names, ", "))
}

// records reads a topic. The error is wire.UnknownTopicOrPartition only for a missing topic.
func (k *Cluster) records(topic string, isolation int8) (all []Record, err error) {
	t, err := k.describe(topic, false)
	if err != nil {
		return nil, final(err)
	}
	slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
	for i := range t.Partitions {
		p := &t.Partitions[i]
		leader, err := k.leader(p)
		if err != nil {
			return nil, err
		}
		offset, err := offsetAt(leader, topic, p.Partition, earliest)
		for end := int64(-1); err == nil && (end < 0 || offset < end); {
			all, offset, end, err = appendRecords(leader, topic, p.Partition, offset, isolation, 50<<20, all)
		}
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", p.Partition, err)
		}
	}
	return all, nil
}

// Timestamps that stand for the ends of a partition.
const (
	latest       = -1
	earliest     = -2
	latestTiered = -5
)

func offsetAt(leader *node, topic string, partition int32, timestamp int64) (int64, error) {
	q := newest(kmsg.NewPtrListOffsetsRequest())
	qt, qp := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
	qt.Topic = topic
	qp.Partition = partition
	qp.Timestamp = timestamp
	qt.Partitions = append(qt.Partitions, qp)
	q.Topics = append(q.Topics, qt)
	r, err := ask[*kmsg.ListOffsetsResponse](leader, q)
	if err != nil {
		return 0, err
	}
	p := r.Topics[0].Partitions[0]
	return p.Offset, refused(p.ErrorCode, nil)
}

// appendRecords appends the records from offset on to all. It returns the offset behind them and the
// end of the partition for this isolation level.
func appendRecords(leader *node, topic string, partition int32, offset int64, isolation int8, maxBytes int32,
	all []Record) (_ []Record, next, end int64, err error) {
	q := fetch.One(fetch.Position{Topic: topic, Partition: partition, Offset: offset}, maxBytes, isolation == readCommitted)
	q.Version = 12 // 13 would need the ID of the topic
	r, err := ask[*kmsg.FetchResponse](leader, q)
	if err != nil {
		return all, offset, 0, err
	}
	p := r.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return all, offset, 0, refused(p.ErrorCode, nil)
	}
	next, end = offset, p.HighWatermark
	if isolation == readCommitted {
		end = p.LastStableOffset
	}
	batches, err := fetch.WithOutcomes(&p, record.LimitsFor(math.MaxInt32))
	if err != nil {
		return all, offset, 0, err
	}
	for _, b := range batches {
		next = b.NextOffset()
		if b.Control() || b.Aborted {
			continue
		}
		if err := b.Iterate(record.LimitsFor(math.MaxInt32), func(r record.Record) error {
			if r.Offset >= offset {
				all = append(all, decode(r, int(partition)))
			}
			return nil
		}); err != nil {
			return all, next, 0, err
		}
	}
	if next > offset || offset >= end {
		return all, next, end, nil
	}
	last, err := offsetAt(leader, topic, partition, latestTiered)
	if err == nil && offset <= last {
		err = fmt.Errorf("the records from offset %d on are in the bucket, and their download has not ended", offset)
	}
	return all, end, end, err // without an error, compaction has removed the last records
}

func decode(r record.Record, partition int) Record {
	out := Record{Key: string(r.Key), Value: string(r.Value), Tombstone: r.Value == nil,
		Partition: partition, Offset: r.Offset, Time: time.UnixMilli(r.Timestamp)}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, Header{h.Key, string(h.Value)})
	}
	return out
}
