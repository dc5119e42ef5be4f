package console

import (
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/wire/record"
)

// fetchBytes is the size of one fetch. It is small, so that it delays no other client of the event
// loop.
const fetchBytes = 256 << 10

// recordLimits allow a record to be as large after decompression as a response.
var recordLimits = record.LimitsFor(largestResponse / 2)

// fetched is a batch with the state of its transaction.
type fetched struct {
	record.Batch
	state string // "", stateAborted, stateUndecided, stateCommitMarker or stateAbortMarker
}

const (
	stateAborted      = "aborted"
	stateUndecided    = "undecided" // the record is at or after the first record of an open transaction
	stateCommitMarker = "commit marker"
	stateAbortMarker  = "abort marker"
)

// fetch returns the batches of a partition from an offset on. It uses no group and commits nothing.
// The list is empty if no batch follows. The batches are valid until the next fetch.
func (c *call) fetch(t *kadm.TopicDetail, partition int32, offset int64) ([]fetched, error) {
	// Only a fetch of committed records names the aborted ones, and it stops at an open
	// transaction.
	p, err := c.fetchDownloaded(t, partition, offset, true)
	undecided := err == nil && offset >= p.LastStableOffset && offset < p.HighWatermark
	if undecided {
		p, err = c.fetchDownloaded(t, partition, offset, false)
	}
	if err != nil {
		return nil, err
	}
	all, err := fetch.WithOutcomes(p, recordLimits)
	if err != nil {
		return nil, err
	}
	var batches []fetched
	for _, b := range all {
		state := ""
		switch {
		case b.Control() && b.Aborted:
			state = stateAbortMarker
		case b.Control():
			state = stateCommitMarker
		case b.Transactional() && undecided:
			state = stateUndecided
		case b.Aborted:
			state = stateAborted
		}
		if b.NextOffset() > offset {
			batches = append(batches, fetched{b.Batch, state})
		}
	}
	return batches, nil
}

func (c *call) fetchAt(t *kadm.TopicDetail, partition int32, offset int64, committed bool) (*kmsg.FetchResponseTopicPartition, error) {
	leader, err := leaderOf(t, partition)
	if err != nil {
		return nil, err
	}
	request := fetch.One(fetch.Position{Topic: t.Topic, TopicID: t.ID, Partition: partition, Offset: offset}, fetchBytes, committed)
	for {
		var response *kmsg.FetchResponse
		if c.links != nil {
			response, err = c.links.fetch(leader, request)
		} else {
			response, err = fetch.Send(c.ctx, c.cluster.Raw.Broker(leader), request)
		}
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil {
			return nil, err
		}
		if p := fetch.Only(response); p != nil {
			return p, kerr.ErrorForCode(p.ErrorCode)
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
