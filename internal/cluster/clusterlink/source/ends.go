package source

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cluster/clusterlink/diff"
)

// ListOffsets takes these in place of a timestamp.
const (
	latest   = -1
	earliest = -2
)

// End is the high watermark of a partition, or the reason why it is unknown.
type End struct {
	Offset int64
	Err    error
}

var (
	errNoLeader = errors.New("the partition has no leader at the source")
	errNoOffset = errors.New("the source has sent no offset for the partition")
)

// Ends returns the ends of the source's partitions, by topic and number. It leaves out the topics
// that are missing or hidden there.
func (c *Client) Ends(ctx context.Context, s *diff.Source, topics []string) map[string][]End {
	return c.listOffsets(ctx, s, topics, latest)
}

func (c *Client) listOffsets(ctx context.Context, s *diff.Source, topics []string, timestamp int64) map[string][]End {
	ends := map[string][]End{}
	byLeader := map[int32][]kmsg.ListOffsetsRequestTopic{}
	for _, name := range topics {
		t := s.Topics[name]
		if !t.Exists() || ends[name] != nil {
			continue
		}
		ends[name] = slices.Repeat([]End{{-1, errNoLeader}}, len(t.Partitions))
		led := map[int32][]kmsg.ListOffsetsRequestTopicPartition{}
		for n, p := range t.Partitions {
			if p.Leader >= 0 {
				led[p.Leader] = append(led[p.Leader], kmsg.ListOffsetsRequestTopicPartition{Partition: int32(n), CurrentLeaderEpoch: p.LeaderEpoch, Timestamp: timestamp})
			}
		}
		for leader, partitions := range led {
			byLeader[leader] = append(byLeader[leader], kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: partitions})
		}
	}
	leaders := slices.Collect(maps.Keys(byLeader))
	_ = inParallel(len(leaders), func(i int) error { // the errors are in the result
		found, err := c.askForOffsets(ctx, leaders[i], byLeader[leaders[i]])
		if err == nil {
			err = errNoOffset
		}
		for _, t := range byLeader[leaders[i]] {
			for _, p := range t.Partitions {
				end, ok := found[partition{t.Topic, p.Partition}]
				if !ok {
					end = End{-1, err}
				}
				ends[t.Topic][p.Partition] = end
			}
		}
		return nil
	})
	return ends
}

type partition struct {
	topic  string
	number int32
}

func (c *Client) askForOffsets(ctx context.Context, leader int32, topics []kmsg.ListOffsetsRequestTopic) (map[partition]End, error) {
	kafka, err := c.Kafka()
	if err != nil {
		return nil, err
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = topics
	response, err := ask[*kmsg.ListOffsetsResponse](ctx, kafka.Broker(int(leader)), request)
	if err != nil {
		return nil, c.Explain(ctx, err)
	}
	found := map[partition]End{}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.Offset >= 0 || p.ErrorCode != 0 {
				found[partition{t.Topic, p.Partition}] = End{p.Offset, refusal(p.ErrorCode, "Read on the topic")}
			}
		}
	}
	return found, nil
}
