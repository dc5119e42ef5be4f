package readrange

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/fetch"
)

// NothingBetween reports whether a partition has no record from next to end. If the leader cannot
// tell now, it returns false and the error of the leader.
func (t *Table) NothingBetween(ctx context.Context, partition Partition, id [16]byte, leader int32, next, end int64) (empty bool, err error) {
	const enough = 1 << 20 // bytes; larger than a sequence of batches without records
	isolation := kgo.ReadUncommitted()
	if t.cl.ReadCommitted {
		isolation = kgo.ReadCommitted()
	}
	for next < end {
		at := fetch.Position{Topic: partition.Topic, TopicID: id, Partition: partition.Number, Offset: next}
		request := fetch.One(at, enough, t.cl.ReadCommitted)
		// A request that is cancelled breaks its connection, so this one does not use that of the
		// fetches.
		response, err := fetch.Send(ctx, t.cl.Raw.Broker(int(leader)), request)
		if err != nil || response.ErrorCode != 0 || fetch.Only(response) == nil {
			return false, err
		}
		part := fetch.Only(response)
		if err := kerr.ErrorForCode(part.ErrorCode); err != nil || part.HighWatermark < end || (t.cl.ReadCommitted && part.LastStableOffset < end) {
			return false, err
		}
		if len(part.RecordBatches) == 0 {
			err := t.checkNotInBucket(ctx, partition, leader, next)
			return err == nil, err
		}
		options := kgo.ProcessFetchPartitionOpts{
			KeepControlRecords: true, IsolationLevel: isolation, Offset: next, Topic: partition.Topic, Partition: partition.Number,
		}
		fetched, after := kgo.ProcessFetchPartition(options, part, kgo.DefaultDecompressor(), nil)
		if fetched.Err != nil || after <= next {
			return false, fetched.Err
		}
		if len(fetched.Records) > 0 {
			return fetched.Records[0].Offset >= end, nil
		}
		next = after
	}
	return true, nil
}

// ErrInBucket is the error of a leader that is still downloading the records.
var ErrInBucket = errors.New("the records are in the bucket, and their download has not ended")

// checkNotInBucket returns nil if an empty response for an offset means that no record follows. A
// leader also sends one while it downloads the records.
func (t *Table) checkNotInBucket(ctx context.Context, partition Partition, leader int32, offset int64) error {
	const latestTiered = -5
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: partition.Topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition.Number, CurrentLeaderEpoch: -1, Timestamp: latestTiered}}}}
	response, err := request.RequestWith(ctx, t.cl.Raw.Broker(int(leader)))
	if err != nil {
		return err
	}
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			// A broker that does not know the timestamp has no bucket.
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil && !errors.Is(err, kerr.UnsupportedVersion) {
				return err
			} else if err == nil && offset <= p.Offset {
				return ErrInBucket
			}
		}
	}
	return nil
}
