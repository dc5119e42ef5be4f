package source

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/meta"
)

// A group whose offsets are in an open transaction is asked again at this interval, for this long.
const (
	unstableInterval = 50 * time.Millisecond
	unstablePatience = 3 * time.Second
)

const groupPermission = "Describe on all groups (--group '*')"

// Offset is a committed offset of a group.
type Offset struct {
	Topic     string
	Partition int32
	Offset    int64
	Metadata  string
}

// Groups returns the committed offsets in the wanted topics, by group. It fails unless it has read
// all groups. With requireStable it waits for offsets that are part of an open transaction. The
// calls of wanted do not overlap.
func (c *Client) Groups(ctx context.Context, requireStable bool, wanted func(topic string) bool) (map[string][]Offset, error) {
	v, err := c.describe(ctx, metadataOf(meta.OffsetsTopic))
	if err != nil {
		return nil, err
	}
	r := &groupReader{client: c, view: v, requireStable: requireStable, wanted: wanted, offsets: map[string][]Offset{}}
	if err := r.read(ctx); err != nil {
		return nil, fmt.Errorf("the groups of the source cannot be read: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.knownGroups = slices.Collect(maps.Keys(r.offsets))
	return r.offsets, nil
}

// groupReader is the state of one call of Groups.
type groupReader struct {
	client        *Client
	view          *view
	requireStable bool

	mu      sync.Mutex
	wanted  func(topic string) bool
	offsets map[string][]Offset
}

func (r *groupReader) read(ctx context.Context) error {
	if err := r.checkAllAreListed(ctx); err != nil {
		return err
	}
	coordinators, err := r.list(ctx)
	if err != nil {
		return err
	}
	if err := r.addUnlisted(ctx, coordinators); err != nil {
		return err
	}
	byBroker := map[int32][]string{}
	for group, id := range coordinators {
		byBroker[id] = append(byBroker[id], group)
	}
	ids := slices.Collect(maps.Keys(byBroker))
	return concurrent.Each(len(ids), parallelRequests, func(i int) error {
		for batch := range slices.Chunk(byBroker[ids[i]], namesPerRequest) {
			if err := r.fetchStable(ctx, r.view.kafka.Broker(int(ids[i])), batch); err != nil {
				return err
			}
		}
		return nil
	})
}

// checkAllAreListed rules out the two cases in which ListGroups leaves out groups without an error:
// their coordinator is down, or the user may describe neither them nor the cluster.
func (r *groupReader) checkAllAreListed(ctx context.Context) error {
	for _, t := range r.view.Topics {
		for _, p := range t.Partitions {
			if !slices.ContainsFunc(r.view.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == p.Leader }) {
				return fmt.Errorf("%s-%d has no leader; start the brokers of the source that are down", meta.OffsetsTopic, p.Partition)
			}
		}
	}
	request := kmsg.NewPtrDescribeClusterRequest()
	request.IncludeClusterAuthorizedOperations = true
	cluster, err := ask[*kmsg.DescribeClusterResponse](ctx, r.view.broker, request)
	if err == nil && cluster.ClusterAuthorizedOperations&(1<<meta.OpDescribe) != 0 {
		return nil
	}
	// Only a permission on all groups covers this name.
	groups, err := ask[*kmsg.DescribeGroupsResponse](ctx, r.view.broker, &kmsg.DescribeGroupsRequest{Groups: []string{"-any-group"}})
	if err != nil {
		return r.client.Explain(ctx, err)
	}
	if len(groups.Groups) != 1 || groups.Groups[0].ErrorCode == kerr.GroupAuthorizationFailed.Code {
		return denied(groupPermission)
	}
	return nil
}

// list returns the coordinator of each group that can have offsets.
func (r *groupReader) list(ctx context.Context) (map[string]int32, error) {
	coordinators := map[string]int32{}
	return coordinators, concurrent.Each(len(r.view.Brokers), parallelRequests, func(i int) error {
		b := &r.view.Brokers[i]
		response, err := ask[*kmsg.ListGroupsResponse](ctx, r.view.kafka.Broker(int(b.NodeID)), kmsg.NewPtrListGroupsRequest())
		if err != nil {
			return r.client.Explain(ctx, &addressError{addressOf(b), err})
		}
		if err := refusal(response.ErrorCode, groupPermission); err != nil {
			return fmt.Errorf("broker %d: %w", b.NodeID, err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, g := range response.Groups {
			if g.ProtocolType != "share" {
				coordinators[g.Group] = b.NodeID
			}
		}
		return nil
	})
}

// addUnlisted adds the groups that have vanished since the last listing. They may have been deleted,
// but no broker lists a group while its coordinator changes, either.
func (r *groupReader) addUnlisted(ctx context.Context, coordinators map[string]int32) error {
	var unlisted []string
	r.client.mu.Lock()
	for _, group := range r.client.knownGroups {
		if _, listed := coordinators[group]; !listed {
			unlisted = append(unlisted, group)
		}
	}
	r.client.mu.Unlock()
	for batch := range slices.Chunk(unlisted, namesPerRequest) {
		if err := r.findCoordinators(ctx, batch, coordinators); err != nil {
			return err
		}
	}
	return nil
}

func (r *groupReader) findCoordinators(ctx context.Context, groups []string, coordinators map[string]int32) error {
	request := kmsg.NewPtrFindCoordinatorRequest()
	request.CoordinatorKeys = groups
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := request.RequestWith(ctx, r.view.kafka)
	if err != nil {
		return r.client.Explain(ctx, err)
	}
	for _, found := range response.Coordinators {
		if err := refusal(found.ErrorCode, groupPermission); err != nil {
			return fmt.Errorf("the group %.200q: %w", found.Key, err)
		}
		coordinators[found.Key] = found.NodeID
	}
	return nil
}

// fetchStable repeats the request only for the groups with an open transaction, because several
// busy groups are rarely between two transactions at the same moment.
func (r *groupReader) fetchStable(ctx context.Context, coordinator *kgo.Broker, groups []string) error {
	for began := time.Now(); ; {
		responses, err := r.fetch(ctx, coordinator, groups)
		if err != nil {
			return r.client.Explain(ctx, err)
		}
		groups = nil
		for i, g := range responses {
			if err := r.take(&responses[i]); errors.Is(err, kerr.UnstableOffsetCommit) {
				groups = append(groups, g.Group)
			} else if err != nil {
				return fmt.Errorf("the group %.200q: %w", g.Group, err)
			}
		}
		if len(groups) == 0 {
			return nil
		}
		if time.Since(began) > unstablePatience {
			return fmt.Errorf("the group %.200q has offsets in an open transaction; wait for its end, or abort it at the source", groups[0])
		}
		if err := clock.Sleep(ctx, unstableInterval); err != nil {
			return err
		}
	}
}

// fetch returns one response for each group. Before Kafka 3.0 each group needs a request of its own.
func (r *groupReader) fetch(ctx context.Context, coordinator *kgo.Broker, groups []string) ([]kmsg.OffsetFetchResponseGroup, error) {
	request := &kmsg.OffsetFetchRequest{Group: groups[0], RequireStable: r.requireStable}
	for _, group := range groups {
		request.Groups = append(request.Groups, kmsg.OffsetFetchRequestGroup{Group: group, MemberEpoch: -1})
	}
	response, err := ask[*kmsg.OffsetFetchResponse](ctx, coordinator, request)
	switch {
	case err != nil:
		return nil, err
	case response.Version >= 8 && len(response.Groups) != len(groups):
		return nil, fmt.Errorf("the response has %d of %d groups", len(response.Groups), len(groups))
	case response.Version >= 8:
		return response.Groups, nil
	}
	all := make([]kmsg.OffsetFetchResponseGroup, len(groups))
	all[0] = kmsg.OffsetFetchResponseGroup{Group: groups[0], ErrorCode: response.ErrorCode}
	for _, t := range response.Topics {
		topic := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition(p))
		}
		all[0].Topics = append(all[0].Topics, topic)
	}
	return all, concurrent.Each(len(groups)-1, parallelRequests, func(i int) error {
		one, err := r.fetch(ctx, coordinator, groups[i+1:i+2])
		copy(all[i+1:], one)
		return err
	})
}

// take keeps the offsets of a group, unless one of them has an error.
func (r *groupReader) take(g *kmsg.OffsetFetchResponseGroup) error {
	if g.ErrorCode != 0 && g.ErrorCode != kerr.GroupIDNotFound.Code {
		return refusal(g.ErrorCode, groupPermission)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var offsets []Offset
	for _, t := range g.Topics {
		if !r.wanted(t.Topic) {
			continue
		}
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return refusal(p.ErrorCode, "Read on the topic "+t.Topic)
			}
			offset := Offset{Topic: t.Topic, Partition: p.Partition, Offset: p.Offset}
			if p.Metadata != nil {
				offset.Metadata = *p.Metadata
			}
			if p.Offset >= 0 && p.Partition >= 0 {
				offsets = append(offsets, offset)
			}
		}
	}
	if len(offsets) > 0 {
		r.offsets[g.Group] = offsets
	}
	return nil
}
