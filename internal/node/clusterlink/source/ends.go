package source

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/node/clusterlink/diff"
)

// ListOffsets takes these in place of a timestamp.
const (
	latest   = -1
	earliest = -2
)

// End is the high watermark of a partition, or the reason why it is unknown.
type End = fetch.End

var errNoLeader = errors.New("the partition has no leader at the source")

// Ends returns the ends of the source's partitions, by topic and number. It leaves out the topics
// that are missing or hidden there.
func (c *Client) Ends(ctx context.Context, s *diff.Source, topics []string) map[string][]End {
	return c.listOffsets(ctx, s, topics, latest)
}

func (c *Client) listOffsets(ctx context.Context, s *diff.Source, topics []string, timestamp int64) map[string][]End {
	ends := map[string][]End{}
	byLeader := map[int32][]fetch.Epoch{}
	for _, name := range topics {
		t := s.Topics[name]
		if !t.Exists() {
			continue
		}
		ends[name] = slices.Repeat([]End{{Offset: -1, Err: errNoLeader}}, len(t.Partitions))
		for n, p := range t.Partitions {
			if p.Leader >= 0 {
				byLeader[p.Leader] = append(byLeader[p.Leader], fetch.Epoch{Topic: name, Partition: int32(n), LeaderEpoch: p.LeaderEpoch})
			}
		}
	}
	var requests sync.WaitGroup
	for id, led := range byLeader {
		requests.Go(func() {
			for i, end := range fetch.ListOffsets(ctx, leader{c, id}, led, timestamp) {
				if end.Offset >= 0 || end.Err != nil {
					ends[led[i].Topic][led[i].Partition] = end
				}
			}
		})
	}
	requests.Wait()
	return ends
}

// leader sends requests to one broker of the source, and explains their errors.
type leader struct {
	client *Client
	id     int32
}

func (l leader) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	kafka, err := l.client.Kafka()
	if err != nil {
		return nil, err
	}
	response, err := ask[kmsg.Response](ctx, kafka.Broker(int(l.id)), request)
	if err != nil {
		return nil, l.client.Explain(ctx, err)
	}
	return response, nil
}
