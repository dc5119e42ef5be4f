package console

import (
	"errors"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/wire/record"
)

// fetchBytes is the size of one fetch. It is small, so that it delays no other client of the event
// loop.
const fetchBytes = 256 << 10

// recordLimits allow a batch to be as large after decompression as a response.
var recordLimits = record.Limits{MaxRaw: largestResponse}

// fetched is a batch with the state of its transaction.
type fetched struct {
	record.Batch
	state string // "", stateAborted, stateUndecided, stateCommitMarker or stateAbortMarker
}

const (
	stateAborted      = "aborted"
	stateUndecided    = "undecided" // at or after the first record of an open transaction
	stateCommitMarker = "commit marker"
	stateAbortMarker  = "abort marker"
)

// fetch returns the batches of a partition from an offset on. It uses no group and commits nothing.
// The list is empty if no batch follows. The batches are valid until the next fetch.
func (c *call) fetch(t *kadm.TopicDetail, partition int32, offset int64) ([]fetched, error) {
	// Only a fetch of committed records names the aborted ones, and it stops at an open
	// transaction.
	p, err := c.fetchAt(t, partition, offset, true)
	undecided := err == nil && offset >= p.LastStableOffset && offset < p.HighWatermark
	if undecided {
		p, err = c.fetchAt(t, partition, offset, false)
	}
	if err != nil {
		return nil, err
	}
	var batches []fetched
	var upgrader record.Upgrader
	for rest, aborted := p.RecordBatches, p.AbortedTransactions; len(rest) > 0; {
		var b fetched
		if b.Batch, rest, err = upgrader.Next(rest, recordLimits); errors.Is(err, io.ErrUnexpectedEOF) {
			break // a response may end inside a batch
		} else if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(aborted, func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return a.ProducerID == b.ProducerID() && a.FirstOffset <= b.LastOffset()
		})
		switch {
		case b.Control():
			b.state = stateCommitMarker
			if marker, err := record.ParseControl(b.Batch); err == nil && !marker.Commit {
				if b.state = stateAbortMarker; i >= 0 {
					aborted = slices.Delete(aborted, i, i+1)
				}
			}
		case b.Transactional() && undecided:
			b.state = stateUndecided
		case b.Transactional() && i >= 0:
			b.state = stateAborted
		}
		if b.NextOffset() > offset {
			batches = append(batches, b)
		}
	}
	return batches, nil
}

func (c *call) fetchAt(t *kadm.TopicDetail, partition int32, offset int64, committed bool) (*kmsg.FetchResponseTopicPartition, error) {
	leader, err := leaderOf(t, partition)
	if err != nil {
		return nil, err
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, fetchBytes
	request := kmsg.NewPtrFetchRequest()
	request.ReplicaID, request.MaxBytes, request.SessionEpoch = -1, fetchBytes, -1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: t.Topic, TopicID: t.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	if committed {
		request.IsolationLevel = 1
	}
	for {
		var response *kmsg.FetchResponse
		if c.links != nil {
			response, err = c.links.fetch(leader, request)
		} else {
			response, err = request.RequestWith(c.ctx, c.cluster.Raw.Broker(leader))
		}
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil {
			return nil, err
		}
		if len(response.Topics) == 1 && len(response.Topics[0].Partitions) == 1 {
			answer := &response.Topics[0].Partitions[0]
			return answer, kerr.ErrorForCode(answer.ErrorCode)
		}
		if response.ThrottleMillis == 0 {
			return nil, errNotInResponse
		}
		// A quota empties the response. The broker delays the next request.
	}
}

func leaderOf(t *kadm.TopicDetail, partition int32) (int, error) {
	p, ok := t.Partitions[partition]
	switch {
	case !ok:
		return 0, client.NoSuchPartition(t.Topic, partition, len(t.Partitions))
	case p.Leader < 0:
		return 0, client.NoLeader(p)
	}
	return int(p.Leader), nil
}
