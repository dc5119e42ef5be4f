package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/meta"
)

// source is the operator's connection to the source of a link.
type source struct {
	*client.Cluster
	link meta.ClusterLink
}

func (s *Session) connect(ctx context.Context, link *linkapi.Link) error {
	cl, err := s.DialSource(ctx, strings.Split(link.Definition.From, ","))
	if err == nil {
		s.source = &source{cl, link.Definition}
	}
	return err
}

// layout is the metadata of a cluster and of some of its topics.
type layout struct {
	cluster string
	brokers []kmsg.MetadataResponseBroker
	topics  map[string]kmsg.MetadataResponseTopic
}

// readLayout bypasses the cache of the client, and never creates a topic.
func readLayout(ctx context.Context, cl *client.Cluster, names ...string) (*layout, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.IncludeTopicAuthorizedOperations = true
	request.Topics = make([]kmsg.MetadataRequestTopic, len(names))
	for i := range names {
		request.Topics[i].Topic = &names[i]
	}
	response, err := request.RequestWith(ctx, cl.Raw)
	if err != nil {
		return nil, err
	}
	l := &layout{client.OrEmpty(response.ClusterID), response.Brokers, map[string]kmsg.MetadataResponseTopic{}}
	for _, t := range response.Topics {
		l.topics[client.OrEmpty(t.Topic)] = t
	}
	if len(l.topics) != len(names) || len(l.brokers) == 0 {
		return nil, errors.New("the metadata is incomplete")
	}
	return l, nil
}

// hasOriginal reports whether the source still has the topic of which t is a copy.
func (l *layout) hasOriginal(t linkapi.Topic) bool {
	found, ok := l.topics[t.Name]
	return ok && found.ErrorCode == 0 && (t.Copy.SourceID.IsZero() || t.Copy.SourceID == found.TopicID)
}

// layout fails if the connection leads to another cluster, or if it cannot tell whether a topic
// exists.
func (s *source) layout(ctx context.Context, topics []linkapi.Topic) (*layout, error) {
	l, err := readLayout(ctx, s.Cluster, namesOf(topics)...)
	if err != nil {
		return nil, fmt.Errorf("read the topics of the source: %w", err)
	}
	if l.cluster != s.link.SourceCluster {
		return nil, refuse("check bootstrap.servers in the file of --source-config; if the source is gone, use millrace link failover",
			"the link %s follows the cluster %q, but this command has reached the cluster %q", s.link.Name, s.link.SourceCluster, l.cluster)
	}
	for name, t := range l.topics {
		if t.ErrorCode != 0 && t.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			return nil, fmt.Errorf("%s at the source: %w", name, kerr.ErrorForCode(t.ErrorCode))
		}
	}
	return l, nil
}

// originals is like layout, and also fails if a topic was deleted or created again.
func (s *source) originals(ctx context.Context, topics []linkapi.Topic) (*layout, error) {
	l, err := s.layout(ctx, topics)
	if err != nil {
		return nil, err
	}
	if gone := filter(topics, func(t linkapi.Topic) bool { return !l.hasOriginal(t) }); len(gone) > 0 {
		return nil, refuse("millrace link failover makes a read-only topic writable without its source",
			"the source has deleted or re-created %s", client.FirstFew(namesOf(gone)))
	}
	return l, nil
}

// logEnds returns the log ends by topic and partition. High watermarks would miss the records that
// were acknowledged with acks=1.
func (s *source) logEnds(ctx context.Context, topics []linkapi.Topic) (map[string][]int64, error) {
	l, err := s.originals(ctx, topics)
	if err != nil {
		return nil, err
	}
	ends := map[string][]int64{}
	var asked []fetch.Epoch
	for _, t := range topics {
		partitions := l.topics[t.Name].Partitions
		ends[t.Name] = make([]int64, len(partitions))
		for _, p := range partitions {
			if p.Leader < 0 || p.Partition < 0 || int(p.Partition) >= len(partitions) {
				return nil, fmt.Errorf("%s-%d has no leader at the source", t.Name, p.Partition)
			}
			asked = append(asked, fetch.Epoch{Topic: t.Name, Partition: p.Partition, LeaderEpoch: p.LeaderEpoch})
		}
	}
	for i, end := range fetch.LogEnds(ctx, s.Raw, asked) {
		p := asked[i]
		if end.Err == nil && end.Offset < 0 {
			end = s.logEndWithoutEpochs(ctx, p)
		}
		if end.Err != nil {
			return nil, fmt.Errorf("the log end of %s-%d at the source: %w", p.Topic, p.Partition, end.Err)
		}
		ends[p.Topic][p.Partition] = end.Offset
	}
	return ends, nil
}

// logEndWithoutEpochs serves topics in the message formats 0 and 1. Kafka tells its log end, and
// not its high watermark, to the replica id that is reserved for debugging.
func (s *source) logEndWithoutEpochs(ctx context.Context, p fetch.Epoch) fetch.End {
	const debuggingReplica, latest = -2, -1
	request := kmsg.NewPtrListOffsetsRequest()
	request.ReplicaID = debuggingReplica
	partition := kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: p.LeaderEpoch, Timestamp: latest}
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: p.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
	response, err := request.RequestWith(ctx, s.Raw)
	if err != nil || len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return fetch.End{Err: cmp.Or(err, errNoPartition)}
	}
	found := response.Topics[0].Partitions[0]
	return fetch.End{Offset: found.Offset, Err: kerr.ErrorForCode(found.ErrorCode)}
}
